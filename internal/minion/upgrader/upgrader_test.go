package upgrader

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/module"
)

// upgradeOrder returns an order for a program, and an environment whose overlord has that program.
func upgradeOrder(t *testing.T, program string) (*module.Env, upgrade.Input) {
	sum := blob.Digest(sha256.Sum256([]byte(program)))
	entry := blob.Entry{Path: ".", Type: blob.File, Mode: 0o755, Size: int64(len(program)), Digest: &sum}
	manifest := Must[[]byte](t)((&blob.Manifest{Entries: []blob.Entry{entry}, Bytes: entry.Size}).Append(nil))
	in := upgrade.Input{
		Programs: map[string]string{runtime.GOARCH: sum.String()},
		Manifest: blob.Digest(sha256.Sum256(manifest)).String(), ManifestSize: int64(len(manifest)),
	}
	files := map[string][]byte{in.Manifest: manifest, sum.String(): []byte(program)}
	return &module.Env{
		Job: call.NewJobID(time.Now()), Version: "1.0", Keep: func([]byte) error { return nil },
		Blob: func(_ context.Context, digest string, _ int64) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(files[digest])), nil
		},
	}, in
}

// station is a machine with the part.
type station struct {
	*parttest.Machine
	t *testing.T
}

func newStation(t *testing.T) *station { return &station{parttest.New(t, Part(Options{})), t} }

func (s *station) putOutcome(o upgrade.Outcome) {
	PutFile(s.t, s.Path("upgrade"), string(ToJSON(s.t, o)))
}

// occupy starts a call that changes the machine, and returns the function that ends it.
func (s *station) occupy(p *Peer) (end func()) {
	gate, table := NewGate(), s.Table()
	gate.Effect = module.Change
	s.SetTable(Must[*module.Table](s.t)(module.NewTable([]module.Module{gate.Module()})))
	answer := p.Start(s.Fleet.Call(s.t, Draft{Method: "gate.wait"}))
	<-gate.Begun
	s.SetTable(table)

	return func() {
		close(gate.Open)
		answer.Wait()
		wait.Until(s.t, "the call has ended", func() bool { return len(s.ListCalls()) == 0 })
	}
}

func (s *station) ping(p *Peer) *Pending {
	return p.Start(s.Fleet.Call(s.t, Draft{Method: "test.ping"}))
}

// An upgrade writes beside the running program, so a copy of the test's program plays the agent. The test is not
// parallel, because the child of another test could hold the copy open for writing when it is to start.
func TestUpgradeChangesNothingUntilItsTrialCanBegin(t *testing.T) {
	const brokenConfig = "broken.yaml"
	switch {
	case os.Getenv(ChildVariable) == "":
		program := filepath.Join(t.TempDir(), "dominion")
		self := Must[string](t)(os.Executable())
		if os.Link(self, program) != nil {
			WantNil(t, os.WriteFile(program, Must[[]byte](t)(os.ReadFile(self)), 0o700))
		}
		WantChildPasses(t, InChild(t, program))
		return
	case os.Getenv(upgrade.Variable) == upgrade.ModeCheck && Exists(brokenConfig):
		os.Exit(1)
	case os.Getenv(upgrade.Variable) == upgrade.ModeCheck:
		fmt.Println("{}")
		os.Exit(0)
	}
	const good = "#!/bin/sh\necho '{}'\n"
	s, stopped := newStation(t), error(nil)
	u := agent.Find[upgrader](s.Agent)
	p, _ := s.Connect("")
	u.Stop = func(cause error) { stopped = cause }
	try := func(program, says string, change func(*module.Env, *upgrade.Input)) {
		t.Helper()
		env, in := upgradeOrder(t, program)
		change(env, &in)
		out, err := u.upgrade(t.Context(), env, in)
		trials, _ := filepath.Glob(filepath.Join(filepath.Dir(os.Args[0]), ".dominion-upgrade-*"))
		begun := says == module.ErrLater.Error()
		if got := fmt.Sprintf("%+v %v", out, err); !strings.Contains(got, says) || (len(trials) == 1) != begun ||
			errors.Is(stopped, ErrUpgrade) != begun || (s.ping(p).Wait().Code != 0) != begun {
			t.Fatalf("upgrade = %s with the trials %q, stopped by %v; want %q", got, trials, stopped, says)
		}
	}
	same := func(*module.Env, *upgrade.Input) {}
	try(good, "embedded in another program", same)
	u.IsAllowed = true
	try(good, "{Changed:true Version:1.0 Previous:} <nil>", func(_ *module.Env, in *upgrade.Input) { in.DryRun = true })
	s.putOutcome(upgrade.Outcome{Installed: call.NewJobID(time.Now().Add(-time.Hour)).String()})
	try(good, "is older than job", func(env *module.Env, _ *upgrade.Input) {
		env.Job = call.NewJobID(time.Now().Add(-2 * time.Hour))
	})
	try("#!/bin/sh\n[ $# = 2 ] && echo 0.7.0 || echo '{}'\n", "0.8.0 was installed after this order for version 0.7.0",
		func(env *module.Env, _ *upgrade.Input) {
			env.Job = call.NewJobID(time.Now().Add(-30 * time.Minute))
			env.Version = "0.8.0"
		})
	try("#!/bin/sh\nexit 1\n", "does not run here", same)
	try("#!/bin/sh\necho 0.2.0\n", "0.7.0 or later is required; nothing was changed", same)
	PutFile(t, brokenConfig, "")
	try(good, "would fail to restart", same)
	WantNil(t, os.Remove(brokenConfig))
	end := s.occupy(p)
	try(good, "other jobs still run", same)
	end()
	try(good, ErrFault.Error(), func(env *module.Env, _ *upgrade.Input) {
		env.Keep = func([]byte) error { return ErrFault }
	})
	try(good, module.ErrLater.Error(), same)
	if plans, _ := filepath.Glob(filepath.Join(filepath.Dir(os.Args[0]), ".dominion-upgrade-*/plan")); len(plans) != 1 {
		t.Errorf("plans %q; want that of the trial", plans)
	}
}

// A program on trial reports on descriptor 3, so it needs a process of its own.
func TestProgramOnTrialReportsItsSessionAndStops(t *testing.T) {
	t.Parallel()
	if os.Getenv(ChildVariable) == "" {
		WantTrialReports(t, 2)
		return
	}
	s, stopped := newStation(t), make(chan struct{}, 1)
	u := agent.Find[upgrader](s.Agent)
	u.Stop = func(error) { stopped <- struct{}{} }
	Background(t, func(ctx context.Context) { u.stopAfterJobs(ctx, ctx) })
	p, _ := s.Connect("")
	end := s.occupy(p)
	if u.endTrial(); len(stopped) != 0 {
		t.Error("it stops while a job runs")
	}
	end()
	<-stopped
	u.endTrial()
	ignored := s.ping(p)
	Must[[]byte](t)(p.Own(session.MethodOffer, nil)) // A refusal of the ping would come before this answer.
	if len(stopped) != 1 || len(ignored.Results) != 0 {
		t.Error("an idle agent does not stop at once, or still reads calls")
	}
}

func TestUpgradeIsAnsweredByItsOutcome(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	job := call.NewJobID(time.Now())
	u := agent.Find[upgrader](s.Agent)
	env := &module.Env{Job: job}
	_, err := u.resume(t.Context(), env, nil)
	WantError(t, err, "was interrupted")
	s.putOutcome(upgrade.Outcome{Job: job.String(), Error: "no session"})
	_, err = u.resume(t.Context(), env, nil)
	WantError(t, err, "rolled back to the old program: no session")
	if p := Must[upgrade.Program](t)(u.program(t.Context(), env, struct{}{})); p.Failure != "no session" {
		t.Errorf("agent.program = %+v; want the failure", p)
	}
	u.Trial = job.String()
	if _, err := u.resume(t.Context(), env, nil); !errors.Is(err, module.ErrLater) {
		t.Errorf("during the trial: %v; want no answer yet", err)
	}
}

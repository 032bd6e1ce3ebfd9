package order_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest"
	"dominion/internal/text/plainjson"
	"dominion/module"
	"dominion/rollout"
)

// face is a front end without a terminal.
type face struct {
	refusal error // It answers every question. If it is nil, the face confirms.
	asked   []string
	told    []string
}

func (f *face) Tell(format string, args ...any) {
	f.told = append(f.told, fmt.Sprintf(format, args...))
}
func (f *face) ShowStep(string)                 {}
func (f *face) BeginUpload(*client.SendOptions) {}

func (f *face) Confirm(_ context.Context, g client.Guarded) (int, error) {
	f.asked = append(f.asked, g.Method+" on "+strings.Join(g.Names, ","))
	return len(g.Names), f.refusal
}

func newRequest(target, method string, args map[string]any) order.Request {
	return order.Request{
		Target: target, Method: method,
		Arguments: func(module.Schema) ([]byte, error) { return plainjson.Marshal(args) },
	}
}

// followToEnd follows a job until it closes, and returns its document. watch may be nil.
func followToEnd(t *testing.T, out order.Outcome, watch func(client.Event) error) document.JobResults {
	t.Helper()
	if out.Job == nil {
		t.Fatal("nothing was ordered")
	}
	defer out.Job.Close()
	var results order.Results
	closed, err := order.Follow(out.Job, func(e client.Event) error {
		if g, ok := e.(*client.Group); ok {
			for doc := range results.Split(g) {
				results.Keep(doc)
			}
		}
		if watch == nil {
			return nil
		}
		return watch(e)
	})
	if err != nil || closed == nil {
		t.Fatalf("Follow = %v, %v; want a closed job", closed, err)
	}
	return results.Document(out.Job, out.Request.Method)
}

func checkStatuses(t *testing.T, doc document.JobResults, want ...string) {
	t.Helper()
	var got []string
	for _, r := range doc.Results {
		got = append(got, r.Machine+" "+r.Status)
	}
	if !slices.Equal(got, want) {
		t.Errorf("results = %q; want %q", got, want)
	}
}

// bench gives the subtests a real overlord with two machines. Its guard holds back a change on both.
type bench struct {
	*testing.T
	face   *face
	sender *order.Sender
}

func (b bench) send(r order.Request) order.Outcome {
	b.Helper()
	out, err := b.sender.Send(b.Context(), r)
	if err != nil {
		b.Fatal(err)
	}
	return out
}

func (b bench) countJobs() int {
	b.Helper()
	jobs, err := b.sender.Conn.Jobs(b.Context(), client.JobFilter{})
	if err != nil {
		b.Fatal(err)
	}
	return len(jobs)
}

func TestOrdersNeedNoCommandLine(t *testing.T) {
	cfg := fleettest.Config()
	cfg.Guard = 1
	fleet := fleettest.Start(t, cfg)
	fleet.Enrol("m01", minion.Config{})
	fleet.Enrol("m02", minion.Config{})
	fleet.Await(2)
	for _, tt := range []struct {
		name string
		run  func(bench)
	}{
		{"a guarded order runs only once it is confirmed", runsOnceConfirmed},
		{"a dry run asks nobody and changes nothing", dryRunChangesNothing},
		{"a wrong request sends nothing", wrongRequestSendsNothing},
		{"a rerun reaches the machines of a refused stage", rerunReachesRefusedStage},
		{"a job that nobody follows can be cancelled", unfollowedJobIsCancelled},
		{"a refused upgrade sends nothing", refusedUpgradeSendsNothing},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := new(face)
			tt.run(bench{t, f, &order.Sender{Conn: fleet.Conn, Face: f}})
		})
	}
}

func runsOnceConfirmed(b bench) {
	file := filepath.Join(b.TempDir(), "made")
	r := newRequest("m*", "command.run", map[string]any{"argv": []string{"touch", file}})
	before := b.countJobs()
	b.face.refusal = errors.New("no")
	if _, err := b.sender.Send(b.Context(), r); !errors.Is(err, b.face.refusal) || b.countJobs() != before {
		b.Fatalf("Send = %v with %d new jobs; want the refusal and none", err, b.countJobs()-before)
	}
	b.face.refusal = nil
	doc := followToEnd(b.T, b.send(r), nil)
	checkStatuses(b.T, doc, "m01 answered", "m02 answered")
	if doc.Job == "" || doc.Method != r.Method || doc.Counts.Answered != 2 || !fleettest.Exists(file) {
		b.Errorf("the job is %+v, and the file exists: %t", doc, fleettest.Exists(file))
	}
	if want := slices.Repeat([]string{"command.run on m01,m02"}, 2); !slices.Equal(b.face.asked, want) {
		b.Errorf("asked %q; want %q", b.face.asked, want)
	}
}

func dryRunChangesNothing(b bench) {
	file := filepath.Join(b.TempDir(), "kept")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		b.Fatal(err)
	}
	r := newRequest("m*,db9", "command.run", map[string]any{"argv": []string{"rm", file}})
	r.DryRun = true
	out := b.send(r)
	if p := out.Preview; out.Job != nil || p == nil || p.Count != 2 || !p.Guarded || len(p.Unknown) != 1 {
		b.Errorf("a method without a dry run gives job %v and preview %+v", out.Job, p)
	}
	r = newRequest("m*", "file.remove", map[string]any{"path": file})
	r.DryRun = true
	out = b.send(r)
	checkStatuses(b.T, followToEnd(b.T, out, nil), "m01 answered", "m02 answered")
	if !out.IsDryRun || !fleettest.Exists(file) || len(b.face.asked) > 0 {
		b.Errorf("IsDryRun = %t, the file exists: %t, asked %q", out.IsDryRun, fleettest.Exists(file), b.face.asked)
	}
}

func wrongRequestSendsNothing(b bench) {
	before := b.countJobs()
	for _, tt := range []struct {
		target, method string
		want           call.Code
	}{
		{"m[", "test.ping", call.Invalid},
		{"m*", "test.nothing", call.Invalid},
		{"db*", "test.ping", call.NoMatch},
	} {
		_, err := b.sender.Send(b.Context(), newRequest(tt.target, tt.method, map[string]any{}))
		if call.CodeOf(err) != tt.want {
			b.Errorf("Send(%s, %s) = %v; want the code %v", tt.target, tt.method, err, tt.want)
		}
	}
	if n := b.countJobs() - before; n != 0 {
		b.Errorf("%d jobs were ordered", n)
	}
}

func rerunReachesRefusedStage(b bench) {
	r := newRequest("m*", "test.ping", map[string]any{})
	one, err := rollout.ParseBatch("1")
	if err != nil {
		b.Fatal(err)
	}
	r.Options.Rollout = rollout.Rules{Batch: one, Confirm: true}
	out, refused := b.send(r), false
	doc := followToEnd(b.T, out, func(e client.Event) error {
		p, ok := e.(*client.Progress)
		if !ok || p.Rolling == nil || p.Rolling.Step != rollout.Ask || refused {
			return nil
		}
		refused = true
		return b.sender.DecideStage(b.Context(), out.Job, p.Rolling.Stage+1, false)
	})
	checkStatuses(b.T, doc, "m01 answered", "m02 skipped")
	out, err = b.sender.Rerun(b.Context(), doc.Job, newRequest("", "", map[string]any{}),
		order.RerunOptions{Check: func(*client.JobInfo) error { return nil }})
	if err != nil {
		b.Fatal(err)
	}
	checkStatuses(b.T, followToEnd(b.T, out, nil), "m02 answered")
	if want := "running test.ping again on 1 machine: m02"; !slices.Contains(b.face.told, want) {
		b.Errorf("told %q; want %q", b.face.told, want)
	}
}

func unfollowedJobIsCancelled(b bench) {
	r := newRequest("m01", "command.run", map[string]any{"argv": []string{"sleep", "3600"}})
	r.Options.Timeout = -1
	out := b.send(r)
	if err := order.AwaitAccepted(out.Job, func(client.Event) error { return nil }); err != nil {
		b.Fatal(err)
	}
	info, err := b.sender.Conn.Job(b.Context(), out.Job.ID)
	if err != nil {
		b.Fatal(err)
	}
	c, err := order.Cancel(b.Context(), b.sender.Conn, &info)
	if err != nil {
		b.Fatal(err)
	}
	// The call may or may not have started.
	if doc := c.Document(); doc.Closed || !slices.Equal(slices.Concat(doc.Skipped, doc.Running), []string{"m01"}) {
		b.Errorf("the cancellation is %+v; want m01 in an open job", doc)
	}
	if doc := followToEnd(b.T, out, nil); doc.Counts.Failed+doc.Counts.Skipped != 1 {
		b.Errorf("the cancelled job is %+v", doc)
	}
}

func refusedUpgradeSendsNothing(b bench) {
	before := b.countJobs()
	b.face.refusal = errors.New("no")
	u := order.Upgrade{Sender: b.sender, Request: order.Request{Target: "m*"}}
	if _, err := u.Send(b.Context()); !errors.Is(err, b.face.refusal) || b.countJobs() != before {
		b.Errorf("Send = %v with %d new jobs; want the refusal and none", err, b.countJobs()-before)
	}
	if want := []string{upgrade.MethodUpgrade + " on m01,m02"}; !slices.Equal(b.face.asked, want) {
		b.Errorf("asked %q; want %q", b.face.asked, want)
	}
}

// Package upgrader is the part of an agent that replaces its program: it prepares the trial of a new one, ends that
// trial in the new process, and answers the job afterwards. See internal/deploy/upgrade/DESIGN.md.
package upgrader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/machine/inventory"
	"dominion/internal/minion/agent"
	"dominion/internal/modules/download"
	"dominion/internal/sys/statefile"
	"dominion/internal/text/release"
	"dominion/module"
)

// ErrUpgrade is the error of minion.Run when the agent has stopped for the trial of a new program. The caller
// goes on with upgrade.Watch.
var ErrUpgrade = errors.New("the agent has stopped for an upgrade")

// Options configure the part.
type Options struct {
	IsAllowed bool                    // IsAllowed says that the caller of the agent handles ErrUpgrade.
	Trial     string                  // Trial is the job whose new program this process is; empty: it is not on trial.
	Stop      context.CancelCauseFunc // Stop stops the daemon.
}

// upgrader is the open part. Its methods of the module "agent" accept nil.
type upgrader struct {
	Options
	agent     *agent.Agent
	state     string        // state is the path of the state directory.
	stopLater chan struct{} // stopLater has room for the one signal that only running jobs prolong the trial.
}

// Part declares the part.
func Part(opt Options) agent.Part {
	return agent.Part{
		Files:   []statefile.Entry{upgrade.FileOutcome.Entry},
		Methods: func(a *agent.Agent) []module.Method { return agent.Find[upgrader](a).methods() },
		Open:    opt.open,
	}
}

func (o Options) open(a *agent.Agent) (agent.Hooks, error) {
	upgrade.FileOutcome.Restore(a.Dir(), a.Log()) // This only warns of damage. Each use reads the file again.

	u := &upgrader{Options: o, agent: a, state: a.Dir().Path(), stopLater: make(chan struct{}, 1)}
	hooks := agent.Hooks{Value: u}
	if o.Trial != "" {
		hooks.Opened, hooks.Run = sync.OnceFunc(u.endTrial), u.stopAfterJobs
	}
	return hooks, nil
}

func (u *upgrader) methods() []module.Method {
	return []module.Method{
		module.Func("program", "Describes the agent's program, and its last upgrade.", module.Read, u.program, module.MethodOptions{}),
		module.Func("upgrade",
			"Tests a new agent program, and installs it if it connects; use it through dominion upgrade.",
			module.Change, u.upgrade,
			module.MethodOptions{Timeout: 30 * time.Minute, Resume: u.resume}),
	}
}

func (u *upgrader) program(_ context.Context, env *module.Env, _ struct{}) (upgrade.Program, error) {
	self, err := upgrade.ProcessOf(os.Getpid())
	if err != nil {
		return upgrade.Program{}, err
	}
	d, err := self.Digest()
	out := upgrade.Program{Version: env.Version, Architecture: runtime.GOARCH, Path: self.Program, Digest: d.String()}
	out.EndsStreams = true
	if u != nil {
		out.Overlord, out.Failure = u.agent.IsEmbedded(), upgrade.LastOutcome(u.state).Error
	}
	return out, err
}

// wanted returns the digest of the program that an order names for this machine.
func (u *upgrader) wanted(env *module.Env, in upgrade.Input) (blob.Digest, error) {
	switch {
	case u != nil && u.agent.IsEmbedded():
		return blob.Digest{}, errors.New("this is a sub-overlord; back up its store and upgrade it on its host")
	case u == nil || !u.IsAllowed || env.Keep == nil:
		return blob.Digest{}, errors.New("this agent is embedded in another program, so it cannot upgrade itself")
	case u.Trial != "":
		return blob.Digest{}, upgrade.ErrBusy
	case in.Programs[runtime.GOARCH] == "":
		return blob.Digest{}, fmt.Errorf("the order has programs for %s only; add one for %s with --program",
			strings.Join(slices.Sorted(maps.Keys(in.Programs)), " and "), runtime.GOARCH)
	}
	return blob.ParseDigest(in.Programs[runtime.GOARCH])
}

func (u *upgrader) upgrade(ctx context.Context, env *module.Env, in upgrade.Input) (none upgrade.Result, _ error) {
	want, err := u.wanted(env, in)
	if err != nil {
		return none, err
	}
	self, err := upgrade.ProcessOf(os.Getpid())
	if err != nil {
		return none, err
	}
	running, err := self.Digest()
	if err != nil {
		return none, err
	}
	if running == want || in.DryRun {
		return upgrade.Result{Changed: running != want, Version: env.Version}, nil
	}
	if err := upgrade.LastOutcome(u.state).CheckOrder(env.Job); err != nil {
		return none, err
	}
	installed, err := self.ReadInstallTime() // Prepare may change it.
	if err != nil {
		return none, err
	}
	trial, err := upgrade.Prepare(ctx, self, want, func(w io.Writer) error {
		return fetchProgram(ctx, env, in.Manifest, in.ManifestSize, want, w)
	})
	if err != nil {
		return none, call.Errorf(call.Failed, "%v; nothing was changed", err)
	}
	if env.Job.Time().Before(installed) && isOlderVersion(trial.Version(), env.Version) {
		trial.Discard()
		return none, call.Errorf(call.Failed, "version %s was installed after this order for version %s was given; "+
			"nothing was changed; to go back to that version, give the order again", env.Version, trial.Version())
	}
	patience := upgrade.Patience{Wait: in.WaitIdle, EndStreams: in.EndStreams}
	if err := u.begin(ctx, env, trial, running, patience); err != nil {
		trial.Discard()
		return none, call.Errorf(call.Failed, "%v; nothing was changed", err)
	}
	why := call.Errorf(call.Cancelled, "operator/%s is upgrading this machine's agent (job %s)", env.Operator, env.Job)
	u.agent.CutStreams(why)
	u.Stop(ErrUpgrade)
	return none, module.ErrLater
}

func isOlderVersion(version, other string) bool {
	return release.IsKnown(version) && release.IsKnown(other) && inventory.Deb.Compare(version, other) < 0
}

// begin waits until the upgrade is the only job, and then makes the trial pending.
func (u *upgrader) begin(
	ctx context.Context, env *module.Env, trial *upgrade.Trial, running blob.Digest, patience upgrade.Patience,
) error {
	settings, err := trial.Settings(ctx)
	if err != nil {
		return err
	}
	if err := u.agent.StopWhenIdle(ctx, env.Job, patience); err != nil {
		return err
	}
	if err = env.Keep(nil); err == nil {
		err = trial.Begin(env.Job, settings, env.Version, running)
	}
	if err != nil {
		u.agent.Reopen()
	}
	return err
}

// resume answers an upgrade once its trial is over.
func (u *upgrader) resume(_ context.Context, env *module.Env, _ []byte) (any, error) {
	if u.Trial == env.Job.String() {
		return nil, module.ErrLater
	}
	if o := upgrade.LastOutcome(u.state); o.Job == env.Job.String() {
		return o.Result()
	}
	return nil, call.Errorf(call.Failed, "the upgrade was interrupted; the agent runs version %s", cmp.Or(env.Version, "devel"))
}

// fetchProgram writes one file of an order's manifest to w. That is a file beside the installed program, so it
// gets only verified bytes.
func fetchProgram(
	ctx context.Context, env *module.Env, manifest string, manifestSize int64, program blob.Digest, w io.Writer,
) error {
	source, err := download.NewSource(env)
	if err != nil {
		return err
	}
	m, err := source.ReadManifest(ctx, manifest, manifestSize)
	if err != nil {
		return err
	}
	for _, e := range m.Entries {
		if e.Digest == nil || *e.Digest != program {
			continue
		}
		err := source.WriteVerified(ctx, &e, w)
		if errors.Is(err, download.ErrMismatch) {
			return errors.New("the file that arrived is not the one that the order names")
		}
		return err
	}
	return call.Errorf(call.Invalid, "the manifest does not list %s", program)
}

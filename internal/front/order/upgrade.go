package order

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/client"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/module"
	"dominion/target"
)

// upgradeTime is the default timeout of an upgrade, without the wait for other jobs.
const upgradeTime = 25 * time.Minute

// Upgrade gives agents a new program. Fill the exported fields in, and call Send once.
type Upgrade struct {
	Sender   *Sender
	Request  Request          // Send chooses its method and arguments.
	Programs upgrade.Programs // These local files are sent.
	Patience upgrade.Patience

	confirmed bool     // The user has confirmed the number of machines.
	filtered  bool     // names has fewer machines than the target alone.
	where     string   // where is the condition, if the last order needs it to report undecided machines.
	names     []string // These machines are upgraded. They are sorted.

	skipsMaintained    bool // skipsMaintained is as in Outcome. The last order no longer has those machines.
	skipsUninventoried bool // skipsUninventoried is as in Outcome too.
}

// OwnPrograms returns the Linux programs in the package of this program that have its version, and the files that
// have another.
func OwnPrograms(version string) (own upgrade.Programs, outdated []string) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil
	}
	return upgrade.OwnPrograms(self, version)
}

// Send uploads the programs and gives the order. It leaves out the sub-overlords of the target.
func (u *Upgrade) Send(ctx context.Context) (Outcome, error) {
	opt := &u.Request.Options
	opt.Timeout = cmp.Or(opt.Timeout, upgradeTime+u.Patience.Wait)
	if opt.Rollout.On() && opt.Wait == 0 { // An offline machine would stop the rollout.
		opt.Connected = true
	}
	showsNames := false
	if opt.Where != "" || opt.Rerun != "" { // The orders get a list of names instead, which the client does not show.
		var err error
		if showsNames, err = u.Sender.Conn.SignsPersonally(ctx); err != nil {
			return Outcome{}, err
		}
		if !showsNames {
			ctx = consent.WithholdSignature(ctx)
		}
	}
	unknown, err := u.resolve(ctx, showsNames)
	if err != nil {
		return Outcome{}, u.Request.explainNoMatch(err)
	}
	if err := u.leaveOutOverlords(ctx); err != nil {
		return Outcome{}, err
	}
	arguments, err := u.upload(ctx)
	if err != nil {
		return Outcome{}, err
	}
	if len(u.names)+len(unknown) == 0 {
		return Outcome{}, NoMachineError("the target matches only sub-overlords")
	}
	r := u.Request
	r.Arguments = func(module.Schema) ([]byte, error) { return callargs.Encode(arguments) }
	if u.filtered { // otherwise the job shows the target as it was given
		r.Options = u.narrow(r.Options, u.names)
		r.Options.Among = slices.Concat(u.names, unknown)
		r.Options.Where = u.where
	}
	out, err := u.Sender.Send(ctx, r)
	out.SkipsMaintained = out.SkipsMaintained || u.skipsMaintained
	out.SkipsUninventoried = out.SkipsUninventoried || u.skipsUninventoried
	return out, err
}

// resolve fixes the machines for all orders of the upgrade, and has their number confirmed once. It returns
// the names that cannot be reached.
func (u *Upgrade) resolve(ctx context.Context, showsNames bool) (unknown []string, err error) {
	u.Request.Method = upgrade.MethodUpgrade
	r, err := u.Sender.Resolve(ctx, &u.Request)
	if err == nil && !u.Request.DryRun {
		err = mistake.Refuse(ctx)
	}
	if err != nil {
		return nil, err
	}
	opt := &u.Request.Options
	TellFiltered(u.Sender.Face.Tell, opt, WithoutUndecided(r)) // The last order names those.
	if showsNames {
		u.Sender.Face.Tell("signing for %s", target.Fold(slices.Concat(r.Names, ListMissing(r), r.Conflicts)))
	}
	switch {
	case opt.Confirmed != 0 && opt.Confirmed != len(r.Names):
		const text = "%d machines were confirmed, but the target now matches %d; nothing was sent"
		return nil, call.Errorf(call.Unconfirmed, text, opt.Confirmed, len(r.Names))
	case opt.Confirmed == 0 && r.Guards(module.Change):
		g := client.Guarded{Method: upgrade.MethodUpgrade, Effect: module.Change, Names: r.Names, IsBounded: opt.Limit > 0}
		if opt.Confirmed, err = u.Sender.confirmer(u.Request.DryRun)(ctx, g); err != nil {
			return nil, err
		}
	}
	u.names, u.confirmed = r.Names, opt.Confirmed != 0
	u.filtered = opt.Where != "" || opt.Rerun != "" || r.Drawn > 0 || len(r.Maintenance)+len(r.Offline) > 0
	u.skipsMaintained = len(r.Maintenance) > 0
	u.skipsUninventoried = len(r.Uninventoried) > 0
	if len(ListUndecided(r)) > 0 {
		u.where = opt.Where
	}
	opt.Where, opt.Rerun, opt.Sample, opt.Connected = "", "", client.Sample{}, false
	return slices.Concat(r.Unknown, r.Conflicts), nil
}

// narrow returns the options for an order to some of the resolved machines.
func (u *Upgrade) narrow(opt client.Options, names []string) client.Options {
	opt.Narrow, opt.Among, opt.Confirmed = true, names, 0
	if u.confirmed {
		opt.Confirmed = len(names)
	}
	return opt
}

// askPrograms calls agent.program on the resolved machines, and waits for the results.
func (u *Upgrade) askPrograms(ctx context.Context) ([]*client.Group, error) {
	if len(u.names) == 0 {
		return nil, nil
	}
	opt := u.Request.Options
	c, err := u.Sender.Conn.Target(u.Request.Target, u.narrow(client.Options{
		Direct: opt.Direct, Delegate: opt.Delegate, MapFile: opt.MapFile, Comment: opt.Comment, Timeout: time.Minute,
		Approval:  client.AskNobody,                            // The upgrade can do without the answer.
		Reconnect: u.Sender.Reconnect, DuringMaintenance: true, // resolve has chosen the machines.
	}, u.names))
	if err != nil {
		return nil, err
	}
	job, err := c.Call(ctx, upgrade.MethodProgram, nil)
	if err != nil {
		return nil, err
	}
	defer job.Close()
	return job.Groups()
}

// leaveOutOverlords removes the sub-overlords from the resolved machines, and names them.
func (u *Upgrade) leaveOutOverlords(ctx context.Context) error {
	u.Sender.Face.ShowStep("asking the agents for their versions")
	groups, err := u.askPrograms(ctx)
	if err != nil && call.CodeOf(err) != call.Denied { // The policy may allow the upgrade alone.
		return err
	}

	for _, g := range groups {
		var p upgrade.Program
		if json.Unmarshal(g.Output, &p) != nil || !p.Overlord {
			continue
		}
		u.Sender.Face.Tell("left out, because a sub-overlord must be upgraded on its own host: %s",
			phrase.FoldedNames(g.Names))
		u.filtered = true
		u.names = slices.DeleteFunc(slices.Clone(u.names), func(n string) bool { return slices.Contains(g.Names, n) })
	}
	return nil
}

// upload sends the programs to the overlord, and returns the arguments of agent.upgrade.
func (u *Upgrade) upload(ctx context.Context) (any, error) {
	temp, err := os.MkdirTemp("", "dominion-upgrade-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp) //nolint:errcheck // the result matters more

	digests := make(map[string]blob.Digest)
	for _, arch := range slices.Sorted(maps.Keys(u.Programs)) {
		d, err := upgrade.CopyTo(temp, u.Programs[arch])
		if err != nil {
			return nil, fmt.Errorf("read the program for %s: %w", arch, err)
		}
		digests[arch] = d
	}
	sent := &client.Sent{ManifestSize: 1} // a dry run fetches nothing
	if !u.Request.DryRun && len(u.names) > 0 {
		if sent, err = u.Sender.Upload(ctx, temp, client.SendOptions{}); err != nil {
			return nil, err
		}
	}
	args := map[string]any{"programs": digests, "manifest": sent.Manifest, "manifest_size": sent.ManifestSize}
	args["wait_idle"] = u.Patience.Wait.String()
	if u.Patience.EndStreams {
		args["end_streams"] = true
	}
	return args, nil
}

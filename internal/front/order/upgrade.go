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
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/work/mistake"
	"dominion/module"
	"dominion/target"
)

// upgradeTime is the default timeout of an upgrade, without the wait for other jobs.
const upgradeTime = 25 * time.Minute

// Upgrade gives agents a new program. Fill the exported fields in, and call Send once.
type Upgrade struct {
	Sender    *Sender
	Request   Request          // Send chooses its method and arguments.
	Programs  upgrade.Programs // These local files are sent.
	Version   string           // It is the version of this program, whose package supplies the watchdogs.
	Patience  upgrade.Patience
	UploadDir string // Agents without agent.upgrade keep the upload below this absolute path.

	temp      string   // It holds the copies that are uploaded.
	released  bool     // The agents are upgraded by copy.put and command.run.
	confirmed bool     // The user has confirmed the number of machines.
	filtered  bool     // names has fewer machines than the target alone.
	where     string   // where is the condition, if the last order needs it to report undecided machines.
	names     []string // These machines are upgraded. They are sorted.
	copied    []string // These machines were sent a copy.put.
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

// Send finds out which agents the target has, uploads the programs and gives the order. Pass each group of the job's
// results to Explain. If Leftovers names a directory, call RemoveLeftovers when the job has closed.
func (u *Upgrade) Send(ctx context.Context) (Outcome, error) {
	opt := &u.Request.Options
	opt.Timeout = cmp.Or(opt.Timeout, upgradeTime+u.Patience.Wait)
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
	if u.temp, err = os.MkdirTemp("", "dominion-upgrade-"); err != nil {
		return Outcome{}, err
	}
	defer os.RemoveAll(u.temp) //nolint:errcheck // the result matters more
	if u.released, err = u.askAgents(ctx); err != nil {
		return Outcome{}, err
	}
	method, prepare := upgrade.MethodUpgrade, u.upload
	if u.released {
		method, prepare = upgrade.MethodRun, u.copyToReleased
	}
	arguments, err := prepare(ctx)
	if err != nil {
		return Outcome{}, err
	}
	if len(u.names)+len(unknown) == 0 {
		return Outcome{}, NoMachineError("the target matches only sub-overlords")
	}
	r := u.Request
	r.Method, r.Arguments = method, func(module.Schema) ([]byte, error) { return document.Marshal(arguments) }
	if u.filtered { // otherwise the job shows the target as it was given
		r.Options = u.narrow(r.Options, u.names)
		r.Options.Among = slices.Concat(u.names, unknown)
		r.Options.Where = u.where
	}
	return u.Sender.Send(ctx, r)
}

// Explain rewrites a group of results in place, so that it reads the same from agents of every age.
func (u *Upgrade) Explain(ctx context.Context, g *client.Group) {
	if u.released {
		unwrapCommand(g)
	}
	u.explainBusy(ctx, g)
}

// resolve fixes the machines for all orders of the upgrade, and has their number confirmed once. It returns
// the names that cannot be reached.
func (u *Upgrade) resolve(ctx context.Context, showsNames bool) (unknown []string, err error) {
	u.Request.Method = upgrade.MethodUpgrade
	r, err := u.Sender.Resolve(ctx, &u.Request)
	if err == nil && !u.Request.DryRun {
		err = mistake.Refuse(ctx, u.Sender.Conn.Fleet)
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
		g := client.Guarded{Method: upgrade.MethodUpgrade, Effect: module.Change, Names: r.Names}
		if opt.Confirmed, err = u.Sender.confirmer(u.Request.DryRun)(ctx, g); err != nil {
			return nil, err
		}
	}
	u.names, u.confirmed = r.Names, opt.Confirmed != 0
	u.filtered = opt.Where != "" || opt.Rerun != "" || r.Drawn > 0 || len(r.Maintenance)+len(r.Offline) > 0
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

// ask gives an order that prepares the upgrade, and waits for its results.
func (u *Upgrade) ask(
	ctx context.Context, names []string, timeout time.Duration, method string, args any,
) ([]*client.Group, error) {
	if len(names) == 0 {
		return nil, nil
	}
	opt := u.Request.Options
	approval := client.AwaitApproval
	if method == upgrade.MethodProgram { // The upgrade can do without its answer.
		approval = client.AskNobody
	}
	c, err := u.Sender.Conn.Target(u.Request.Target, u.narrow(client.Options{
		Delegate: opt.Delegate, MapFile: opt.MapFile, Comment: opt.Comment, Timeout: timeout, Approval: approval,
		Reconnect: u.Sender.Reconnect, DuringMaintenance: true, // resolve has chosen the machines.
	}, names))
	if err != nil {
		return nil, err
	}
	job, err := c.Call(ctx, method, args)
	if err != nil {
		return nil, err
	}
	defer job.Close()
	return job.Groups()
}

// askAgents leaves out the sub-overlords, and reports whether an agent, or an overlord on the way, lacks
// agent.upgrade or its end_streams, if that is needed.
func (u *Upgrade) askAgents(ctx context.Context) (released bool, err error) {
	u.Sender.Face.ShowStep("asking the agents for their versions")
	groups, err := u.ask(ctx, u.names, time.Minute, upgrade.MethodProgram, nil)
	switch {
	case err != nil && call.CodeOf(err) == call.NotFound:
		return true, nil
	case err != nil && call.CodeOf(err) != call.Denied: // the policy may allow the upgrade alone
		return false, err
	}
	if u.Patience.EndStreams {
		schema, err := u.Sender.Conn.Schema(ctx, upgrade.MethodUpgrade)
		_, known := schema.Field("end_streams")
		released = err == nil && !known
	}
	for _, g := range groups {
		var p upgrade.Program
		if json.Unmarshal(g.Output, &p) == nil && p.Overlord {
			u.leaveOut(g.Names)
		}
		released = released || g.Code == call.NotFound
		released = released || u.Patience.EndStreams && g.Code == call.OK && !p.Overlord && !p.EndsStreams
	}
	return released, nil
}

func (u *Upgrade) leaveOut(overlords []string) {
	u.Sender.Face.Tell("left out, because a sub-overlord must be upgraded on its own host: %s",
		phrase.FoldedNames(overlords))
	u.filtered = true
	u.names = slices.DeleteFunc(slices.Clone(u.names), func(n string) bool { return slices.Contains(overlords, n) })
}

// upload sends the programs to the overlord, and returns the arguments of agent.upgrade.
func (u *Upgrade) upload(ctx context.Context) (any, error) {
	digests := make(map[string]blob.Digest)
	for _, arch := range slices.Sorted(maps.Keys(u.Programs)) {
		d, err := upgrade.CopyTo(u.temp, u.Programs[arch])
		if err != nil {
			return nil, fmt.Errorf("read the program for %s: %w", arch, err)
		}
		digests[arch] = d
	}
	sent := &client.Sent{ManifestSize: 1} // a dry run fetches nothing
	if !u.Request.DryRun && len(u.names) > 0 {
		var err error
		if sent, err = u.Sender.Upload(ctx, u.temp, client.SendOptions{}); err != nil {
			return nil, err
		}
	}
	args := map[string]any{"programs": digests, "manifest": sent.Manifest, "manifest_size": sent.ManifestSize}
	if args["wait_idle"] = u.Patience.Wait.String(); u.Patience.EndStreams { // Older agents refuse the field.
		args["end_streams"] = true
	}
	return args, nil
}

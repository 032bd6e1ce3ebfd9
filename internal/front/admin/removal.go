package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const (
	removalBatch = 250 // So many machines share a transaction and a revocation list.
	// batchTime limits one batch, for each of whose machines hooks may run.
	batchTime = 30 * time.Minute
	// finishTime is how long the answer to a batch is awaited after an interruption.
	finishTime = 10 * time.Second
)

// Remover removes many machines.
type Remover struct {
	Conn          *client.Conn
	Reason        string
	Offline       bool          // Offline leaves out the machines that are connected.
	OfflineFor    time.Duration // OfflineFor needs Offline, and leaves out those that have been offline more briefly.
	OverlordHosts bool          // OverlordHosts includes the machines on the overlord's hosts.
}

// Removal is what a Remover has done, or would do.
type Removal struct {
	Removed         []string
	Remaining       []string // After an error, these machines are not known to be removed.
	LeftOut, Failed []document.Kept
	Effects         *apipb.RevokeCertResponse
	Steps           []document.StoppedSteps // Steps are the lists whose cleanup is skipped.
	// HasUnknownEffects reports whether the overlord has planned without its store.
	HasUnknownEffects bool
}

// Plan returns what the removal of sorted names would do. It fails if the revocation list has no room for them all.
func (r Remover) Plan(ctx context.Context, names []string) (*Removal, error) {
	plan := &Removal{Effects: new(apipb.RevokeCertResponse)}
	if err := r.ask(ctx, names, true, plan); err != nil {
		return nil, err
	}
	plan.Steps = narrowSteps(ListSkippedCleanup(ctx, r.Conn, &apipb.ListRunningStepsRequest{}), plan.Removed)
	return plan, nil
}

// Remove carries out a plan in batches. Its result says what was done, also after an error.
func (r Remover) Remove(ctx context.Context, plan *Removal) (done *Removal, err error) {
	done = &Removal{
		Remaining: plan.Removed, LeftOut: slices.Clone(plan.LeftOut), Failed: slices.Clone(plan.Failed),
		Effects: new(apipb.RevokeCertResponse),
	}
	running := ListSkippedCleanup(ctx, r.Conn, &apipb.ListRunningStepsRequest{})
	for len(done.Remaining) > 0 && err == nil {
		if err = context.Cause(ctx); err == nil {
			err = r.removeBatch(ctx, done)
		}
	}
	done.Steps = narrowSteps(running, done.Removed)
	return done, err
}

// removeBatch removes the first of the remaining machines. It outlasts an interruption briefly, to learn the outcome.
func (r Remover) removeBatch(interrupted context.Context, done *Removal) error {
	ctx, stop := context.WithTimeoutCause(context.WithoutCancel(interrupted), batchTime,
		errors.New("the overlord did not respond within 30m"))
	defer stop()
	defer context.AfterFunc(interrupted, func() {
		_ = await.Sleep(ctx, finishTime) // It returns early when the batch is over.
		stop()
	})()

	batch, before := done.Remaining[:min(removalBatch, len(done.Remaining))], len(done.Removed)
	if err := r.ask(ctx, batch, false, done); err != nil {
		return err
	}
	done.Remaining = done.Remaining[len(batch):]

	removed := done.Removed[before:]
	kept := ListKept(slices.Concat(done.LeftOut, done.Failed))
	if back := nameset.Subtract(nameset.Subtract(batch, removed), kept); len(back) > 0 {
		done.LeftOut = append(done.LeftOut, document.Kept{Machines: target.Fold(back), Reason: "has reconnected"})
	}
	r.deleteNodes(ctx, removed, done)
	return nil
}

// ask makes one request, and adds its answer to sum.
func (r Remover) ask(ctx context.Context, names []string, dryRun bool, sum *Removal) error {
	resp, err := r.Conn.Removal.RemoveMachines(ctx, &apipb.RemoveMachinesRequest{
		Machines: target.Fold(names), Reason: r.Reason, DryRun: dryRun, Offline: r.Offline,
		OfflineMs: uint64(r.OfflineFor.Milliseconds()), OverlordHosts: r.OverlordHosts,
	})
	if err != nil {
		return err
	}

	removed, _ := target.Unfold(resp.GetRemoved()) // The connection has validated them.
	removed = nameset.Sort(removed)
	if others := nameset.Subtract(removed, names); len(others) > 0 {
		return fmt.Errorf("the overlord's response lists machines that are not in the target: %.200s",
			target.Fold(others))
	}

	sum.Removed = append(sum.Removed, removed...)
	for _, k := range resp.GetLeftOut() {
		sum.LeftOut = append(sum.LeftOut, document.Kept{Machines: k.GetMachines(), Reason: k.GetReason()})
	}
	for _, k := range resp.GetFailed() {
		sum.Failed = append(sum.Failed, document.Kept{Machines: k.GetMachines(), Reason: k.GetReason()})
	}
	sum.HasUnknownEffects = sum.HasUnknownEffects || resp.GetEffectsUnknown()
	addEffects(sum.Effects, resp.GetEffects())
	return nil
}

// addEffects adds the effects of one batch to those of the earlier ones.
func addEffects(sum, more *apipb.RevokeCertResponse) {
	nodes := joinFolded(sum.GetNodes(), more.GetNodes())
	mayHaveMoved := joinFolded(sum.GetMayHaveMoved(), more.GetMayHaveMoved())
	untold := joinFolded(sum.GetUntold(), more.GetUntold())
	streams := sum.GetStreams() + more.GetStreams()
	proto.Merge(sum, more)

	sum.Nodes = nodes
	sum.MayHaveMoved = mayHaveMoved
	sum.Untold = untold
	sum.Streams = streams
	sum.Jobs, sum.Groups, sum.SameKey = nameset.Sort(sum.Jobs), nameset.Sort(sum.Groups), nameset.Sort(sum.SameKey)
	seen := make(map[string]bool)
	sum.SharedTokens = slices.DeleteFunc(sum.SharedTokens, func(t *apipb.Token) bool {
		isRepeated := seen[t.GetId()]
		seen[t.GetId()] = true
		return isRepeated
	})
}

func joinFolded(a, b string) string {
	first, _ := target.Unfold(a) // The connection has validated them.
	second, _ := target.Unfold(b)
	return target.Fold(append(first, second...))
}

// ExplainBelow returns a line for each group of some sorted machines below sub-overlords, which says how to remove them.
func (r Remover) ExplainBelow(ctx context.Context, names []string) (lines []string) {
	plan := &Removal{Effects: new(apipb.RevokeCertResponse)}
	_ = r.ask(ctx, names, true, plan) // The last line then has all names.
	for _, kept := range plan.LeftOut {
		lines = append(lines, target.Readable(kept.Machines)+": "+kept.Reason)
	}
	if len(plan.Removed) > 0 {
		lines = append(lines, phrase.ReadableNames(plan.Removed)+
			": not yet re-enrolled at their rebuilt site; to stop waiting for them, remove them by name")
	}
	if rest := nameset.Subtract(nameset.Subtract(names, plan.Removed), ListKept(plan.LeftOut)); len(rest) > 0 {
		lines = append(lines, phrase.ReadableNames(rest)+": below a sub-overlord; remove it there")
	}
	return lines
}

// deleteNodes deletes the network-boot nodes of removed machines, and notes a failure in done.
func (r Remover) deleteNodes(ctx context.Context, removed []string, done *Removal) {
	if len(removed) == 0 {
		return
	}
	resp, err := r.Conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: target.Fold(removed)})
	if err != nil { // Most overlords do not provision.
		return
	}

	var nodes []string
	for _, n := range resp.GetNodes() {
		if nameset.Contains(removed, n.GetName()) {
			nodes = append(nodes, n.GetName())
		}
	}
	if len(nodes) == 0 {
		return
	}

	folded := target.Fold(nodes)
	_, err = r.Conn.Nodes.DeleteNodes(ctx, &apipb.DeleteNodesRequest{Target: folded})
	if err != nil {
		reason := "the machine is locked out, but its network-boot node could not be deleted: " + call.DetailOf(err)
		done.Removed = nameset.Subtract(done.Removed, nameset.Sort(nodes))
		done.Failed = append(done.Failed, document.Kept{Machines: folded, Reason: reason})
	}
}

// ListKept returns the sorted names of the machines that were left out, or of those that have failed.
func ListKept(kept []document.Kept) (names []string) {
	for _, k := range kept {
		some, _ := target.Unfold(k.Machines) // The connection has validated them.
		names = append(names, some...)
	}
	return nameset.Sort(names)
}

// narrowSteps keeps what runs on the sorted machines.
func narrowSteps(all []document.StoppedSteps, machines []string) (kept []document.StoppedSteps) {
	for _, s := range all {
		names, _ := target.Unfold(s.Machines) // The connection has validated them.
		names = slices.DeleteFunc(names, func(name string) bool { return !nameset.Contains(machines, name) })
		if len(names) > 0 {
			s.Machines = target.Fold(names)
			kept = append(kept, s)
		}
	}
	return kept
}

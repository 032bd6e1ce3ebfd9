package provisioning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/provision"
	"dominion/internal/store/meta"
	"dominion/internal/text/shellword"
	"dominion/target"
)

// A restored store does not know which servers were installed after its backup, and an installer may erase their
// disks. No node boots during the hold. Afterwards, the nodes in doubt and all unknown addresses wait for a person.

// ApprovalRules is the name by which dominion recover lists and keeps the rules that approve new nodes.
const ApprovalRules = "provision.approve"

var (
	// metaHeldByRestore has the nodes that a restore has set to hold, and that nobody has released.
	metaHeldByRestore = meta.NewKey[[]string]("restore_nodes", meta.JSON, meta.Warn)
	// metaRulesSuspended exists while ApprovalRules are suspended. Its text is the actor who has ended the hold.
	metaRulesSuspended = meta.NewKey[string]("restore_approve", meta.Text, meta.Fail)
)

// restoreCache has the effects of a restore for dominion status.
type restoreCache struct {
	loading sync.Mutex // loading keeps an older reading from replacing a newer one.
	now     atomic.Pointer[restoreState]
}

type restoreState struct {
	heldNodes         []string
	areRulesSuspended bool
}

// HoldAfterRestore holds the nodes that may be installed, and suspends ApprovalRules. It does so even while
// provisioning is off, and may be repeated.
func (ns *Service) HoldAfterRestore(ctx context.Context, actor string) error {
	return provStore{ns}.update(ctx, func(t provTx) error {
		earlier, _, err := metaHeldByRestore.Get(ctx, t.tx)
		if err != nil {
			return err
		}
		names, err := provision.HoldMaybeInstalled(t, actor)
		if err != nil {
			return err
		}
		if err := metaHeldByRestore.Set(ctx, t.tx, append(earlier, names...)); err != nil {
			return err
		}
		return metaRulesSuspended.Set(ctx, t.tx, actor)
	})
}

// ResumeApprovalRules lets ApprovalRules apply again, to the addresses that are still unknown.
func (ns *Service) ResumeApprovalRules(ctx context.Context, actor string) error {
	return provStore{ns}.update(ctx, func(t provTx) error {
		if err := metaRulesSuspended.Delete(ctx, t.tx); err != nil {
			return err
		}
		return t.Audit(&auditpb.Record{Actor: actor, Action: "restore.resumed", Subject: ApprovalRules})
	})
}

// forgetReleased removes the nodes from metaHeldByRestore that are gone, or no longer on hold.
func (t provTx) forgetReleased() error {
	names, _, err := metaHeldByRestore.Get(t.ctx, t.tx)
	if err != nil || len(names) == 0 {
		return err
	}
	nodes, err := t.Nodes()
	if err != nil {
		return err
	}

	isOnHold := make(map[string]bool)
	for _, n := range nodes {
		isOnHold[n.Name] = n.Boot == provision.BootHold
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !isOnHold[name] })
	return metaHeldByRestore.Set(t.ctx, t.tx, names)
}

func (ns *Service) loadRestoreState(ctx context.Context) (err error) {
	ns.restore.loading.Lock()
	defer ns.restore.loading.Unlock()

	var state restoreState
	if state.heldNodes, _, err = metaHeldByRestore.Get(ctx, ns.Storage.DB); err != nil {
		return err
	}
	if _, state.areRulesSuspended, err = metaRulesSuspended.Get(ctx, ns.Storage.DB); err != nil {
		return err
	}
	ns.restore.now.Store(&state)
	return nil
}

// ListRestoreEffects returns what waits for a person since a restore. During the hold, it adds what HoldAfterRestore
// will do.
func (ns *Service) ListRestoreEffects(ctx context.Context) ([]*apipb.RestoreEffect, error) {
	state := *ns.restore.now.Load()
	if ns.Storage.Held() {
		names, err := provision.ListMaybeInstalled(ns.newView(ctx, ns.Storage.DB))
		if err != nil {
			return nil, err
		}
		state.heldNodes = slices.Concat(state.heldNodes, names)
		state.areRulesSuspended = true
	}
	return ns.describeRestore(state), nil
}

// describeRestore never shortens the names, because the commands must work as they are printed.
func (ns *Service) describeRestore(state restoreState) (effects []*apipb.RestoreEffect) {
	if len(state.heldNodes) > 0 {
		const advice = "to release the nodes that are already installed: dominion node set %s boot=local; " +
			"only for the others, whose disks may be erased: dominion node set %[1]s boot=provision"
		names := target.Fold(state.heldNodes)
		effects = append(effects, &apipb.RestoreEffect{
			Kind: "node", State: "held", Machines: names, Detail: fmt.Sprintf(advice, shellword.Quote(names)),
		})
	}

	hasRules := ns.prov != nil && ns.prov.service.HasApprovalRules()
	if state.areRulesSuspended && hasRules {
		effects = append(effects, &apipb.RestoreEffect{
			Kind: "approval", Name: ApprovalRules, State: "suspended",
			Detail: "set boot=local for each installed server that is unknown (with node add) or is waiting for " +
				"approval (with node set); then resume the rules with: dominion recover --confirm --keep " +
				ApprovalRules,
		})
	}
	return effects
}

func (ns *Service) listNotices() (notices []*apipb.Notice) {
	if ns.Storage.Held() { // Status then sends root to dominion recover.
		return nil
	}
	for _, e := range ns.describeRestore(*ns.restore.now.Load()) {
		what := cmp.Or(e.Name, e.Machines)
		text := fmt.Sprintf("%s %s, because nodes may have been installed since the backup; %s",
			what, e.State, e.Detail)
		notices = append(notices, &apipb.Notice{Subject: "restore", Level: apipb.NoticeWarning, Text: text})
	}
	return notices
}

// checkNotHeld lets no node boot while the store is on hold: the backup may say that it is approved, or due to be
// installed, when it no longer is. Package access judges the operators.
func (s provStore) checkNotHeld(ctx context.Context) error {
	if caller.From(ctx).Name != "" {
		return nil
	}
	return s.ns.Storage.CheckNotHeld()
}

package provisioning

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

// NeedsOperator implements provision.RoomTx.
func (t provTx) NeedsOperator(hwaddr string) (bool, error) {
	_, areRulesSuspended, err := metaRulesSuspended.Get(t.ctx, t.tx)
	if err != nil || areRulesSuspended {
		return areRulesSuspended, err
	}
	_, held, err := storage.MetaHeld.At(hwaddr).Get(t.ctx, t.tx)
	return held, err
}

// provStore adapts the store to provision.Store.
type provStore struct{ ns *Service }

// Update implements provision.Store.
func (s provStore) Update(ctx context.Context, fn func(provision.Tx) error) error {
	if err := s.checkNotHeld(ctx); err != nil {
		return err
	}
	return s.update(ctx, func(t provTx) error { return fn(t) })
}

// update runs a transaction, and reloads what fn may have changed.
func (s provStore) update(ctx context.Context, fn func(provTx) error) error {
	isOperator := caller.From(ctx).Name != "" // Only an operator releases what a restore has held.
	regrouped, lastEvent := false, int64(0)
	err := s.ns.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		regrouped, lastEvent = false, 0
		if err := storage.CheckCaller(ctx, tx); err != nil {
			return err
		}
		t := provTx{s.ns.newView(ctx, tx), tx, s.ns, &regrouped, &lastEvent}
		if err := fn(t); err != nil || !isOperator {
			return err
		}
		return t.forgetReleased()
	})
	if e, ok := errors.AsType[regroupDenied](err); ok {
		return s.ns.access.Deny(ctx, policy.GroupsSet.Name, e.group)
	}
	if err == nil && lastEvent > 0 {
		s.ns.events.Stored(lastEvent)
	}
	if err == nil && regrouped {
		err = s.ns.Storage.LoadGroups(context.WithoutCancel(ctx)) // the change is committed, so reload even if the caller has left
	}
	if err == nil && isOperator {
		err = s.ns.loadRestoreState(context.WithoutCancel(ctx))
	}
	return err
}

// View implements provision.Store.
func (s provStore) View(ctx context.Context, fn func(provision.View) error) error {
	if err := s.checkNotHeld(ctx); err != nil {
		return err
	}
	return fn(s.ns.newView(ctx, s.ns.Storage.DB))
}

// nodeReader is the store or a transaction.
type nodeReader interface {
	Node(ctx context.Context, name string) (provision.Node, error)
	NodeOf(ctx context.Context, hwaddr string) (provision.Node, error)
	NodeAt(ctx context.Context, address string) (provision.Node, error)
	Nodes(ctx context.Context) ([]provision.Node, error)
	Nonce(ctx context.Context, hash []byte) (provision.Nonce, error)
	NonceOf(ctx context.Context, node string) (provision.Nonce, error)
	Nonces(ctx context.Context) ([]provision.Nonce, error)
}

// provView is valid only during the function that receives it, so it may hold a context.
type provView struct {
	ctx context.Context //nolint:containedctx // see above
	r   nodeReader
	d   *directory.Directory
}

func (ns *Service) newView(ctx context.Context, r nodeReader) provView {
	return provView{ctx: ctx, r: r, d: ns.Directory.Last()}
}

// findKeyBelow returns a stand-in for the key of a site's machine or host, which the store lacks. It is empty for any
// other name.
func (v provView) findKeyBelow(name string) string {
	if v.d.IsBelow(name) || v.d.Hosts.Has(name) {
		return "below"
	}
	return ""
}

// completeNode takes the store's answer for a node, and lets the machines of sites count as enrolled.
func (v provView) completeNode(n provision.Node, err error) (provision.Node, bool, error) {
	n.Key = cmp.Or(n.Key, v.findKeyBelow(n.Name))
	return storage.Found(n, err)
}

// Node implements provision.NodeView.
func (v provView) Node(name string) (provision.Node, bool, error) {
	return v.completeNode(v.r.Node(v.ctx, name))
}

// NodeOf implements provision.NodeView.
func (v provView) NodeOf(hwaddr string) (provision.Node, bool, error) {
	return v.completeNode(v.r.NodeOf(v.ctx, hwaddr))
}

// NodeAt implements provision.NodeView.
func (v provView) NodeAt(addr netip.Addr) (provision.Node, bool, error) {
	return v.completeNode(v.r.NodeAt(v.ctx, addr.String()))
}

// Nodes implements provision.NodeView.
func (v provView) Nodes() ([]provision.Node, error) {
	nodes, err := v.r.Nodes(v.ctx)
	for i, n := range nodes {
		nodes[i].Key = cmp.Or(n.Key, v.findKeyBelow(n.Name))
	}
	return nodes, err
}

// Nonce implements provision.NonceView.
func (v provView) Nonce(hash [32]byte) (provision.Nonce, bool, error) {
	return storage.Found(v.r.Nonce(v.ctx, hash[:]))
}

// NonceOf implements provision.NonceView.
func (v provView) NonceOf(node string) (provision.Nonce, bool, error) {
	return storage.Found(v.r.NonceOf(v.ctx, node))
}

// Nonces implements provision.NonceView.
func (v provView) Nonces() ([]provision.Nonce, error) {
	return v.r.Nonces(v.ctx)
}

// provTx is one transaction.
type provTx struct {
	provView
	tx        *store.Tx
	ns        *Service
	regrouped *bool
	lastEvent *int64 // the id of the newest event that it added
}

// PutNode implements provision.NodeTx.
func (t provTx) PutNode(n provision.Node) error {
	return t.tx.SaveNode(t.ctx, n)
}

// DeleteNode implements provision.NodeTx.
func (t provTx) DeleteNode(name string) error {
	if err := t.DeleteNonce(name); err != nil {
		return err
	}
	if err := t.clearPowerMark(name, "the node was removed"); err != nil {
		return err
	}
	if err := storage.MetaBooted.At(name).Delete(t.ctx, t.tx); err != nil {
		return err
	}
	return t.tx.DeleteNode(t.ctx, name)
}

// EnrolledKey implements provision.NodeTx.
func (t provTx) EnrolledKey(name string) (string, error) {
	keys, err := t.tx.EnrolledKeys(t.ctx, []string{name})
	return cmp.Or(keys[name], t.findKeyBelow(name)), err
}

// Booted implements provision.NonceTx.
func (t provTx) Booted(node string) (provision.Booted, error) {
	booted, _, err := storage.MetaBooted.At(node).Get(t.ctx, t.tx)
	return booted, err
}

// UpdateBooted implements provision.NonceTx.
func (t provTx) UpdateBooted(node string, change func(*provision.Booted)) error {
	booted, err := t.Booted(node)
	if err != nil {
		return err
	}
	change(&booted)
	return storage.MetaBooted.At(node).Set(t.ctx, t.tx, booted)
}

// PutNonce implements provision.NonceTx.
func (t provTx) PutNonce(n provision.Nonce) error {
	return t.tx.PutNonce(t.ctx, n)
}

// DeleteNonce implements provision.NonceTx.
func (t provTx) DeleteNonce(node string) error { return storage.EndBoot(t.ctx, t.tx, node) }

// Held implements provision.RoomTx.
func (t provTx) Held(source netip.Addr) (all, ofSource int, err error) {
	if all, err = t.tx.HeldNodes(t.ctx, ""); err != nil || !source.IsValid() {
		return all, 0, err
	}
	ofSource, err = t.tx.HeldNodes(t.ctx, source.String())
	return all, ofSource, err
}

// Stale implements provision.RoomTx. While the clock is in doubt no node is removed.
func (t provTx) Stale(since time.Time) ([]string, error) {
	if _, sure := t.ns.TrustedTime(); !sure {
		return nil, nil
	}
	return t.tx.StaleNodes(t.ctx, since)
}

// Count implements provision.RoomTx.
func (t provTx) Count() (int, error) { return t.tx.CountNodes(t.ctx) }

// Names implements provision.RoomTx.
func (t provTx) Names() ([]string, error) { return t.tx.NodeNames(t.ctx) }

// Taken implements provision.RoomTx. It checks names that the store has no certificate for, too: the top
// overlord's own, and those of the overlords that a sub-overlord admitted.
func (t provTx) Taken(name string) (bool, error) {
	if _, is := t.ns.Fleet.State(name); is || name == t.ns.Config.Name {
		return true, nil
	}
	return t.tx.NameTaken(t.ctx, name)
}

// Audit implements provision.Tx.
func (t provTx) Audit(r *auditpb.Record) error {
	_, err := t.tx.Audit(r)
	return err
}

// stoppedEvent is the name of the event that is open while a node is stopped.
const stoppedEvent = "boot-failed"

// Alarm implements provision.Tx.
func (t provTx) Alarm(node string, open bool, text string) error {
	now := time.Now()
	e := store.Event{Source: eventstore.OwnSource, Machine: node, Name: stoppedEvent, Text: truncate.Line(text, event.MaxText), Time: now, Since: now, Received: now}
	if open {
		e.Level = int(event.Critical)
	}
	id, err := t.tx.AddNewEvent(t.ctx, e)
	*t.lastEvent = max(*t.lastEvent, id)
	return err
}

// CertLife returns the lifetime of a machine's certificate; zero means the default. A node that is
// provisioned at each boot gets a new key and certificate each time. The old one stays on the revocation
// list until it expires, so its life is short. CertLife goes by the node's next boot mode.
func (ns *Service) CertLife(tx enrol.Tx, machine string) (time.Duration, error) {
	t, ok := tx.(storage.EnrolTx)
	if !ok || !ns.Config.Provision.Enabled {
		return 0, nil
	}
	n, err := t.Tx.Node(t.Ctx, machine)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return 0, nil
	case err != nil:
		return 0, err
	case n.DecideBoot() == provision.BootProvision:
		return pki.ShortLife, nil
	}
	return 0, nil
}

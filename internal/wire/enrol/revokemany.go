package enrol

import (
	"context"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// Removal is the routine removal of one machine among several.
type Removal struct {
	Revocation
	Identity pki.Identity
	Err      error // Err has the code NotFound if there is nothing to revoke, and Denied after a hook's veto.

	hooks *vetting
}

func (m *Removal) needsList() bool { return m.Err == nil && !m.Removed && len(m.Certs) > 0 }

// PlanRemovals returns what RemoveMachines would do. It changes nothing and asks no hook. Codes: Invalid, Busy.
func (r *Registrar) PlanRemovals(ctx context.Context, names []string, reason string) ([]Removal, error) {
	reason, err := checkReason("", reason)
	if err != nil {
		return nil, err
	}

	all := make([]Removal, len(names))
	for i, name := range names {
		all[i].Identity = pki.Identity{Role: pki.Minion, Name: name}
	}
	return all, r.cfg.Store.Update(ctx, func(tx Tx) error { return r.planRemovals(&tokenCache{Tx: tx}, all, reason) })
}

// planRemovals fills in the removals that have not failed, and checks that the list has room for all of them.
func (r *Registrar) planRemovals(tx Tx, all []Removal, reason string) error {
	for i := range all {
		m := &all[i]
		if m.Err != nil {
			continue
		}
		m.Revocation, m.Err = r.planRevoke(tx, m.Identity, "")
		if m.Err != nil && call.CodeOf(m.Err) != call.NotFound {
			return m.Err
		}
	}
	return r.checkRoom(tx, all, reason)
}

// RemoveMachines is Revoke for the result of PlanRemovals, which it updates. It takes one transaction and one list.
// After an error nothing has changed. It does not call OnRemoved: the caller drops all the machines together.
func (r *Registrar) RemoveMachines(ctx context.Context, actor string, all []Removal, reason string) error {
	reason, err := checkReason(actor, reason)
	if err != nil {
		return err
	}
	for i := range all {
		if m := &all[i]; m.Err == nil {
			m.hooks, m.Err = r.vetRevoke(ctx, actor, m.Identity, "")
		}
	}

	var rev *revoking
	err = r.cfg.Store.Update(ctx, func(tx Tx) (err error) {
		rev, err = r.removeTogether(&tokenCache{Tx: tx}, actor, all, reason)
		return err
	})
	if err != nil {
		return fmt.Errorf("remove machines: %w", err)
	}
	r.announce(rev)

	ctx = context.WithoutCancel(ctx) // The removals stand, so the rest must follow.
	for i := range all {
		if m := &all[i]; m.needsList() && len(m.SameKey) > 0 {
			m.Revocation, m.Err = r.revokeHere(ctx, actor, m.Identity, "", reason)
		} else if m.needsList() {
			m.Number, m.Unlisted = rev.list.Number(), rev.list == nil
		}
	}
	r.listRemovals(ctx, actor, all, reason)
	return nil
}

// FollowRemovals runs the post hooks of the machines that RemoveMachines has removed.
func FollowRemovals(ctx context.Context, all []Removal) {
	for _, m := range all {
		if m.Err == nil {
			m.hooks.follow(ctx)
		}
	}
}

// removeTogether is the transaction of RemoveMachines. It skips the machines that share their key with another name,
// since each of those may need a list of its own. The result is nil if no list is needed.
func (r *Registrar) removeTogether(tx Tx, actor string, all []Removal, reason string) (*revoking, error) {
	if err := r.planRemovals(tx, all, reason); err != nil {
		return nil, err
	}

	var listed []revokedName
	for _, m := range all {
		if m.Err != nil || m.needsList() && len(m.SameKey) > 0 {
			continue
		}
		err := r.withdraw(tx, actor, m.Identity, m.Withdrawn)
		if err == nil && m.Removed {
			err = r.remove(tx, actor, m.Identity, m.Revocation, reason)
		}
		if err != nil {
			return nil, err
		}
		if m.needsList() {
			listed = append(listed, revokedName{m.Identity, m.Certs})
		}
	}

	if len(listed) == 0 {
		return nil, nil
	}
	return r.revokeNames(tx, actor, listed, reason)
}

// listRemovals asks the host of the root's key once for all the removals that no list names yet.
func (r *Registrar) listRemovals(ctx context.Context, actor string, all []Removal, reason string) {
	var sum Revocation
	for _, m := range all {
		if m.Err == nil && m.Unlisted {
			sum.Certs = append(sum.Certs, m.Certs...)
		}
	}
	if len(sum.Certs) == 0 {
		return
	}

	r.listNow(ctx, actor, &sum, reason)
	for i := range all {
		if m := &all[i]; m.Err == nil && m.Unlisted {
			m.Number, m.Unlisted = sum.Number, sum.Unlisted
		}
	}
}

// tokenCache reads the tokens once for all the plans of a transaction. It does not notice later changes.
type tokenCache struct {
	Tx
	tokens []Token
	isRead bool
}

// Tokens implements TokenTx.
func (c *tokenCache) Tokens() (_ []Token, err error) {
	if !c.isRead {
		c.tokens, err = c.Tx.Tokens()
		c.isRead = err == nil
	}
	return slices.Clip(c.tokens), err
}

package enrol

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// keyKept is the stored reason of a certificate whose machine may have moved. This overlord refuses the key, but the
// list gets only the serial number. The audit log has the operator's reason.
const keyKept = errtext.KeyKept

// Removals is one revocation of any number of identities. It takes one transaction and one list.
type Removals struct {
	// All has distinct identities. The plan appends the overlords in the branch of each sub-overlord.
	All    []Removal
	Reason string
	// IsRoutine keeps machines from using the part of the list that is reserved for emergencies.
	IsRoutine bool
}

// Removal is the part of one identity. The caller sets the first fields, and the plan the others.
type Removal struct {
	Identity pki.Identity
	Serial   string // Serial, in hex, chooses the certificates of one key. Empty means all.
	// MovedKey is the fingerprint of a key that another overlord has certified too. The key stays valid.
	MovedKey string
	// MayHaveMoved reports whether that is unknown. Every key then stays valid, except at this overlord.
	MayHaveMoved bool
	// KeyBelow is the fingerprint of a machine that a sub-overlord has certified. The plan clears it if the name has a
	// certificate here.
	KeyBelow string

	Revocation
	Site string // Site is the sub-overlord whose revocation includes this overlord, or "".
	Err  error  // Err has the code NotFound if there is nothing to revoke, and Denied after a hook's veto.

	hooks *vetting
}

func (m *Removal) needsList() bool {
	return m.Err == nil && !m.Removed && (len(m.Certs) > 0 || m.Barred || m.KeyBelow != "")
}

// chooseReason returns what is stored with a certificate. Every release lists a replaced one without its key.
func (m *Removal) chooseReason(c Cert, reason string) string {
	switch {
	case c.Fingerprint == m.MovedKey, !m.Removed && m.sharesKey(c):
		return pki.Replaced
	case m.MayHaveMoved:
		return keyKept
	}
	return reason
}

// Revoke is ApplyRemovals and RunPostHooks for one identity. Codes: Invalid, NotFound, Denied by a hook, Unavailable.
func (r *Registrar) Revoke(ctx context.Context, actor string, id pki.Identity, serial, reason string) (Revocation, error) {
	b := &Removals{All: []Removal{{Identity: id, Serial: serial}}, Reason: reason}
	if err := r.ApplyRemovals(ctx, actor, b); err != nil {
		return Revocation{}, err
	}
	b.RunPostHooks(ctx)
	return b.All[0].Revocation, b.All[0].Err
}

// PlanRemovals fills in what ApplyRemovals would do. It changes nothing and asks no hook. Codes: Invalid, Busy,
// Unavailable.
func (r *Registrar) PlanRemovals(ctx context.Context, b *Removals) error {
	reason, err := checkReason("", b.Reason)
	if err != nil {
		return err
	}
	return r.cfg.Store.Update(ctx, func(tx Tx) error { return r.planRemovals(&tokenCache{Tx: tx}, b, reason) })
}

// planRemovals fills in the removals that have not failed.
func (r *Registrar) planRemovals(tx Tx, b *Removals, reason string) error {
	if err := b.addBranches(tx); err != nil {
		return err
	}
	for i := range b.All {
		m := &b.All[i]
		if err := m.Identity.Check(); err != nil {
			return call.Errorf(call.Invalid, "%v", err)
		}
		if m.Err != nil {
			continue
		}
		m.Revocation, m.Err = r.planRevoke(tx, m.Identity, m.Serial)
		if len(m.Certs) > 0 {
			m.KeyBelow = ""
		} else if m.KeyBelow != "" && (m.Err == nil || call.CodeOf(m.Err) == call.NotFound) {
			m.Err = r.checkMachineKey(tx, m.KeyBelow)
		}
		if m.Err != nil && call.CodeOf(m.Err) != call.NotFound {
			return m.Err
		}
	}

	if !b.IsRoutine {
		return nil
	}
	return r.checkRoom(tx, b.All, reason)
}

// addBranches appends the overlords that were admitted through a sub-overlord which loses all its certificates.
func (b *Removals) addBranches(tx Tx) error {
	for _, site := range slices.Clone(b.All) {
		isVetoed := call.CodeOf(site.Err) == call.Denied
		if site.Identity.Role != pki.Overlord || site.Serial != "" || site.Site != "" || isVetoed {
			continue
		}
		branch, err := listBranch(tx, site.Identity.Name)
		if err != nil {
			return err
		}
		for _, id := range branch {
			if !slices.ContainsFunc(b.All, func(m Removal) bool { return m.Identity == id }) {
				b.All = append(b.All, Removal{Identity: id, Site: site.Identity.Name})
			}
		}
	}
	return nil
}

// listBranch returns the overlords whose present key was admitted through a sub-overlord. No report from below counts.
func listBranch(tx Tx, site string) (branch []pki.Identity, _ error) {
	names, err := tx.Overlords()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		id := pki.Identity{Role: pki.Overlord, Name: name}
		certs, err := tx.Certs(id)
		if err != nil {
			return nil, err
		}
		certs = membershipCerts(certs)
		if len(certs) == 0 {
			continue
		}

		bound, _, err := tx.Bound(lastOf(certs).Fingerprint)
		if err != nil {
			return nil, err
		}
		if slices.Contains(bound.Via, site) {
			branch = append(branch, id)
		}
	}
	return branch, nil
}

// ApplyRemovals revokes certificates, each together with its key, and closes the ways back in (see Withdrawn). A
// machine or overlord whose certificates have all expired is removed from the fleet. It plans anew, and updates b. After
// an error nothing has changed.
func (r *Registrar) ApplyRemovals(ctx context.Context, actor string, b *Removals) error {
	reason, err := checkReason(actor, b.Reason)
	if err != nil {
		return err
	}
	r.vetRemovals(ctx, actor, b)

	var rev *revoking
	err = r.cfg.Store.Update(ctx, func(tx Tx) (err error) {
		rev, err = r.writeRemovals(&tokenCache{Tx: tx}, actor, b, reason)
		return err
	})
	if err != nil {
		return fmt.Errorf("revoke certificates: %w", err)
	}
	r.announce(rev)

	var ended []pki.Identity
	for _, m := range b.All {
		if m.Err == nil && m.Removed {
			r.cfg.Log.Info("removed from the fleet", "identity", m.Identity.String())
		}
		if m.Err == nil && len(m.Certs) > 0 {
			ended = append(ended, m.Identity)
		}
	}
	if len(ended) > 0 && r.cfg.OnRemoved != nil {
		r.cfg.OnRemoved(ended)
	}
	if rev != nil {
		r.numberRemovals(context.WithoutCancel(ctx), actor, b, rev) // The removals stand, so the list must follow.
	}
	return nil
}

// vetRemovals asks the pre hooks. A veto against a sub-overlord also keeps its branch.
func (r *Registrar) vetRemovals(ctx context.Context, actor string, b *Removals) {
	vetoes := make(map[string]error)
	for i := range b.All {
		m := &b.All[i]
		if m.Site != "" && vetoes[m.Site] != nil {
			m.Err = vetoes[m.Site]
		}
		if m.Err == nil {
			m.hooks, m.Err = r.vetRevoke(ctx, actor, m.Identity, m.Serial)
			vetoes[m.Identity.Name] = m.Err
		}
	}
}

// RunPostHooks runs the post hooks of the identities that ApplyRemovals has revoked.
func (b *Removals) RunPostHooks(ctx context.Context) {
	for _, m := range b.All {
		if m.Err == nil {
			m.hooks.follow(ctx)
		}
	}
}

// writeRemovals is the transaction of ApplyRemovals. The result is nil if no list is needed.
func (r *Registrar) writeRemovals(tx Tx, actor string, b *Removals, reason string) (rev *revoking, err error) {
	if err := r.planRemovals(tx, b, reason); err != nil {
		return nil, err
	}

	var listed []revokedName
	var bars []pki.Revoked
	for i := range b.All {
		m := &b.All[i]
		if m.Err != nil {
			continue
		}
		if err := r.writeUnlistedPart(tx, actor, m, reason); err != nil {
			return nil, err
		}
		if m.needsList() {
			listed = append(listed, m.splitByReason(reason)...)
		}
		bars = append(bars, r.listKeyBelow(m, reason)...)
		if m.Barred {
			bar, err := r.barAccount(tx, m.Identity, reason)
			if err != nil {
				return nil, err
			}
			bars = append(bars, bar)
		}
	}
	if len(listed) == 0 {
		return nil, nil
	}

	if rev, err = r.revokeNames(tx, actor, listed, bars...); err != nil {
		return nil, err
	}
	return rev, r.recordKeptKeys(tx, actor, b, reason)
}

// writeUnlistedPart makes the changes of a removal that need no list.
func (r *Registrar) writeUnlistedPart(tx Tx, actor string, m *Removal, reason string) error {
	if err := r.withdraw(tx, actor, m.Identity, m.Withdrawn); err != nil {
		return err
	}
	switch {
	case m.Removed:
		return r.removeExpired(tx, actor, m, reason)
	case m.MovedKey != "" || len(m.SameKey) > 0:
		return r.replaceExpired(tx, m)
	}
	return nil
}

// splitByReason returns the certificates of a removal. A barred name without any still gets its record.
func (m *Removal) splitByReason(reason string) (parts []revokedName) {
	if len(m.Certs) == 0 {
		return []revokedName{{id: m.Identity, reason: reason}}
	}
	for _, why := range []string{pki.Replaced, keyKept, reason} {
		certs, _ := split(m.Certs, func(c Cert) bool { return m.chooseReason(c, reason) == why })
		if len(certs) > 0 {
			parts = append(parts, revokedName{id: m.Identity, certs: certs, reason: why})
		}
	}
	return parts
}

// recordKeptKeys records the operator's reason for each removal whose key stays valid.
func (r *Registrar) recordKeptKeys(tx Tx, actor string, b *Removals, reason string) error {
	for _, m := range b.All {
		var where string
		switch {
		case !m.needsList():
			continue
		case len(m.SameKey) > 0:
			where = "for " + strings.Join(m.SameKeyNames(), ", ")
		case m.MovedKey != "" || m.MayHaveMoved:
			where = "at other overlords"
		default:
			continue
		}
		detail := truncate.Bytes(reason+"; the key stays valid "+where, 2*pki.MaxReason)
		if err := r.record(tx, actor, "cert.revoke", m.Identity, nil, detail); err != nil {
			return err
		}
	}
	return nil
}

// numberRemovals notes the list that names the certificates. Without the root's key it first asks for one.
func (r *Registrar) numberRemovals(ctx context.Context, actor string, b *Removals, rev *revoking) {
	number := rev.list.Number()
	isListed := rev.list != nil
	if !isListed {
		number, isListed = r.listNow(ctx, actor, rev.names)
	}
	for i := range b.All {
		if m := &b.All[i]; m.needsList() {
			m.Number = number
			m.Unlisted = !isListed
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

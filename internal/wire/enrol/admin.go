package enrol

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
)

// Signed is the outcome of Sign.
type Signed struct {
	Certs []Cert    // granted; their machines fetch them when they ask again
	Held  []Pending // matched by the pattern but skipped: see Sign
}

// PendingAll returns the waiting and rejected requests that have not expired, sorted by name.
func (r *Registrar) PendingAll(ctx context.Context) (out []Pending, err error) {
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		out, err = r.pending(tx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list requests: %w", err)
	}
	return out, nil
}

func (r *Registrar) pending(tx Tx) ([]Pending, error) {
	all, err := tx.PendingAll()
	if err != nil {
		return nil, err
	}
	_, live := split(all, r.lapsed)
	slices.SortFunc(live, func(a, b Pending) int {
		return strings.Compare(a.Identity.Name+"\x00"+a.Fingerprint, b.Identity.Name+"\x00"+b.Fingerprint)
	})
	return live, nil
}

// Sign grants waiting requests in one transaction. name is a minion's name, a pattern of minions' names,
// or "operator/NAME". fingerprint is empty, or names one key.
//
// A pattern skips the requests that need a closer look: rejected ones, names that several keys ask for,
// and names in use by another key. A plain name is signed, or refused with the reason. With replace, its
// certificates under other keys are revoked. An operator or overlord is signed only by role, name and
// fingerprint together, so that it is never signed along with machines. An overlord fetches its issuing CA
// when it asks again.
//
// Codes: Invalid, NotFound, Conflict, Unavailable.
func (r *Registrar) Sign(ctx context.Context, actor, name, fingerprint string, replace bool) (Signed, error) {
	s := signing{actor: actor, name: name, fingerprint: fingerprint, replace: replace}
	s.role, s.bare = CutRole(name)
	s.exact = isName(s.bare)
	if !s.exact && (replace || s.role != pki.Minion) {
		return Signed{}, call.Errorf(call.Invalid, "to sign an operator or overlord, or to replace a certificate, "+
			"specify a single name, not the pattern %.80q", name)
	}
	if s.role != pki.Minion && fingerprint == "" {
		return Signed{}, call.Errorf(call.Invalid, "to sign %.80q, specify the fingerprint too; dominion cert "+
			"pending shows it", name)
	}
	v, err := r.vetSign(ctx, s)
	if err != nil {
		return Signed{}, fmt.Errorf("sign %q: %w", name, err)
	}
	var out Signed
	var rev *revoking
	err = r.update(ctx, func(tx Tx) error {
		out, rev, err = r.signAll(tx, s, v)
		return err
	})
	if err != nil {
		return Signed{}, fmt.Errorf("sign %q: %w", name, err)
	}
	if _, veto := v.first(); s.exact && veto != "" {
		return Signed{}, fmt.Errorf("sign %q: %w", name, errVeto(veto))
	}
	r.announce(rev)
	for _, c := range out.Certs {
		if replace {
			r.notifyReplaced(c.Identity)
		}
		if c.Identity.Role != pki.Overlord { // an overlord's parent is known only when it asks again
			r.notifyGranted(c.Identity)
		}
	}
	v.follow(ctx)
	return out, nil
}

// signing holds the arguments of Sign.
type signing struct {
	actor, name, fingerprint string
	replace                  bool

	role  pki.Role // of name
	bare  string   // name without the role
	exact bool     // bare is a name, not a pattern
}

// vetSign asks the hooks about the requests to be signed. Without hooks it returns nil.
func (r *Registrar) vetSign(ctx context.Context, s signing) (*vetting, error) {
	if !r.hooked(s.role, hookSign) {
		return nil, nil
	}
	var about []hookSubject
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		ready, _, err := r.signable(tx, s)
		for _, a := range ready {
			about = append(about, hookSubject{id: a.Identity, fingerprint: a.fingerprint, source: a.source, action: "sign", by: s.actor})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return r.vet(ctx, hookSign, about)
}

// signAll signs the signable requests that no hook has vetoed.
func (r *Registrar) signAll(tx Tx, s signing, v *vetting) (out Signed, rev *revoking, err error) {
	ready, held, err := r.signable(tx, s)
	if err != nil {
		return Signed{}, nil, err
	}
	out.Held = held
	for _, a := range ready {
		veto, asked := v.said(a.Identity, a.fingerprint)
		if !asked {
			continue // it arrived after the hooks ran, and keeps waiting
		}
		if veto != "" {
			p, _, err := tx.Pending(a.Identity, a.fingerprint)
			if err != nil {
				return Signed{}, nil, err
			}
			p.Conflict = errtext.Vetoed + veto
			out.Held = append(out.Held, p)
			if err := errors.Join(tx.PutPending(p), r.recordVeto(tx, hookSubject{id: a.Identity, action: "sign", by: s.actor}, veto)); err != nil {
				return Signed{}, nil, err
			}
			continue
		}
		var c Cert
		if c, rev, err = r.signOne(tx, a, s.actor, s.replace); err != nil {
			return Signed{}, nil, err
		}
		out.Certs = append(out.Certs, c)
	}
	return out, rev, nil
}

// signable returns the requests that can be signed, and those that a pattern skips.
func (r *Registrar) signable(tx Tx, s signing) (ready []*asking, held []Pending, err error) {
	chosen, held, err := r.choose(tx, s.role, s.bare, s.fingerprint)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range chosen {
		a, err := r.askingOfPending(tx, p)
		if err != nil {
			return nil, nil, err
		}
		if a.banned != nil {
			a.taken = whyRevoked(a.Identity, *a.banned)
		} else if a.mayShareKey() && s.replace && s.fingerprint != "" {
			a.taken = ""
		}
		token, err := findEphemeralToken(tx, a.Identity, a.fingerprint, "")
		if err != nil {
			return nil, nil, err
		}
		r.checkNameInTree(a, token)

		c := r.conflict(a)
		switch {
		case c == "" || a.taken == "" && (s.replace || p.Identity.Role == pki.Operator):
			ready = append(ready, a)
		case a.taken != "" && s.exact:
			return nil, nil, call.Errorf(call.Conflict, "%s", c)
		case s.exact:
			return nil, nil, call.Errorf(call.Conflict, "%s; --replace revokes the old certificate", c)
		default:
			held = append(held, p)
		}
	}
	return ready, held, nil
}

// askingOfPending rebuilds the asking of a held request.
func (r *Registrar) askingOfPending(tx Tx, p Pending) (*asking, error) {
	csr, err := pki.ParseRequest(p.CSR)
	if err != nil {
		return nil, fmt.Errorf("read the stored request of %s: %w", p.Identity, err)
	}
	a := &asking{Request: csr, fingerprint: p.Fingerprint, source: p.Source}
	return a, r.loadNameState(tx, a)
}

func (r *Registrar) signOne(tx Tx, a *asking, actor string, replace bool) (c Cert, rev *revoking, err error) {
	if err := r.checkAdmission(); err != nil {
		return Cert{}, nil, err
	}
	if replace {
		if rev, err = r.replace(tx, a, actor); err != nil {
			return Cert{}, nil, err
		}
	}
	if c, err = r.grant(tx, pki.Template{Identity: a.Identity, PublicKey: a.PublicKey}, actor, actor, "enrolled"); err != nil {
		return Cert{}, nil, err
	}
	return c, rev, tx.DeletePending(a.Identity, a.fingerprint)
}

// isName reports whether s is a name rather than a pattern.
func isName(s string) bool {
	_, err := call.ParseName(s)
	return err == nil
}

// CutRole splits a name that Sign and Reject take, such as "operator/alice" or "overlord/dc1". The default
// role is minion.
func CutRole(s string) (role pki.Role, name string) {
	if s = strings.TrimSpace(s); isName(strings.TrimSuffix(s[strings.IndexByte(s, '/')+1:], ".")) {
		s = strings.TrimSuffix(s, ".")
	}
	if role, name, ok := strings.Cut(s, "/"); ok && pki.Role(role).Valid() {
		return pki.Role(role), name
	}
	return pki.Minion, s
}

// choose returns the matching requests to sign, and those that a pattern skips.
func (r *Registrar) choose(tx Tx, role pki.Role, name, fingerprint string) (chosen, held []Pending, err error) {
	all, err := r.pending(tx)
	if err != nil {
		return nil, nil, err
	}
	match := func(n string) bool { return strings.EqualFold(n, name) }
	exact := isName(name)
	if !exact {
		if match, err = r.compile(name, nil); err != nil {
			return nil, nil, err
		}
	}
	matching, _ := split(all, func(p Pending) bool {
		return match(p.Identity.Name) && (fingerprint == "" || p.Fingerprint == fingerprint)
	})
	wanted, others := split(matching, func(p Pending) bool { return p.Identity.Role == role })
	if len(wanted) == 0 {
		if len(others) > 0 && exact {
			p := others[0]
			return nil, nil, call.Errorf(call.Invalid, "%s requested an %s certificate; to allow that, run: "+
				"dominion cert sign %s --fingerprint %s",
				p.Identity.Name, p.Identity.Role, p.Identity, p.Fingerprint)
		}
		if role != pki.Minion {
			name = string(role) + "/" + name
		}
		return nil, nil, noRequest(name, fingerprint)
	}
	keys := make(map[string]int)
	for _, p := range wanted {
		keys[p.Identity.Name]++
	}
	for _, p := range wanted {
		switch n := keys[p.Identity.Name]; {
		case n > 1 && exact:
			return nil, nil, call.Errorf(call.Invalid, "%d requests with different keys are pending for the name "+
				"%s; choose one by its fingerprint", n, p.Identity.Name)
		case !exact && (n > 1 || p.Rejected):
			held = append(held, p)
		default:
			chosen = append(chosen, p)
		}
	}
	return chosen, held, nil
}

// noRequest returns the error for a name that matches no waiting request.
func noRequest(name, fingerprint string) error {
	key := ""
	if fingerprint != "" {
		key = fmt.Sprintf(" with the key %.80q", fingerprint)
	}
	return call.Errorf(call.NotFound, "no request for %.80q%s is waiting; list the requests with: dominion cert pending", name, key)
}

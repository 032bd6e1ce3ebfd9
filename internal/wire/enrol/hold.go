package enrol

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
)

// hold keeps a request for an operator. A conflict is recorded when it is new.
func (r *Registrar) hold(tx Tx, a *asking, p Pending, known bool, conflict string) (d Decision, revoked *revoking, refusal, err error) {
	if known && r.lapsed(p) {
		known = false
	}
	if !known {
		p = Pending{Identity: a.Identity, Fingerprint: a.fingerprint, CSR: a.Raw, Source: a.source, First: r.cfg.Now()}
		if !a.hooks.against(hookRequest) { // a vetoed request must not evict another
			refusal, err = r.makeRoom(tx, a)
		}
		if refusal == nil && err == nil {
			refusal, err = r.mayAsk(tx, a)
		}
		if refusal != nil || err != nil {
			return Decision{}, nil, refusal, err
		}
	}
	if conflict == "" && strings.HasPrefix(p.Conflict, errtext.Vetoed) {
		conflict = p.Conflict // an operator still has to see it
	}
	if p.Conflict != conflict {
		p.Conflict, p.Last = conflict, time.Time{} // forces a write
		if conflict != "" {
			if err := r.recordConflict(tx, a, conflict); err != nil {
				return Decision{}, nil, nil, err
			}
		}
	}
	d, err = r.waiting(tx, a, p, known)
	return d, nil, nil, err
}

func (r *Registrar) recordConflict(tx Tx, a *asking, conflict string) error {
	action := "conflict"
	if strings.HasPrefix(conflict, errtext.Vetoed) { // a hook's message may differ each time
		action = "vetoed"
		if r.refused.has(refusalKey(a, action), r.cfg.Now()) {
			return nil
		}
	}
	r.cfg.Log.Warn("request held", "identity", a.Identity.String(), "fingerprint", a.fingerprint, "source", from(a.source), "why", conflict)
	more, ok := r.denials.Take()
	if !ok {
		return nil
	}
	if action == "vetoed" {
		a.refused = refusalKey(a, action)
	}
	return r.record(tx, a.Identity.String(), action, a.Identity, nil,
		fmt.Sprintf("enrolment from %s%s with key %s is held: %s%s", from(a.source), a.over.told(), a.fingerprint, conflict, others(more)))
}

// waiting answers a held or rejected request. It updates Pending.Last at most once a minute.
func (r *Registrar) waiting(tx Tx, a *asking, p Pending, known bool) (Decision, error) {
	if now := r.cfg.Now(); !known || now.Sub(p.Last).Abs() >= lastEvery {
		p.Last, p.Source = now, a.source
		if err := tx.PutPending(p); err != nil {
			return Decision{}, err
		}
	}
	if p.Rejected {
		return Decision{State: StateRejected, Detail: "an operator rejected this request"}, nil
	}
	sign := "dominion cert sign " + a.Identity.Name
	if a.Identity.Role != pki.Minion {
		sign = "dominion cert sign " + a.Identity.String() + " --fingerprint " + a.fingerprint
	}
	detail := "waiting for an operator: " + sign
	switch {
	case strings.HasPrefix(p.Conflict, errtext.Vetoed):
		detail = "a hook on the overlord refused this request; to see why, run there: dominion cert pending"
	case a.twin != nil:
		detail = a.taken
	case p.Conflict == takenBelow:
		detail = "waiting for an operator: " + takenBelow
	case a.awaitsName:
		detail = "another machine of the pool has this name; waiting until that one has been offline for a minute"
	case p.Conflict != "" && a.Identity.Role != pki.Operator && a.taken == "" && len(membershipCerts(a.certs)) == 0:
		detail = "the name was removed or revoked; " + detail + " --replace"
	case p.Conflict != "" && a.Identity.Role != pki.Operator:
		detail = "waiting for an operator: the name is in use by another key; to replace that key: " +
			sign + " --replace"
	}
	return Decision{State: StateWaiting, Detail: detail, Retry: r.cfg.Retry}, nil
}

// makeRoom drops expired requests and, at a limit, evicts another: a rejected one if possible. A flood
// from one source displaces only its own requests.
func (r *Registrar) makeRoom(tx Tx, a *asking) (refusal, err error) {
	all, err := tx.PendingAll()
	if err != nil {
		return nil, err
	}
	expired, rest := split(all, r.lapsed)
	drop := expired
	source := bucket(a.source)
	mine, _ := split(rest, func(p Pending) bool { return bucket(p.Source) == source })
	rejected := func(p Pending) bool { return p.Rejected }
	switch {
	case len(mine) >= MaxSource && !a.belongs(): // a whole site may have been without power
		gone, _ := split(mine, rejected)
		if len(gone) == 0 {
			return call.Errorf(call.Busy, "%d requests from %s are already pending; sign or reject some: dominion "+
				"cert pending", len(mine), bucketName(source)), dropAll(tx, drop)
		}
		drop = append(drop, oldest(gone))
	case len(rest) >= MaxPending:
		gone, _ := split(rest, rejected)
		if len(gone) == 0 {
			gone = largest(rest)
		}
		if len(gone) <= len(mine) && !gone[0].Rejected {
			return call.Errorf(call.Busy, "%d requests are already pending; sign or reject some: dominion cert "+
				"pending", len(rest)), dropAll(tx, drop)
		}
		drop = append(drop, oldest(gone))
	}
	return nil, dropAll(tx, drop)
}

func dropAll(tx Tx, drop []Pending) error {
	for _, p := range drop {
		if err := tx.DeletePending(p.Identity, p.Fingerprint); err != nil {
			return err
		}
	}
	return nil
}

func split[T any](all []T, is func(T) bool) (yes, no []T) {
	for _, p := range all {
		if is(p) {
			yes = append(yes, p)
		} else {
			no = append(no, p)
		}
	}
	return yes, no
}

func oldest(all []Pending) Pending {
	return slices.MinFunc(all, func(a, b Pending) int {
		return cmp.Or(a.Last.Compare(b.Last), cmp.Compare(a.Identity.Name, b.Identity.Name))
	})
}

// largest returns the requests of the source that has the most.
func largest(all []Pending) []Pending {
	by := make(map[netip.Prefix][]Pending)
	var most []Pending
	for _, p := range all {
		b := bucket(p.Source)
		by[b] = append(by[b], p)
		if len(by[b]) > len(most) {
			most = by[b]
		}
	}
	return most
}

// bucket returns the prefix that counts as one source. An IPv6 host usually controls a whole /64.
func bucket(a netip.Addr) netip.Prefix {
	bits := 64
	if a = a.Unmap(); a.Is4() {
		bits = 32
	}
	p, err := a.WithZone("").Prefix(bits)
	if err != nil {
		return netip.Prefix{} // not known
	}
	return p
}

func bucketName(p netip.Prefix) string {
	if !p.IsValid() {
		return "unknown addresses"
	}
	return p.String()
}

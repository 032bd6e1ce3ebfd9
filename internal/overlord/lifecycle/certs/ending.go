package certs

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// Certificates are reported once their renewal is overdue; the log key statement endsSoon before expiry.
const (
	endsSoon   = 60 * 24 * time.Hour
	endsNow    = 14 * 24 * time.Hour     // the overlord's own are critical within this time and the last tenth of their life
	endedKept  = 30 * 24 * time.Hour     // how long an expired certificate is still reported
	endsLife   = 10 * 24 * time.Hour     // shorter-lived ones belong to nodes, which get one at each boot
	endsAgain  = 24 * time.Hour          // minimum time between two events that differ only in their text
	endsNames  = 64 << 10                // bytes of folded names in a status
	eventOfEnd = "dominion.certificate-" // plus the kind, the name of an event
)

// endKind holds the user-facing texts for one kind of certificate.
type endKind struct {
	subject string // singular
	without string
}

// endKinds returns the kinds by the name that the API and the events use.
func endKinds() map[string]endKind {
	return map[string]endKind{
		"root":           {"the root certificate", "without it no certificate of this fleet is trusted"},
		"issuing-ca":     {"the issuing CA", "without it this overlord's machines are refused"},
		"overlord":       {"the overlord's certificate", "without it machines and operators refuse this overlord"},
		"local-operator": {"root's operator certificate", "without it root cannot send orders from this host"},
		"log-key":        {"the certificate of the audit log key", "without it machines refuse this overlord's orders"},
		"sub-overlords": {"sub-overlord", "without a certificate, a sub-overlord and the machines below it are " +
			"unreachable"},
		"machines": {"machine", "without a certificate, a machine gets no orders"},
		"operators": {"operator", "without a certificate, an operator must log in with a new token; running " +
			"any command before it expires renews it"},
	}
}

// ending describes one certificate, or several of one kind, with the earliest expiry.
type ending struct {
	kind  string
	names []string // sorted; empty for the overlord's own certificates
	away  int      // how many of names have no session
	from  time.Time
	until time.Time
	late  bool // its renewal is overdue, or it has expired
}

// ends holds the expiries that the last ReadEnds found.
type ends struct {
	next *ending  // the next to expire; nil: none
	late []ending // those that need attention, earliest first

	shownNext *apipb.CertificateEnd // the same for the API
	shownLate []*apipb.CertificateEnd
}

// CheckExpiries puts the newest root in force, and raises events for overdue certificates.
func (cm *Manager) CheckExpiries(ctx context.Context, now time.Time) {
	if err := cm.followRoot(); err != nil {
		cm.Log.Error("cannot switch to the newest root certificate", "error", err)
	}
	if !cm.ReadEnds(ctx, now) {
		return
	}
	if err := cm.raiseEndEvents(ctx, cm.ends.Load().late, now); err != nil && ctx.Err() == nil {
		cm.Log.Warn("cannot raise events about expiring certificates", "error", err)
	}
}

// ReadEnds caches the expiries and reports whether it could read them. Startup calls it without raising
// events, because machines that could not renew while the overlord was down are about to.
func (cm *Manager) ReadEnds(ctx context.Context, now time.Time) bool {
	e, err := cm.findEnds(ctx, now)
	if err != nil {
		if ctx.Err() == nil {
			cm.Log.Warn("cannot read the expiry dates of the certificates", "error", err)
		}
		return false
	}
	e.shownNext = e.next.pb(now)
	for _, x := range e.late {
		e.shownLate = append(e.shownLate, x.pb(now))
	}
	cm.ends.Store(&e)
	return true
}

// findEnds finds the expiries, with one query for all machines, operators and sub-overlords.
func (cm *Manager) findEnds(ctx context.Context, now time.Time) (ends, error) {
	all, err := cm.ownEnds(now)
	if err != nil {
		return ends{}, err
	}
	rows, err := cm.Storage.DB.CertEnds(ctx, store.EndsQuery{Now: now, Kept: endedKept, Life: endsLife})
	if err != nil {
		return ends{}, err
	}
	late := make(map[string]*ending)
	for _, r := range rows {
		e := ending{kind: kindOfRole(r.Role), names: []string{r.Name}, from: r.From, until: r.Until, late: overdue(r.From, r.Until, now)}
		if known := late[e.kind]; e.late && known != nil {
			known.names = append(known.names, r.Name)
			continue
		}
		if e.late {
			late[e.kind] = &e
		}
		all = append(all, e)
	}
	var out ends
	for _, e := range all {
		if l := late[e.kind]; e.late && l != nil {
			slices.Sort(l.names)
			l.names = slices.Compact(l.names) // a sub-overlord has two certificates
			e = *l
		}
		e.away = cm.countAway(&e)
		if e.late {
			out.late = append(out.late, e)
		}
		if e.until.After(now) && (out.next == nil || e.until.Before(out.next.until)) {
			out.next = &e
		}
	}
	slices.SortStableFunc(out.late, func(a, b ending) int { return a.until.Compare(b.until) })
	return out, nil
}

// countAway returns how many of the machines have no session.
func (cm *Manager) countAway(e *ending) (n int) {
	for _, name := range e.names {
		if m, known := cm.Fleet.State(name); known && m.Session == nil && e.kind != "operators" {
			n++
		}
	}
	return n
}

func kindOfRole(role string) string {
	switch pki.Role(role) {
	case pki.Minion:
		return "machines"
	case pki.Operator:
		return "operators"
	}
	return "sub-overlords"
}

// overdue reports whether less than an eighth of a certificate's life is left: 11 days for a machine, 91
// for an overlord. Renewal normally happens while a sixth is left.
func overdue(from, until, now time.Time) bool { return until.Sub(now) < until.Sub(from)/8 }

// ownEnds returns the expiries of the certificates that this overlord itself needs.
func (cm *Manager) ownEnds(now time.Time) ([]ending, error) {
	root := cm.Keys.NewestRoot()
	statement, err := pki.OpenLogKey(root, cm.Storage.LogKeyStatement())
	if err != nil {
		return nil, fmt.Errorf("read the certificate of the audit log key: %w", err)
	}
	out := []ending{
		{kind: "root", from: root.NotBefore, until: root.NotAfter, late: overdue(root.NotAfter.Add(-pki.RootLife), root.NotAfter, now)},
		{kind: "log-key", from: root.NotBefore, until: statement.NotAfter, late: now.Add(endsSoon).After(statement.NotAfter)},
	}
	for kind, c := range map[string]*x509.Certificate{
		"issuing-ca": cm.Keys.Issuing.Load().Cert, "overlord": cm.Keys.Server.Load().Leaf, "local-operator": cm.Keys.Operator.Load(),
	} {
		if c != nil {
			out = append(out, ending{kind: kind, from: c.NotBefore, until: c.NotAfter, late: now.Before(c.NotBefore) || overdue(c.NotBefore, c.NotAfter, now)})
		}
	}
	return out, nil
}

// subject returns a text such as "the root", "machine lab1 (away)" or "3 machines (lab[1-3]; 2 away)".
func (e *ending) subject() string {
	one := endKinds()[e.kind].subject
	switch n := len(e.names); {
	case n == 0:
		return one
	case n == 1 && e.away == 0:
		return one + " " + e.names[0]
	case n == 1:
		return one + " " + e.names[0] + " (offline)"
	case e.away == 0:
		return fmt.Sprintf("%d %ss (%s)", n, one, truncate.Line(target.Fold(e.names), event.MaxText/2))
	default:
		return fmt.Sprintf("%d %ss (%s; %d offline)",
			n, one, truncate.Line(target.Fold(e.names), event.MaxText/2), e.away)
	}
}

// text describes the expiry and its consequence.
func (e *ending) text(now time.Time) string {
	what, verb := e.subject(), "expires"
	switch n := len(e.names); {
	case n == 1:
		what = "the certificate of " + what
	case n > 1:
		what = "the first of the certificates of " + what
	}
	if !e.until.After(now) {
		verb = "expired"
	}
	text := fmt.Sprintf("%s %s on %s", what, verb, e.until.UTC().Format(time.DateOnly))
	if !e.late {
		return text
	}
	return text + ", and its renewal is overdue; " + endKinds()[e.kind].without
}

func (e *ending) level(now time.Time) event.Level {
	if left := e.until.Sub(now); len(e.names) == 0 && left < min(endsNow, e.until.Sub(e.from)/10) {
		return event.Critical
	}
	return event.Warning
}

func (e *ending) pb(now time.Time) *apipb.CertificateEnd {
	if e == nil {
		return nil
	}
	names := target.Fold(e.names)
	if len(names) > endsNames {
		names = ""
	}
	return &apipb.CertificateEnd{
		Kind: e.kind, Subject: e.subject(), Names: names, Count: uint64(len(e.names)), Away: uint64(e.away), EndsMs: apipb.Millis(e.until), Text: e.text(now),
	}
}

// raiseEndEvents keeps one event open for each kind of overdue certificate, and closes the others.
func (cm *Manager) raiseEndEvents(ctx context.Context, late []ending, now time.Time) error {
	var problems []eventstore.Problem
	ends := make(map[string]time.Time)
	for _, e := range late {
		ends[eventOfEnd+e.kind] = e.until
		problems = append(problems, eventstore.Problem{Name: eventOfEnd + e.kind, Level: e.level(now), Text: e.text(now)})
	}

	scope := eventstore.Scope{
		Prefix: eventOfEnd, KeepsSince: true,
		IsOutdated: func(open *eventstore.OpenProblem, text string, now time.Time) bool {
			hasEndedSince := ends[open.Name].After(open.RaisedAt) && !ends[open.Name].After(now)
			if open.IsOfOtherVersion && !hasEndedSince && event.IsReworded(open.Text, text) {
				return false
			}
			return open.Text != text && now.Sub(open.RaisedAt) >= endsAgain
		},
		DescribeEnd: func(*eventstore.OpenProblem) string {
			return "the certificate was renewed, or is no longer " +
				"needed"
		},
	}
	return cm.Events.Sync(ctx, scope, problems, now)
}

// EndsPB returns the next expiry and the overdue certificates, as of the last ReadEnds.
func (cm *Manager) EndsPB() (next *apipb.CertificateEnd, late []*apipb.CertificateEnd) {
	e := cm.ends.Load()
	if e == nil {
		return nil, nil
	}
	return e.shownNext, e.shownLate
}

package overlord

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/event"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// A machine that runs no order looks healthy: it has a session and answers a ping. So
// the overlord keeps in mind what it hears of it, shows it, and raises an event.
const (
	refusalEvery = 5 * time.Minute // machines that refuse orders are asked whether they still do
	refusalAfter = time.Minute     // that a refusal lasts before there is an event: a clock may be set just after the start
	refusalEvent = "dominion.orders-refused"
	ownSource    = ""   // of events that this overlord raised itself: no machine has that name
	maxRefusing  = 1000 // names in a status
	maxRefusal   = 400  // bytes of a machine's own words
)

// refusal is why a machine runs no order, as far as is known. fleet.mu covers it.
type refusal struct {
	audit string        // why it does not accept the audit log; empty: it does
	own   string        // why it runs no order that changes something, in its own words; empty: not known
	ahead time.Duration // its clock less this overlord's
	birth time.Time     // of its journal: it runs no older order that changes something
	since time.Time     // when it was known first; zero: it refuses none
	told  bool          // an event says so, and is open
	tells bool          // its agent tells its clock when it is asked
}

// why says for people why orders are refused; empty: they are not.
func (r *refusal) why(now time.Time) string {
	switch {
	case r.ahead > call.Tolerance:
		return fmt.Sprintf("refuses every order: its clock is %s ahead of this overlord's", r.ahead.Round(time.Second))
	case r.ahead < -call.Tolerance:
		return fmt.Sprintf("refuses every order: its clock is %s behind this overlord's", r.ahead.Abs().Round(time.Second))
	case r.audit != "":
		return "refuses every order, as it does not accept the audit log: " + r.audit
	case r.own != "":
		return "refuses every order that changes something: " + r.own
	case r.birth.Sub(now) > call.Tolerance:
		return "refuses every order that changes something until " + r.birth.UTC().Format(time.RFC3339) + ": its journal began when the clock was ahead"
	}
	return ""
}

// settle notes since when orders are refused.
func (r *refusal) settle(now time.Time) {
	switch refuses := r.why(now) != ""; {
	case !refuses:
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = now
	}
}

// aheadOf returns how far a clock that showed so many milliseconds is ahead; zero when it
// was not told.
func aheadOf(theirs int64, now time.Time) time.Duration {
	if theirs == 0 {
		return 0
	}
	return time.UnixMilli(theirs).Sub(now.Round(0))
}

// heard notes what a machine said of itself when it was asked. audit is why it does not
// accept the audit log.
func (o *Overlord) heard(s *session.Session, audit string, said session.CheckpointResult) {
	now := time.Now()
	before, after := o.fleet.hears(s, audit, said, now)
	switch why := after.why(now); {
	case before.since.IsZero() && why != "":
		if others, ok := o.refusals.Take(); ok {
			o.log.Error("a minion refuses orders", "machine", s.Peer().Name, "why", why, "next", "dominion minions", "not_told_before", others)
		}
	case !before.since.IsZero() && why == "":
		o.log.Info("a minion takes orders again", "machine", s.Peer().Name)
	}
}

func (f *fleet) hears(s *session.Session, audit string, said session.CheckpointResult, now time.Time) (before, after refusal) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[s.Peer().Name]
	if m == nil || m.session != s {
		return before, after
	}
	before = m.refusal
	m.refusal.audit, m.refusal.own = audit, truncate.Line(said.Refuses, maxRefusal)
	if said.TimeMs != 0 { // released agents do not tell it
		m.refusal.ahead, m.refusal.tells = aheadOf(said.TimeMs, now), true
	}
	m.refusal.settle(now)
	return before, m.refusal
}

// runs notes that a machine has run an order.
func (f *fleet) runs(s *session.Session, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[s.Peer().Name]; m != nil && m.session == s {
		m.refusal.audit, m.refusal.ahead = "", 0
		m.refusal.settle(now)
	}
}

// doubtful returns the sessions of the machines that refuse orders, or of which an event
// says so.
func (f *fleet) doubtful() []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []*session.Session
	for _, m := range f.known {
		if m.session != nil && m.refusal.doubtful() {
			out = append(out, m.session)
		}
	}
	return out
}

func (r *refusal) doubtful() bool { return r.told || !r.since.IsZero() }

// refusing returns the sorted names of the connected machines that refuse orders.
func (f *fleet) refusing() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []string
	for _, n := range f.names {
		if m := f.known[n]; m.session != nil && !m.refusal.since.IsZero() {
			out = append(out, n)
		}
	}
	return out
}

// told notes whether an event about a machine's refusal is open.
func (f *fleet) told(name string, open bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		m.refusal.told = open
	}
}

// problem says what is wrong with a machine; empty: nothing is known. list is the number
// of the revocation list here.
func (m *minionState) problem(now time.Time, list uint64) string {
	if m.session == nil {
		return m.reason
	}

	if why := m.refusal.why(now); why != "" {
		return why
	}
	if theirs := m.session.PeerHello().GetRevocationNumber(); theirs > list {
		return fmt.Sprintf("learns no revocation: it has list %d, and this overlord has list %d", theirs, list)
	}
	return ""
}

// loadRefusals learns which events about refusals are open.
func (o *Overlord) loadRefusals(ctx context.Context) error {
	rows, err := o.storage.db.OpenEventsOf(ctx, ownSource)
	for _, r := range rows {
		if r.Name == refusalEvent {
			o.fleet.told(r.Machine, true)
		}
	}
	return err
}

// askAgain asks a machine that is thought to refuse orders, or says so.
func (o *Overlord) askAgain(s *session.Session) {
	o.background.Go(func() { o.tellCheckpoint(s) })
}

// answered learns from the answer to a call: a machine that refuses it for a reason that may
// hold for every other is asked, and one that ran it refuses none. An agent that tells its
// clock is not judged by that: it may be this overlord's that is wrong.
func (o *Overlord) answered(s *session.Session, code call.Code) {
	st, ok := o.fleet.look(s.Peer().Name)
	switch refuses := st.refusal.doubtful(); {
	case !ok:
	case !refuses && (code == call.AuditRefused || code == call.ClockSkew || code == call.Unavailable):
		o.askAgain(s)
	case refuses && !st.refusal.tells && (code == call.OK || code == call.Failed):
		o.fleet.runs(s, time.Now())
	}
}

// lookAtRefusals asks the machines that refuse orders whether they still do, and raises
// and ends the events about it.
func (o *Overlord) lookAtRefusals() {
	if !o.asksRefusing.TryLock() {
		return // the last look goes on
	}
	defer o.asksRefusing.Unlock()
	asked := o.fleet.doubtful()
	heard := make([]bool, len(asked))
	var g errgroup.Group
	g.SetLimit(maxShowing)
	for i, s := range asked {
		g.Go(func() error {
			heard[i] = o.tellCheckpoint(s)
			return nil
		})
	}
	_ = g.Wait() // they give none
	now := time.Now()
	most := o.refusedByMost(now)
	if err := o.tellMost(o.life, most); err != nil {
		o.log.Warn("event about refused orders not stored; that is tried again", "error", err)
	}
	var news []store.Event
	for i, s := range asked {
		if st, ok := o.fleet.look(s.Peer().Name); ok && heard[i] && st.session == s {
			if e, changed := st.refusal.event(s.Peer().Name, now); changed && (most == "" || e.Level == int(event.OK)) {
				news = append(news, e)
			}
		}
	}
	if len(news) == 0 {
		return
	}
	if err := o.events.raise(o.life, news); err != nil {
		o.log.Warn("events about refused orders not stored; that is tried again", "error", err)
		return
	}
	for _, e := range news {
		o.fleet.told(e.Machine, e.Level != int(event.OK))
	}
}

// event returns the event that is due, if one is.
func (r *refusal) event(machine string, now time.Time) (store.Event, bool) {
	e := store.Event{Source: ownSource, Machine: machine, Name: refusalEvent, Time: now, Since: now, Received: now}
	switch {
	case !r.told && !r.since.IsZero() && now.Sub(r.since) >= refusalAfter:
		e.Level, e.Text, e.Since = int(event.Critical), truncate.Line(r.why(now), event.MaxText), r.since
		return e, true
	case r.told && r.since.IsZero():
		e.Level, e.Text = int(event.OK), "takes orders again"
		return e, true
	}
	return e, false
}

// addRefusals sets what a status says of machines that refuse orders.
func (o *Overlord) addRefusals(out *apipb.StatusResponse) {
	names := o.fleet.refusing()
	out.Refusing = uint64(len(names))
	out.RefusingNames = target.Fold(names[:min(len(names), maxRefusing)])
}

// refusalGauge counts them.
func refusalGauge(o *Overlord) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "dominion_minions_refusing", Help: "Connected minions that refuse every order, or every order that changes something: dominion minions says why.",
	}, func() float64 { return float64(len(o.fleet.refusing())) })
}

// withOwn adds the open event about a machine's refusal. Presence ends its own events.
func withOwn(ctx context.Context, tx *store.Tx, rows []store.Event, machine string) ([]store.Event, error) {
	own, err := tx.OpenEventsOf(ctx, ownSource)
	for _, r := range own {
		if r.Machine == machine && r.Name == refusalEvent {
			rows = append(rows, r)
		}
	}
	return rows, err
}

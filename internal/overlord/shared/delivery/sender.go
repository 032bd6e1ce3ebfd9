package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

const (
	awaitEvery = 20 * time.Millisecond
	// bytesPerSecond keeps large state from filling the queues of all sessions at once. A limit on open calls would
	// let silent peers hold up the others.
	bytesPerSecond = 64 << 20
	maxText        = 300 // maxText limits the bytes of names and of a peer's reason in a notice.
)

// Sender delivers one Kind.
type Sender struct {
	co   *core.Core
	kind Kind
	pace *rate.Limiter

	answering *core.Task

	sending      sync.Mutex // sending is held while the functions of the Kind run.
	version      any
	compose      Compose // compose is nil while nothing is to be sent.
	wasHeld      bool    // wasHeld reports whether compose is from PrepareInHold.
	fleetVersion uint64
	peers        map[*session.Session]*peer
	unsettled    map[*peer]bool     // unsettled has the only peers that a run without changes looks at.
	withheld     map[*peer]*Message // withheld has the confirmations that wait for other sessions of the same name.
	isUnsettled  atomic.Bool        // isUnsettled reports whether unsettled had a peer after the last look.

	mu      sync.Mutex // mu is never held for long, so parts and the readers of sessions can take it.
	answers []answer
	repeats map[string]bool
	notices []*apipb.Notice
}

// New returns a Sender.
func New(co *core.Core, kind Kind) *Sender {
	d := &Sender{
		co: co, kind: kind, pace: rate.NewLimiter(bytesPerSecond, bytesPerSecond),
		unsettled: make(map[*peer]bool), withheld: make(map[*peer]*Message), repeats: make(map[string]bool),
	}
	d.answering = core.OnDemand("handle the confirmations of "+kind.Subject, core.NeverFails(d.handleAnswers))
	return d
}

// AddTo returns a part with the Sender's background work and its notice.
func (d *Sender) AddTo(part core.Part) core.Part {
	part.Tasks = append(part.Tasks,
		core.OnChange("send "+d.kind.Subject, d.sendAndReport).AlsoWhile(d.isUnsettled.Load).LeavesRunning(d.Await),
		d.answering)

	listOwn := part.Notices
	part.Notices = func() (own []*apipb.Notice) {
		if listOwn != nil {
			own = listOwn()
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		return slices.Concat(own, d.notices)
	}
	return part
}

// Await sends a change now, and waits until every session has confirmed or refused it, or ctx ends. The calls outlive
// ctx. The caller must hold no lock that the functions of the Kind take.
func (d *Sender) Await(ctx context.Context) error {
	defer d.publishNotice()
	for {
		began := time.Now()
		isDone, err := d.sendChanges(ctx)
		if isDone || err != nil {
			return err
		}
		// A look at a large fleet must leave time for its answers.
		if err := await.Sleep(ctx, max(awaitEvery, min(time.Since(began), time.Second/5))); err != nil {
			return err
		}
	}
}

// Send starts the calls for a change now. A failure is repeated within a second.
func (d *Sender) Send(ctx context.Context) { _, _ = d.sendChanges(ctx) }

// Repeat makes the sessions of a name get the state again, even if they have confirmed it.
func (d *Sender) Repeat(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.repeats[name] = true
	d.co.Tasks.Wake()
}

// listSessions alone decides which sessions get state. Fleet.Version must change when its result does.
func (d *Sender) listSessions() []*session.Session {
	if d.kind.OnlySubs {
		return d.co.Fleet.AllSessionsOf(d.co.Fleet.Subs()...)
	}
	return d.co.Fleet.Sessions()
}

// isComposeCurrent reports whether messages are prepared, and no hold has begun or ended since.
func (d *Sender) isComposeCurrent() bool { return d.compose != nil && d.wasHeld == d.co.Storage.Held() }

func (d *Sender) sendAndReport(ctx context.Context) error {
	defer d.publishNotice()
	_, err := d.sendChanges(ctx)
	return err
}

// handleAnswers looks only at the peers that have answered.
func (d *Sender) handleAnswers(context.Context) {
	d.sending.Lock()
	defer d.sending.Unlock()
	for _, p := range d.takeAnswersLocked() {
		d.serveLocked(p)
	}
}

// sendChanges starts all calls that are due. It reports whether nothing is left that Await waits for.
func (d *Sender) sendChanges(ctx context.Context) (isDone bool, _ error) {
	d.sending.Lock()
	defer d.sending.Unlock()
	defer func() { d.isUnsettled.Store(d.compose != nil && len(d.unsettled) > 0) }()

	d.takeAnswersLocked()
	if err := d.refreshLocked(ctx); err != nil || d.compose == nil {
		return true, err
	}

	isDone = true
	for p := range d.unsettled {
		d.serveLocked(p)
		isDone = isDone && !p.isAwaited()
	}
	d.releaseWithheldLocked()
	return isDone && d.kind.Version() == d.version, nil
}

// refreshLocked marks the peers that are new, have asked for the state, or may lack its present version.
func (d *Sender) refreshLocked(ctx context.Context) error {
	isHeld := d.co.Storage.Held()
	prepare := d.kind.Prepare
	if isHeld {
		prepare = d.kind.PrepareInHold
	}
	if prepare == nil || d.kind.Version() == nil {
		d.compose = nil
		return nil
	}

	d.trackSessionsLocked() // This comes first, so that the version knows the machine of every session.
	version := d.kind.Version()
	isNew := !d.isComposeCurrent() || version != d.version
	if isNew {
		compose, err := prepare(ctx)
		after := d.kind.Version()
		if err != nil || after == nil {
			d.compose = nil
			return err
		}
		d.version, d.compose = version, compose
		d.wasHeld = isHeld
		if after != version { // Prepare may have seen either state, and the first may return.
			d.version = nil
		}
	}

	d.mu.Lock()
	repeats := d.repeats
	d.repeats = make(map[string]bool)
	d.mu.Unlock()
	if !isNew && len(repeats) == 0 {
		return nil
	}

	for s, p := range d.peers {
		p.needsCall = p.needsCall || repeats[s.Peer().Name]
		if isNew || p.needsCall {
			p.isOutdated, d.unsettled[p] = true, true
		}
	}
	return nil
}

func (d *Sender) trackSessionsLocked() {
	version := d.co.Fleet.Version()
	if version == d.fleetVersion {
		return
	}
	d.fleetVersion = version

	peers := make(map[*session.Session]*peer, len(d.peers))
	for _, s := range d.listSessions() {
		p := d.peers[s]
		if p == nil {
			p = newPeer(s)
			d.unsettled[p] = true
		}
		peers[s] = p
	}
	d.peers = peers
	maps.DeleteFunc(d.unsettled, func(p *peer, _ bool) bool { return peers[p.session] == nil })
}

// publishNotice names the peers with a lasting problem, and gives the reason of the first.
func (d *Sender) publishNotice() {
	d.sending.Lock()
	defer d.sending.Unlock()
	reasons := make(map[string]string)
	for p := range d.unsettled {
		if why := p.describeProblem(); why != "" {
			reasons[p.session.Peer().Name] = why
		}
	}

	var notices []*apipb.Notice
	if names := slices.Sorted(maps.Keys(reasons)); len(names) > 0 {
		text := fmt.Sprintf("not confirmed by %s; %s: %s", truncate.Marked(phrase.ReadableNames(names), maxText),
			names[0], truncate.Line(reasons[names[0]], maxText))
		notices = append(notices, &apipb.Notice{Subject: d.kind.Subject, Level: apipb.NoticeWarning, Text: text})
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.notices = notices
}

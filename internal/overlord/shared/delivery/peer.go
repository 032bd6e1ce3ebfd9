package delivery

import (
	"cmp"
	"crypto/sha256"
	"time"

	"dominion/call"
	"dominion/internal/sys/retry"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

const (
	firstPause   = 500 * time.Millisecond
	longestPause = time.Minute
	noticeAfter  = 30 * time.Second // noticeAfter is how long a problem lasts before dominion status shows it.
)

// peer is the progress of one session. Sender.sending guards it.
type peer struct {
	session    *session.Session
	digest     [sha256.Size]byte // digest is that of the last message that was sent.
	open       *Message          // open is that message, until it is confirmed or has failed.
	calledAt   time.Time         // calledAt is zero unless a call is in flight.
	isOutdated bool              // isOutdated means that the state may differ from that message.
	needsCall  bool              // needsCall means that the state is sent even if it is the same.

	repeatAt     time.Time // repeatAt is zero unless the state is to be sent again then.
	backoff      retry.Backoff
	failure      error // failure is the last one since the last confirmation.
	failingSince time.Time
}

func newPeer(s *session.Session) *peer {
	backoff := retry.Backoff{First: firstPause, Most: longestPause}
	return &peer{session: s, isOutdated: true, needsCall: true, backoff: backoff}
}

func (p *peer) isAwaited() bool { return p.isOutdated || p.open != nil || retry.IsBusy(p.failure) }

func (p *peer) hasConfirmed() bool {
	return !p.isOutdated && !p.needsCall && p.open == nil && p.failure == nil
}

// describeProblem returns "" unless a problem has lasted. It takes the time when the peer was last heard, because a
// machine that has lost its power is offline, which is reported elsewhere.
func (p *peer) describeProblem() string {
	switch heard := p.session.LastHeard(); {
	case p.session.Err() != nil:
	case p.failure != nil && heard.Sub(p.failingSince) >= noticeAfter:
		return call.DetailOf(p.failure)
	case !p.calledAt.IsZero() && heard.Sub(p.calledAt) >= noticeAfter:
		return "it is connected, but does not answer"
	}
	return ""
}

// serveLocked starts a peer's next call, if one is due.
func (d *Sender) serveLocked(p *peer) {
	if !p.calledAt.IsZero() || !d.isComposeCurrent() || d.pace.Tokens() <= 0 {
		return
	}
	if !p.repeatAt.IsZero() && time.Until(p.repeatAt) <= 0 {
		p.isOutdated, p.needsCall = true, true
	}
	if p.isOutdated {
		d.chooseMessageLocked(p)
	}

	if p.open != nil {
		d.startCallLocked(p)
	} else if p.repeatAt.IsZero() {
		delete(d.unsettled, p)
	}
}

// chooseMessageLocked compares the present state with the last message, and opens a new one if it must be sent.
func (d *Sender) chooseMessageLocked(p *peer) {
	p.isOutdated = false
	m := d.compose(p.session)
	if m == nil {
		p.open, p.needsCall, p.repeatAt = nil, true, time.Time{}
		p.failure, p.failingSince = nil, time.Time{}
		return
	}
	if m.Digest != p.digest {
		p.needsCall = true
		p.backoff.Reset()
	}
	switch {
	case p.needsCall:
		p.open, p.digest = m, m.Digest
		p.needsCall, p.repeatAt = false, time.Time{}
	case p.open != nil: // The incomplete message goes on, and this version is confirmed after it.
		p.isOutdated = true
	case p.failure == nil:
		d.confirmLocked(p, m)
	}
}

// startCallLocked sets no timeout. An agent handles calls concurrently, so an abandoned call could overtake the next.
func (d *Sender) startCallLocked(p *peer) {
	s, args, w := p.session, p.open.Encode(), waiter{d, p}
	p.calledAt = time.Now()
	d.pace.ReserveN(p.calledAt, len(args))

	if s.Peer().Role == pki.Overlord { // Its answer may be so large that it comes as a stream, which needs a goroutine.
		d.co.Background.Go(func() {
			var output []byte
			err := s.Ask(d.co.Life, d.kind.Method, args, &output)
			w.queueAnswer(output, err)
		})
	} else if err := s.StartMethod(d.co.CallID.Add(1), w, d.kind.Method, args); err != nil {
		w.queueAnswer(nil, err)
	}
}

type answer struct {
	peer   *peer
	output []byte
	err    error
}

// waiter takes the end of a call from the session's reader to the Sender.
type waiter struct {
	sender *Sender
	peer   *peer
}

// Result implements session.Waiter.
func (w waiter) Result(_ *session.Session, _ uint64, body []byte) {
	r, err := session.DecodeResult(body)
	if err == nil && r.Code != 0 {
		err = call.Errorf(call.Code(r.Code), "%s", truncate.Bytes(r.Detail, maxText))
	}
	w.queueAnswer(r.GetOutput(), err)
}

// Lost implements session.Waiter.
func (w waiter) Lost(_ *session.Session, _ uint64, err error) { w.queueAnswer(nil, err) }

func (w waiter) queueAnswer(output []byte, err error) {
	d := w.sender
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answers = append(d.answers, answer{w.peer, output, err})
	d.answering.Wake()
}

// takeAnswersLocked applies the queued answers, and returns their peers.
func (d *Sender) takeAnswersLocked() (peers []*peer) {
	d.mu.Lock()
	answers := d.answers
	d.answers = nil
	d.mu.Unlock()

	for _, a := range answers {
		if d.unsettled[a.peer] { // Otherwise its session has ended or was replaced.
			d.applyAnswerLocked(a.peer, a.output, a.err)
			peers = append(peers, a.peer)
		}
	}
	if len(peers) > 0 { // The part has heard of confirmations, and a failed call must be repeated.
		d.co.Tasks.Wake()
	}
	return peers
}

func (d *Sender) applyAnswerLocked(p *peer, output []byte, err error) {
	m, outcome := p.open, Confirmed
	p.open, p.calledAt = nil, time.Time{}
	if err == nil && m.Receive != nil {
		outcome, err = m.Receive(output)
	}

	switch {
	case err != nil:
		d.logFirstFailure(p, err)
		p.failure, p.failingSince = err, cmp.Or(p.failingSince, time.Now())
		p.repeatAt = time.Now().Add(p.backoff.Next())
		return
	case outcome == Incomplete:
		p.open = m
		return
	case outcome == Recheck:
		p.repeatAt = time.Now().Add(longestPause)
	}

	p.failure, p.failingSince = nil, time.Time{}
	p.backoff.Reset()
	d.confirmLocked(p, m)
}

func (d *Sender) logFirstFailure(p *peer, err error) {
	switch name := p.session.Peer().Name; {
	case p.session.Err() != nil, retry.IsBusy(err), call.CodeOf(err) == call.CodeOf(p.failure):
	case d.kind.LogFailure != nil:
		d.kind.LogFailure(name, err)
	default:
		d.co.Log.Warn("cannot send an update to a machine", "what", d.kind.Subject, "machine", name, "error", err)
	}
}

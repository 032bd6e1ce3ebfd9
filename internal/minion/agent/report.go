package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/session"
)

// Times of reports.
const (
	// ForwardEvery is the pause between two calls that forward a queue, because the overlord counts them.
	ForwardEvery = 5 * time.Second
	// WaitForNews is the delay that a Step returns when it has sent everything.
	WaitForNews = -1

	forwardGather = time.Second      // This delay lets more news join a batch.
	answerTime    = 30 * time.Second // An overlord has so long to answer, and to be busy.
	firstRetry    = time.Second
	longestRetry  = time.Minute
)

// Report is news that every overlord must get. Each session runs its Step by itself and never twice at once, so one
// overlord delays no other, and older news does not overtake newer.
type Report struct {
	Method string             // Method is the session method that the step calls.
	Gather time.Duration      // Gather is the delay between Send and the step.
	Begin  func(l *Link) Step // Begin returns the step of one session, and must not use the link yet.
}

// Step sends what an overlord lacks, if anything, and returns the delay until the next step, or WaitForNews. After an
// error the step is repeated with growing pauses. ctx ends with the session.
type Step func(ctx context.Context) (again time.Duration, err error)

// NewStateReport returns the report of a state, of which only the newest counts. A passing failure of send is repeated.
// A refusal stands until the next Send.
func NewStateReport(method string, send func(ctx context.Context, l *Link) error) *Report {
	return &Report{Method: method, Begin: func(l *Link) Step {
		return func(ctx context.Context) (time.Duration, error) {
			if err := send(ctx, l); IsPassingFailure(err) {
				return 0, err
			}
			return WaitForNews, nil
		}
	}}
}

// NewQueueReport returns the report of a queue, which the log calls what. Every failure is logged and repeated.
func NewQueueReport(method, what string, begin func(l *Link) Step) *Report {
	return &Report{Method: method, Gather: forwardGather, Begin: func(l *Link) Step {
		step := begin(l)
		return func(ctx context.Context) (time.Duration, error) {
			again, err := step(ctx)
			if err != nil && ctx.Err() == nil {
				l.agent.log.Warn("cannot send a report to the overlord; retrying", "what", what, "overlord",
					l.peer, "error", err)
			}
			return again, err
		}
	}}
}

// IsPassingFailure reports whether a call failed for a reason that often ends within seconds.
func IsPassingFailure(err error) bool {
	passing := []call.Code{call.Busy, call.Unavailable, call.Timeout, call.NoSession, call.SessionLost}
	return errors.Is(err, errNoAnswer) || slices.Contains(passing, call.CodeOf(err))
}

var errNoAnswer = fmt.Errorf("no answer within %s", answerTime)

// Ask is session.Session.Ask with the time limit of a report.
func (l *Link) Ask(ctx context.Context, method string, args, result any) error {
	ctx, stop := context.WithTimeoutCause(ctx, answerTime, errNoAnswer)
	defer stop()
	return l.session.Ask(ctx, method, args, result)
}

// Send tells every session that a report has news. It does not block.
func (a *Agent) Send(r *Report) {
	for _, l := range a.allLinks() {
		l.send(r, r.Gather, nil)
	}
}

// SendAndWait is Send, and waits until each session has made one step with the news, for 30 s at most. The report goes
// on when ctx ends.
func (a *Agent) SendAndWait(ctx context.Context, r *Report) {
	ctx, stop := context.WithTimeout(ctx, answerTime)
	defer stop()

	links := a.allLinks()
	tried := make([]chan struct{}, len(links))
	for i, l := range links {
		tried[i] = make(chan struct{})
		l.send(r, 0, tried[i])
	}
	for i, l := range links {
		select {
		case <-tried[i]:
		case <-l.life.Done():
		case <-ctx.Done():
		}
	}
}

// sender is the state of one report on one session. Link.mu guards the fields after step.
type sender struct {
	report *Report
	step   Step

	isRunning bool
	hasNews   bool            // hasNews reports whether news came after the last step began.
	waiters   []chan struct{} // waiters are closed after the next step.
}

// send has a report's step run. tried, which may be nil, is closed after that.
func (l *Link) send(r *Report, delay time.Duration, tried chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.life.Err() != nil { // Closed ends it under mu, so no goroutine starts after the wait for them has begun.
		return
	}

	at := slices.IndexFunc(l.senders, func(s *sender) bool { return s.report == r })
	if at < 0 {
		at = len(l.senders)
		l.senders = append(l.senders, &sender{report: r, step: r.Begin(l)})
	}
	s := l.senders[at]
	s.hasNews = true
	if tried != nil {
		s.waiters = append(s.waiters, tried)
	}

	if !s.isRunning {
		s.isRunning = true
		l.wg.Go(func() { l.runSender(s, delay) })
	}
}

// runSender repeats a step until it has sent everything, or the session ends.
func (l *Link) runSender(s *sender, pause time.Duration) {
	method, _ := session.FindMethod(session.Up, s.report.Method)
	backoff := retry.Backoff{First: firstRetry, Most: longestRetry}
	for await.Sleep(l.life, pause) == nil && l.life.Err() == nil {
		again, err := l.runStep(s)
		if err == nil {
			backoff.Reset()
		}

		switch {
		case retry.IsBusy(err): // The overlord has been busy for longer than Ask waits.
			pause = min(backoff.Next(), max(method.Busy.Most, firstRetry))
		case err != nil:
			pause = backoff.Next()
		case again != WaitForNews:
			pause = again
		case l.stopIdleSender(s):
			return
		default:
			pause = s.report.Gather
		}
	}
}

func (l *Link) runStep(s *sender) (again time.Duration, err error) {
	l.mu.Lock()
	waiters := s.waiters
	s.hasNews, s.waiters = false, nil
	l.mu.Unlock()

	again, err = s.step(l.life)
	for _, tried := range waiters {
		close(tried)
	}
	return again, err
}

func (l *Link) stopIdleSender(s *sender) (isStopped bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.isRunning = s.hasNews
	return !s.isRunning
}

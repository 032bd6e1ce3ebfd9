package store

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/store/engine"
	"dominion/internal/store/postgres"
	"dominion/internal/sys/await"
	"dominion/internal/text/lazyregexp"
)

// awayRetry is the interval between attempts to reconnect to the database.
const awayRetry = time.Second

var digits = lazyregexp.New(`[0-9]+`)

// A reconnector is an engine that can lose its connection and reconnect.
type reconnector interface {
	// Reconnect connects the writer again. kept reports whether the unanswered commit took effect. The error is
	// FaultFenced if the database is not as this writer left it.
	Reconnect(ctx context.Context) (l engine.Link, kept bool, err error)
}

// absence is the state of a database outage.
type absence struct {
	text   string               // the error text for writers
	tried  bool                 // a reconnection has failed
	ops    []*op                // in progress when the connection was lost
	tx     *Tx                  // of ops, if its commit was in progress; nil: none of them was written
	note   []byte               // the checkpoint of tx
	look   chan reconnectResult // results of reconnecting
	giveUp func()
}

// reconnectResult is the result of an attempt to reconnect.
type reconnectResult struct {
	link engine.Link
	kept bool
	err  error
}

// news returns the channel of arrivals, nil when the database is not away.
func (a *absence) news() <-chan reconnectResult {
	if a == nil {
		return nil
	}
	return a.look
}

// left returns a channel that is closed when waiting for the database must end (see Leave). It returns nil
// if no write is waiting.
func (a *absence) left(ctx context.Context) <-chan struct{} {
	if a == nil || a.tried && len(a.ops) == 0 {
		return nil
	}
	return ctx.Done()
}

// beginOutage begins an absence. ops were in progress; see transact for tx and note.
func (w *writer) beginOutage(ctx context.Context, err error, ops []*op, tx *Tx, note []byte) {
	e, ok := w.db.engine.(reconnector)
	if !ok { // only a returner has this fault
		w.finish(ctx, ops, nil, nil, err)
		return
	}
	if ctx.Err() != nil { // see Leave
		text := fmt.Sprintf("the database %s is unreachable: it did not answer before the overlord stopped, and this "+
			"write may be lost", w.db.place)
		w.reportWriteProblem(text, err)
		w.finish(ctx, ops, nil, nil, unavailable(text))
		return
	}
	clear(w.jobs)
	for _, o := range ops {
		o.lost++
	}
	if err := w.link.Close(); err != nil {
		w.db.log.Debug("cannot close the lost database connection", "error", err)
	}
	w.link = nil
	ctx, giveUp := context.WithCancel(ctx)
	a := &absence{ops: append([]*op(nil), ops...), tx: tx, note: note, look: make(chan reconnectResult), giveUp: giveUp}
	w.away = a
	w.db.report(func(p *problems) { p.away = time.Now() })
	w.reportOutage(err)
	w.db.noteChange()
	w.db.running.Go(func() { reconnectLoop(ctx, e, a.look) })
}

// reportOutage records and reports the reason for an absence.
func (w *writer) reportOutage(err error) {
	w.away.text = fmt.Sprintf("the database %s is unreachable (%v): start it, or fix the connection; "+
		"nothing is written until it is back", w.db.place, err)
	w.reportWriteProblem(w.away.text, err)
}

// reconnectLoop reconnects until it succeeds or is fenced. It reports the first attempt, the last, and each that
// fails for another reason than the one before.
func reconnectLoop(ctx context.Context, e reconnector, out chan<- reconnectResult) {
	for reported := ""; ; {
		l, kept, err := again(ctx, e)
		reason := digits().ReplaceAllString(fmt.Sprint(err), "0") // The local port differs in each attempt.
		end := err == nil || faultOf(err) == engine.FaultFenced
		if reason != reported || end {
			reported = reason
			select {
			case out <- reconnectResult{l, kept, err}:
			case <-ctx.Done():
				if l != nil {
					_ = l.Close() // nothing was written
				}
				return
			}
		}
		if end {
			return
		}
		if await.Sleep(ctx, awayRetry) != nil {
			return
		}
	}
}

// again reconnects with a timeout, because writes wait for the first attempt.
func again(ctx context.Context, e reconnector) (engine.Link, bool, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("it has not finished a write for %s", patience))
	defer cancel()
	l, kept, err := e.Reconnect(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return l, kept, err
}

// handleReconnect handles the result of an attempt to reconnect.
func (w *writer) handleReconnect(ctx context.Context, found reconnectResult) {
	a := w.away
	if found.err != nil && faultOf(found.err) != engine.FaultFenced {
		a.tried = true
		w.reportOutage(found.err)
		if a.tx == nil {
			refuse(a.ops, unavailable(a.text))
			a.ops = nil
		} // otherwise their outcome is still unknown
		return
	}
	a.giveUp()
	w.away, w.link = nil, found.link
	w.db.report(func(p *problems) { p.away = time.Time{} })
	switch {
	case found.err != nil:
		w.finish(ctx, a.ops, nil, nil, found.err)
	case a.tx != nil && found.kept:
		w.finish(ctx, a.ops, a.tx, a.note, nil)
	case a.tried || len(a.ops) > 0 && a.ops[0].lost >= tries: // or these ops break the connection
		w.clearWriteProblem()
		refuse(a.ops, unavailable(a.text))
	default: // a brief outage
		w.clearWriteProblem()
		w.carryOut(ctx, a.ops)
	}
}

// leave stops reconnecting, if the database is away, and fails the ops that were in progress.
func (w *writer) leave() {
	a := w.away
	if a == nil {
		return
	}
	a.giveUp()
	text := a.text
	if a.tx != nil {
		text += "; this write was in progress, and its outcome is not known"
	}
	refuse(a.ops, unavailable(text))
	a.ops, a.tried = nil, true
}

// A heartbeater is a link that needs a heartbeat.
type heartbeater interface {
	SendHeartbeat(ctx context.Context) error
}

// startHeartbeat sends heartbeats on an otherwise unused link until stop is called.
func startHeartbeat(ctx context.Context, l engine.Link) (stop func()) {
	t, ok := l.(heartbeater)
	if !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(postgres.LeaseEvery):
				_ = t.SendHeartbeat(context.WithoutCancel(ctx)) // the next group detects a lost link
			}
		}
	}()
	return func() { cancel(); <-done }
}

// sendHeartbeat sends a heartbeat on the idle link, and begins an absence if that fails.
func (w *writer) sendHeartbeat(ctx context.Context) {
	t, ok := w.link.(heartbeater)
	if !ok {
		return
	}
	limited, stop := context.WithTimeoutCause(ctx, patience, fmt.Errorf("it has not answered for %s", patience))
	defer stop()
	if err := t.SendHeartbeat(limited); err != nil {
		if limited.Err() != nil {
			err = context.Cause(limited)
		}
		w.beginOutage(ctx, err, nil, nil, nil)
	}
}

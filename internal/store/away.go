package store

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/await"
)

// awayRetry is the time between two looks for a database that is away.
const awayRetry = time.Second

// A returner is an engine whose database can be away for a while.
type returner interface {
	// again makes the writer's connection anew. kept says whether the group was
	// committed whose commit had no answer. The error is faultFenced when the
	// database is not as this writer left it.
	again(ctx context.Context) (l link, kept bool, err error)
}

// absence is the time in which the database is away.
type absence struct {
	text   string       // what writers are told
	tried  bool         // it was looked for in vain
	ops    []*op        // that were under way when the connection was lost
	tx     *Tx          // of ops, when its commit was under way; nil: nothing of them was written
	note   []byte       // of tx
	look   chan arrival // what was found
	giveUp func()
}

// arrival is what a look for the database found: a link, or why there is none.
type arrival struct {
	link link
	kept bool
	err  error
}

// news returns the channel of arrivals, nil when the database is not away.
func (a *absence) news() <-chan arrival {
	if a == nil {
		return nil
	}
	return a.look
}

// left returns the channel that says when nobody may wait for the database any longer, nil
// when nobody does; see Leave.
func (a *absence) left(ctx context.Context) <-chan struct{} {
	if a == nil || a.tried && len(a.ops) == 0 {
		return nil
	}
	return ctx.Done()
}

// lost begins an absence. ops were under way; see transact for tx and note.
func (w *writer) lost(ctx context.Context, err error, ops []*op, tx *Tx, note []byte) {
	e, ok := w.db.engine.(returner)
	if !ok { // only such an engine has this fault
		w.finish(ctx, ops, nil, nil, err)
		return
	}
	if ctx.Err() != nil { // see Leave
		text := fmt.Sprintf("the database %s is away: it did not answer until the overlord ended, and whether this write is there is not known", w.db.place)
		w.complain(text, err)
		w.finish(ctx, ops, nil, nil, unavailable(text))
		return
	}
	clear(w.jobs)
	for _, o := range ops {
		o.lost++
	}
	if err := w.link.close(); err != nil {
		w.db.log.Debug("close the lost connection", "error", err)
	}
	w.link = nil
	ctx, giveUp := context.WithCancel(ctx)
	a := &absence{ops: append([]*op(nil), ops...), tx: tx, note: note, look: make(chan arrival), giveUp: giveUp}
	w.away = a
	w.db.report(func(p *problems) { p.away = time.Now() })
	w.gone(err)
	w.db.running.Go(func() { lookFor(ctx, e, a.look) })
}

// gone makes the reason of an absence known.
func (w *writer) gone(err error) {
	w.away.text = fmt.Sprintf("the database %s is away (%v): start it, or mend the way to it; nothing is written until it is back", w.db.place, err)
	w.complain(w.away.text, err)
}

// lookFor tells of the first look, and of the one that found the database.
func lookFor(ctx context.Context, e returner, out chan<- arrival) {
	for first := true; ; first = false {
		l, kept, err := again(ctx, e)
		end := err == nil || faultOf(err) == faultFenced
		if first || end {
			select {
			case out <- arrival{l, kept, err}:
			case <-ctx.Done():
				if l != nil {
					_ = l.close() // nothing was written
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

// again has a limit, for those who wait for the first look.
func again(ctx context.Context, e returner) (link, bool, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("it has not ended a write for %s", patience))
	defer cancel()
	l, kept, err := e.again(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return l, kept, err
}

// returned goes on after a look for the database.
func (w *writer) returned(ctx context.Context, found arrival) {
	a := w.away
	if found.err != nil && faultOf(found.err) != faultFenced {
		a.tried = true
		w.gone(found.err)
		if a.tx == nil {
			refuse(a.ops, unavailable(a.text))
			a.ops = nil
		} // else nobody knows what to tell them yet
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
	case a.tried || len(a.ops) > 0 && a.ops[0].lost >= tries: // or they are what ends the connection
		w.works()
		refuse(a.ops, unavailable(a.text))
	default: // it was away for a moment only
		w.works()
		w.carryOut(ctx, a.ops)
	}
}

// leave gives up an absence, if there is one: nobody looks for the database any longer.
func (w *writer) leave() {
	a := w.away
	if a == nil {
		return
	}
	a.giveUp()
	text := a.text
	if a.tx != nil {
		text += "; this was being written when it went, and whether it was is not known"
	}
	refuse(a.ops, unavailable(text))
	a.ops, a.tried = nil, true
}

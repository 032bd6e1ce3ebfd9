package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/engine"
	"dominion/internal/store/postgres"
	"dominion/internal/store/scan"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// maxGroup is how many writes share one transaction at most.
const maxGroup = 512

// op is one pending write.
type op struct {
	fn      func(*Tx) error
	claimed atomic.Bool // by the writer, or by a caller that gave up
	recover bool        // may append although the log has a problem
	deletes bool        // It frees space, so it may borrow the reserve.
	urgency urgency     // see Urgent and Important
	lost    int         // how often the connection was lost during this op
	err     error
	done    chan struct{}

	isRoutine bool // See Tx.MarkRoutine.
}

// Update runs fn in a transaction and returns when its writes are durable. If fn returns an error, its
// writes are discarded and Update returns that error. If ctx ends before fn begins, fn never runs. While
// the store cannot write, the error has code Unavailable.
//
// fn may share the transaction with other writes, and sees their effects. It runs on the writer's
// goroutine, so it must wait for nothing but its Tx, and must not keep the Tx. A retried transaction runs
// fn again, so the side effects of fn must not depend on those of an earlier run.
func (db *DB) Update(ctx context.Context, fn func(tx *Tx) error) error {
	return db.update(ctx, &op{fn: fn, urgency: urgencyOf(ctx), done: make(chan struct{})})
}

func (db *DB) update(ctx context.Context, o *op) error {
	if db.injector != nil && db.injector.Watches() {
		o.fn = injectInto(o.fn, db.injector)
	}
	defer func() {
		if !o.isRoutine || o.err != nil {
			db.noteChange()
		}
	}()
	if err := db.enqueue(ctx, o); err != nil {
		return err
	}
	select {
	case <-o.done:
		return o.err
	case <-ctx.Done():
	}
	if o.claimed.CompareAndSwap(false, true) {
		return fmt.Errorf("wait for the store: %w", context.Cause(ctx))
	}
	<-o.done
	return o.err
}

func (db *DB) noteChange() {
	if db.opt.OnChange != nil {
		db.opt.OnChange()
	}
}

// MarkRoutine declares that this write changes nothing that a reader or a task waits for, such as a time stamp.
func (tx *Tx) MarkRoutine() { tx.op.isRoutine = true }

func (db *DB) enqueue(ctx context.Context, o *op) error {
	db.closing.RLock()
	defer db.closing.RUnlock()
	if db.closed {
		return unavailable("the store is closed")
	}
	db.mu.Lock()
	hangs := db.problems.hangs
	db.mu.Unlock()
	if hangs != "" {
		return unavailable(hangs)
	}
	select {
	case db.queue <- o:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the store: %w", context.Cause(ctx))
	}
}

// writer holds the state that only the writing goroutine touches.
type writer struct {
	db   *DB
	link engine.Link // nil while the database is away
	away *absence    // nil while connected

	tree        *audit.Tree // over the committed records
	epoch       uint64
	nextJob     int64
	outputBytes int64
	jobs        map[call.JobID]int64 // cache of the numbers of jobs with recent results

	reserveFound int64 // reserveFound is the most bytes that the reserve has had when the disk was full.

	releaseFailed time.Time // releaseSpace has last failed then.

	isBorrowing  bool // isBorrowing is set while borrowReserve runs.
	hasMetReader bool // hasMetReader is set if a reader has stopped borrowReserve since the last shrink.
	reserved     bool // the reserve is full
	wiped        bool // no job was closed and no note redacted since wipeLog

	told     time.Time // when a fault was last logged
	toldText string    // the text of that fault
	failing  bool      // a fault was logged, and nothing was committed since
}

// tellFault is the minimum interval between log lines about the same fault, since callers keep retrying.
const tellFault = time.Minute

func (w *writer) run(ctx context.Context) {
	defer close(w.db.latest)
	ops := make([]*op, 0, maxGroup)
	idle := time.NewTicker(postgres.LeaseEvery)
	defer idle.Stop()
	w.fillReserve()
	for {
		queue := w.db.queue
		if w.away != nil && !w.away.tried {
			queue = nil // hold writes back: the first reconnection may succeed
		}
		var chores <-chan time.Time
		if w.hasChores() {
			chores = idle.C
		}
		select {
		case first, ok := <-queue:
			if !ok {
				// SQLite completes its file only when the last connection closes, and a reader may linger.
				w.wiped = false
				w.wipeLog(context.WithoutCancel(ctx))
				w.leave()
				return
			}
			ops = w.gather(append(ops[:0], first))
			w.group(ctx, ops)
			clear(ops)
			w.makeRoom(ctx)
		case answer := <-w.db.scrubs:
			answer <- w.scrub(ctx)
		case answer := <-w.db.shrinks:
			answer <- w.shrink(ctx)
		case a := <-w.away.news():
			w.handleReconnect(ctx, a)
		case <-w.away.left(ctx):
			w.leave()
		case <-chores:
			if ctx.Err() == nil { // see Leave
				w.sendHeartbeat(ctx)
				w.wipeLog(ctx)
				w.fillReserve()
			}
		}
	}
}

// hasChores reports whether the writer has something to do between writes.
func (w *writer) hasChores() bool {
	_, needsHeartbeat := w.link.(heartbeater)
	lacksReserve := !w.reserved && w.reservePath() != ""
	return needsHeartbeat || lacksReserve || !w.wiped
}

// askWriter sends a request to the writer's goroutine, and returns its answer.
func askWriter(ctx context.Context, requests chan<- chan error) error {
	answer := make(chan error, 1) // the writer does not wait for a caller that has left
	select {
	case requests <- answer:
		return <-answer
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// gather appends the queued ops, without blocking.
func (w *writer) gather(ops []*op) []*op {
	for len(ops) < maxGroup {
		select {
		case o, ok := <-w.db.queue:
			if !ok {
				return ops
			}
			ops = append(ops, o)
		default:
			return ops
		}
	}
	return ops
}

// group runs ops in one transaction and wakes their callers.
func (w *writer) group(ctx context.Context, ops []*op) {
	claimed := ops[:0]
	for _, o := range ops {
		if o.claimed.CompareAndSwap(false, true) {
			claimed = append(claimed, o)
		}
	}
	if len(claimed) > 0 {
		w.carryOut(ctx, claimed)
	}
}

// tries limits the attempts at one group.
const tries = 10

func (w *writer) carryOut(ctx context.Context, ops []*op) {
	if len(ops) == 0 {
		return
	}
	if w.away != nil {
		refuse(ops, unavailable(w.away.text))
		return
	}
	defer w.watch()()
	var (
		tx   *Tx
		note []byte
		err  error
	)
	backoff := retry.Backoff{First: time.Millisecond, Most: time.Second}
	for i := range tries {
		tx, note, err = w.transact(ctx, ops, i > 0)
		if faultOf(err) != engine.FaultAgain {
			break
		}
		w.db.log.Debug("retrying a store transaction", "error", err)
		w.rollbackGroup(ctx)
		if i > 0 { // the first failure is usually a write's own error
			time.Sleep(backoff.Next())
		}
	}
	if faultOf(err) == engine.FaultAway {
		w.beginOutage(ctx, err, ops, tx, note)
		return
	}
	if faultOf(err) == engine.FaultFull && w.retryDeletions(ctx, ops, err) {
		return
	}
	if faultOf(err) == engine.FaultFull && w.retryUrgent(ctx, ops, err) {
		return
	}
	w.finish(ctx, ops, tx, note, err)
}

// patience is how long a group may take before the writes behind it are refused.
const patience = 20 * time.Second

// watch starts a watchdog for the next group. If the group takes too long, new and queued writes are
// refused. The outcome of the group itself stays unknown.
func (w *writer) watch() (ended func()) {
	db, over := w.db, false // db.mu guards over
	t := time.AfterFunc(patience, func() {
		text := fmt.Sprintf("the store %s has not finished a write for %s: its disk hangs, or a synchronous standby "+
			"is offline", db.place, patience)
		late := false
		db.report(func(p *problems) {
			if late = !over; late {
				p.hangs = text
			}
		})
		if !late {
			return
		}
		db.log.Error("the store is not responding", "problem", text)
		for ops := w.gather(nil); len(ops) > 0; ops = w.gather(nil) { // blocked callers refill the queue
			for _, o := range ops {
				if o.claimed.CompareAndSwap(false, true) {
					refuse([]*op{o}, unavailable(text))
				}
			}
		}
	})
	return func() {
		t.Stop()
		hung := false
		db.report(func(p *problems) { hung, over, p.hangs = p.hangs != "", true, "" })
		if hung {
			db.log.Info("the store is responding again")
		}
	}
}

// finish publishes a committed group, or rolls it back if err is set, and wakes the callers.
func (w *writer) finish(ctx context.Context, ops []*op, tx *Tx, note []byte, err error) {
	if err != nil {
		refuse(ops, w.failed(ctx, err))
		return
	}
	if len(ops) > 1 || !ops[0].deletes { // A deletion may have found nothing, and so have written nothing.
		w.clearWriteProblem()
	}
	w.tree, w.epoch, w.nextJob = tx.tree, tx.epoch, tx.nextJob
	w.outputBytes += tx.outputBytes
	w.db.ChangedGroups.Add(tx.groups...)
	w.db.ChangedMachines.Add(tx.machines...)
	if note != nil {
		w.db.publish(audit.Checkpoint{LogID: w.db.LogID(), Epoch: tx.epoch, Size: tx.tree.Size(), Root: tx.tree.Root()}, note)
	}
	if onRecord := w.db.opt.OnRecord; onRecord != nil {
		for _, a := range tx.appended {
			onRecord(a)
		}
	}
	for _, o := range ops {
		close(o.done)
	}
}

// refuse fails ops with err and wakes their callers. An op with an error of its own keeps it.
func refuse(ops []*op, err error) {
	for _, o := range ops {
		if o.err == nil || faultOf(o.err) != engine.FaultNone {
			o.err = err
		}
		close(o.done)
	}
}

// transact runs the group. If the error is nil, the group is committed and each op has its own error. The
// bytes are the new checkpoint, if anything was appended. With an error, the Tx is non-nil only if the
// commit had begun.
func (w *writer) transact(ctx context.Context, ops []*op, again bool) (*Tx, []byte, error) {
	w.db.mu.Lock()
	broken, damaged := w.db.problems.forGood, w.db.problems.audit
	w.db.mu.Unlock()
	if broken != "" {
		return nil, nil, unavailable(broken)
	}
	if err := w.link.Begin(ctx, again); err != nil {
		return nil, nil, err
	}
	tx := w.newTx()
	for _, o := range ops {
		tx.op = o
		o.isRoutine = false
		tx.refused, tx.mayOwe = damaged, o.urgency != ordinary
		if o.recover {
			tx.refused = ""
		}
		if len(ops) == 1 {
			if o.err = o.fn(tx); faultOf(o.err) != engine.FaultNone {
				return nil, nil, o.err
			} else if o.err != nil {
				clear(w.jobs) // as in savepoint
				return w.newTx(), nil, w.link.Rollback(ctx)
			}
		} else if err := w.savepoint(ctx, tx, o); err != nil {
			return nil, nil, err
		}
	}
	note, err := tx.seal(ctx)
	if err == nil {
		err = w.link.Flush(ctx)
	}
	if err != nil {
		return nil, nil, err
	}
	return tx, note, w.commit(ctx)
}

func (w *writer) newTx() *Tx {
	tx := &Tx{w: w, tree: w.tree.Clone(), epoch: w.epoch, nextJob: w.nextJob}
	tx.Reader = Reader{q: tx, log: w.db.log}
	return tx
}

func (w *writer) commit(ctx context.Context) error {
	if w.db.opt.commit != nil {
		return w.db.opt.commit(ctx, w.link.Commit)
	}
	return w.link.Commit(ctx)
}

// savepoint runs one op of several. An error that it returns fails the whole group.
func (w *writer) savepoint(ctx context.Context, tx *Tx, o *op) error {
	if err := w.link.Mark(ctx); err != nil {
		return err
	}
	before := *tx
	if o.err = o.fn(tx); o.err == nil {
		o.err = w.link.Release(ctx)
	}
	if o.err == nil || faultOf(o.err) != engine.FaultNone {
		return o.err
	}
	*tx = before
	clear(w.jobs) // the cache may hold a job that is being rolled back
	return w.link.Undo(ctx)
}

// rollbackGroup rolls back the transaction.
func (w *writer) rollbackGroup(ctx context.Context) {
	clear(w.jobs)
	if w.link == nil {
		return
	}
	if err := w.link.Rollback(ctx); err != nil {
		w.db.log.Debug("rollback", "error", err) // the engine has rolled back already
	}
}

// failed rolls a group back and returns the error for its callers.
func (w *writer) failed(ctx context.Context, err error) error {
	w.rollbackGroup(ctx)
	if _, ok := errors.AsType[*call.Error](err); ok {
		return err
	}
	var text string
	f := faultOf(err)
	switch f {
	case engine.FaultFull:
		text = w.db.describeFullDisk()
	case engine.FaultFsync:
		text = fmt.Sprintf("the disk with the store %s lost data (%v); check it, then restart the overlord", w.db.place, err)
	case engine.FaultDamaged:
		text = fmt.Sprintf("the store %s is damaged (%v); stop the overlord and restore a backup", w.db.place, err)
	case engine.FaultIO:
		text = fmt.Sprintf("the store %s cannot be written (%v)", w.db.place, err)
	case engine.FaultFenced:
		text = fmt.Sprintf("the store %s was written by somebody else, or is an older copy now (%v); the overlord restarts and checks it", w.db.place, err)
	case engine.FaultAgain:
		return unavailable(fmt.Sprintf("the store %s had to retry this write %d times (%v); another program is using its tables", w.db.place, tries, err))
	default:
		w.db.log.Error("store transaction failed", "error", err)
		return fmt.Errorf("write to the store: %w", err)
	}
	w.reportWriteProblem(text, err)
	if f == engine.FaultFsync || f == engine.FaultFenced {
		w.db.report(func(p *problems) { p.forGood = text })
	}
	if f == engine.FaultFenced && !await.Closed(w.db.fenced) {
		close(w.db.fenced)
	}
	return unavailable(text)
}

// reportWriteProblem makes text the store's problem until a group is committed.
func (w *writer) reportWriteProblem(text string, err error) {
	now := w.db.opt.Now()
	isStillFull := w.failing && !w.db.hasFreeSpace()
	isReminderDue := now.Sub(w.told).Abs() >= tellFault && !isStillFull
	if text != w.toldText || isReminderDue {
		w.db.log.Error("the store is not accepting writes", "problem", text, "error", err)
		w.told, w.toldText, w.failing = now, text, true
	}
	w.db.report(func(p *problems) { p.write = text })
}

// clearWriteProblem clears the write problem.
func (w *writer) clearWriteProblem() {
	w.db.report(func(p *problems) { p.write = "" })
	if w.failing && w.db.hasFreeSpace() { // On a full disk, the next write may well fail again.
		w.failing = false
		w.db.log.Info("the store is accepting writes again")
	}
}

func (w *writer) close() error {
	if w.link == nil {
		return nil
	}
	return w.link.Close()
}

// Tx is a write in progress. It is valid only until the function that received it returns. Its read
// methods see the transaction's own writes.
type Tx struct {
	Reader
	w       *writer
	tree    *audit.Tree // before leaves
	epoch   uint64
	nextJob int64
	op      *op    // op is the write that runs now.
	refused string // why no leaf may be appended; empty: it may
	mayOwe  bool   // the write is urgent, so a refused record waits; see owe

	// These are written when the group is sealed. They only grow, so restoring their lengths undoes an op.
	leaves  []audit.Row
	outputs []output

	outputBytes int64    // change of the kept outputs
	groups      []string // names of the machine groups that changed
	machines    []string // machines is for DB.ChangedMachines.

	appended []Appended // appended is for Options.OnRecord.

	injector Injector // This is nil outside of tests.
}

// output is what one write added to the outputs of a job.
type output struct{ job, bytes int64 }

// QueryContext implements scan.Querier. Cancelling ctx does not interrupt it: the transaction is shared.
func (tx *Tx) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	if err := tx.injectedFault(); err != nil {
		return nil, err
	}
	return tx.w.link.QueryContext(context.WithoutCancel(ctx), query, args...)
}

// exec writes; see QueryContext.
func (tx *Tx) exec(ctx context.Context, query string, args ...any) error {
	if err := tx.injectedFault(); err != nil {
		return err
	}
	if err := tx.w.link.Exec(context.WithoutCancel(ctx), query, args...); err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	return nil
}

// ExecCount writes and returns the number of changed rows.
func (tx *Tx) execCount(ctx context.Context, query string, args ...any) (int64, error) {
	if err := tx.injectedFault(); err != nil {
		return 0, err
	}
	n, err := tx.w.link.ExecCount(context.WithoutCancel(ctx), query, args...)
	if err != nil {
		return 0, fmt.Errorf("write to the store: %w", err)
	}
	return n, nil
}

// insert writes rows whose values are concatenated in args. The link takes ownership of args.
func (tx *Tx) insert(ctx context.Context, t engine.Into, args []any) error {
	if err := tx.injectedFault(); err != nil {
		return err
	}
	if err := tx.w.link.Insert(context.WithoutCancel(ctx), t, args); err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	return nil
}

// upsert stores a row, replacing any that has the same values in the key columns.
func (tx *Tx) upsert(ctx context.Context, table, key string, columns []column.Column) error {
	statement, values := column.Upsert(table, key, columns)
	return tx.exec(ctx, statement, values...)
}

package store

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/seal"
)

// Options are what a store needs besides its file.
type Options struct {
	Log      *slog.Logger       // nil: discarded
	Now      func() time.Time   // nil: time.Now
	LogID    string             // of the audit log; empty: the stored one, or a new one for a new store. Another than the stored one is refused.
	Overlord string             // required; its name goes into checkpoints and into the records of results
	LogKey   ed25519.PrivateKey // required; signs the checkpoints
	LogKeys  []audit.LogKey     // further keys that may have signed this log: of overlords that share it, of former keys

	// Outside gives the newest checkpoint kept outside the database, a signed note; nil,
	// as without it: none is there, which a store with records reports as a problem. It is asked when Open
	// has the database: while that waited another host may have told of a newer one.
	Outside func() ([]byte, error)
	// OnCheckpoint keeps a signed checkpoint outside the database, durably. It
	// is called after commits, one call at a time; when checkpoints come faster
	// than it returns, only with the newest. Nil: they are not kept.
	OnCheckpoint func(note []byte) error

	// Standby makes Open wait while another overlord has the database, and is told why it
	// waits, each time that it has looked. Nil: that is an error.
	Standby func(text string)

	Reserve   int64 // bytes that are held beside a SQLite file for Urgent writes, at most 1/16 of its disk; 0: none
	MaxOutput int64 // bytes of kept outputs of closed jobs, after which the oldest are dropped; 0: 2 GiB

	commit func(ctx context.Context, commit func(context.Context) error) error // in its place; for tests of what a disk can do
}

func (o *Options) outside() ([]byte, error) {
	if o.Outside == nil {
		return nil, nil
	}
	return o.Outside()
}

// DB is an open store. Its methods are safe for concurrent use; those that
// read see what is committed.
type DB struct {
	reader
	place  string // for people
	engine engine
	opt    Options
	log    *slog.Logger
	signer *audit.Signer
	pool   readers
	writer *writer

	queue   chan *op    // of one group: what the writer takes next
	kept    []byte      // what Options.Outside gave, at the start
	latest  chan []byte // of one: the checkpoint to be kept outside
	running sync.WaitGroup
	fenced  chan struct{} // see Fenced
	giveUp  func()        // see Leave

	keeping sync.Mutex // held while a checkpoint is kept outside

	closing sync.RWMutex // held for reading while an op is put into queue
	closed  bool

	mu       sync.Mutex
	problems problems
	head     audit.Checkpoint // newest committed
	headNote []byte

	sealKey seal.Key // of the arguments of open jobs
}

// problems are what a human must hear of; empty: nothing.
type problems struct {
	forGood string // until restart
	write   string // until a group is committed
	hangs   string // until the present group ends
	outside string // until a checkpoint is kept outside
	audit   string // until Recover

	away time.Time // since when the database is; zero: it is not
}

// readerConns is how many connections read.
const readerConns = 4

// Open opens the store in a place: the path of a SQLite file, which is made with
// mode 0600 when it is not there, or the URL of a database (see IsURL). What is
// wrong with the place, or with its schema, is an error; what is wrong with the
// audit log is not: see AuditProblem. The caller holds the lock that keeps other
// processes away from a file, and closes the DB.
func Open(ctx context.Context, place string, opt Options) (*DB, error) {
	e, err := engineOf(place)
	if err != nil {
		return nil, err
	}
	db, err := open(ctx, e, opt)
	if err != nil {
		switch faultOf(err) {
		case faultDamaged:
			err = fmt.Errorf("the file is damaged or is no database; move it away and restore a back-up, then: dominion audit recover: %w", err)
		case faultFull:
			err = fmt.Errorf("the disk under it is full; free some room: %w", err)
		case faultAway:
			err = fmt.Errorf("it does not answer; start it, or mend the way to it: %w", err)
		}
		return nil, fmt.Errorf("open store %s: %w", e, err)
	}
	return db, nil
}

func open(ctx context.Context, e engine, opt Options) (_ *DB, err error) {
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	if opt.MaxOutput == 0 {
		opt.MaxOutput = 2 << 30
	}
	db := &DB{place: e.String(), engine: e, opt: opt, log: opt.Log, queue: make(chan *op, maxGroup), latest: make(chan []byte, 1), fenced: make(chan struct{})}
	if db.sealKey, err = seal.NewKey(opt.LogKey); err != nil {
		return nil, err
	}
	if p, ok := e.(*postgres); ok {
		p.standby, p.opens = opt.Standby, db.opensFirst
	}
	w := &writer{db: db, jobs: make(map[call.JobID]int64)}
	db.writer = w
	defer func() {
		if err != nil {
			err = errors.Join(err, db.closeAll())
		}
	}()
	if w.link, err = e.link(ctx); err != nil {
		return nil, err
	}
	if db.kept, err = opt.outside(); err != nil {
		return nil, err
	}
	if err = migrate(ctx, e, w.link.raw()); err != nil {
		return nil, err
	}
	if err = w.link.ready(ctx); err != nil {
		return nil, err
	}
	defer talk(ctx, w.link)()
	if db.pool, err = e.readers(ctx); err != nil {
		return nil, err
	}
	db.q = db.pool
	if err = db.loadLog(ctx); err != nil {
		return nil, err
	}
	if w.outputBytes, err = one(ctx, db.q, scanInt, "outputs", "SELECT coalesce(sum(output_bytes), 0) FROM jobs"); err != nil {
		return nil, err
	}
	run, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	db.giveUp = giveUp
	db.running.Go(func() { w.run(run) })
	db.running.Go(db.keepOutside)
	return db, nil
}

// leaveTime is for writes that are under way when the process wants to end.
const leaveTime = 5 * time.Second

// Leave is called before Close, while there may still be those who wait for a write. What a
// database has not ended leaveTime later is given up, and nothing more is written: nobody
// can say whether that write is there, and its waiters are told so.
func (db *DB) Leave() {
	if _, ok := db.engine.(returner); ok { // nothing interrupts a disk
		time.AfterFunc(leaveTime, db.giveUp)
	}
}

// Close takes no new writes, finishes those that wait, keeps the newest
// checkpoint outside, and closes the files.
func (db *DB) Close() error {
	db.closing.Lock()
	if db.closed {
		db.closing.Unlock()
		return nil
	}
	db.closed = true
	close(db.queue)
	db.closing.Unlock()
	db.Leave()
	db.running.Wait()
	db.giveUp()
	return db.closeAll()
}

func (db *DB) closeAll() error {
	err := db.writer.close()
	if db.pool != nil {
		err = errors.Join(db.pool.close(), err) // first: the last to leave a SQLite file tidies it up
	}
	return err
}

// Fenced is closed when another overlord has taken the store over: nothing that this DB
// is given will be written.
func (db *DB) Fenced() <-chan struct{} { return db.fenced }

// LogID names the audit log that belongs to this store.
func (db *DB) LogID() string { return db.signer.Key().LogID }

// Problem says why the store takes no writes, or did not take the last ones,
// or can't keep checkpoints outside; empty: all is well.
func (db *DB) Problem() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	for _, p := range []string{db.problems.forGood, db.problems.hangs, db.problems.write, db.problems.outside} {
		if p != "" {
			return p
		}
	}
	return ""
}

// Away says for how long the database has not been reached; 0: it is there, as far as is
// known. One that hangs counts when it has done so for 20 s.
func (db *DB) Away() time.Duration {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.problems.away.IsZero() {
		return 0
	}
	return time.Since(db.problems.away)
}

// A warner is an engine that can be set up so that it works, but is not safe.
type warner interface {
	warning(ctx context.Context, q querier) (string, error)
}

// Warning says how the database can lose what it acknowledged, or be read by others,
// although it works now; empty: nothing is known of that.
func (db *DB) Warning(ctx context.Context) string {
	e, ok := db.engine.(warner)
	if !ok {
		return ""
	}
	text, err := e.warning(ctx, db.q)
	if err != nil { // it is away, or another kind of server
		db.log.Debug("standbys of the database not known", "error", err)
	}
	return text
}

// AuditProblem says what is wrong with the audit log as found at the start;
// empty: nothing. While there is a problem, no leaf is appended, so orders and
// enrolments are refused, until Recover. Reads and Verify work.
func (db *DB) AuditProblem() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.problems.audit
}

// Checkpoint returns the newest committed checkpoint and its signed note.
func (db *DB) Checkpoint() (audit.Checkpoint, []byte) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.head, db.headNote
}

func (db *DB) report(change func(*problems)) {
	db.mu.Lock()
	defer db.mu.Unlock()
	change(&db.problems)
}

// outsideEvery is how far apart checkpoints are kept outside: one costs a sync of a
// file, as much as the transaction itself on most disks.
const outsideEvery = 3 * time.Second

// keepOutside hands checkpoints to OnCheckpoint until the writer ends: the first at
// once, and of those that follow close upon it the newest.
func (db *DB) keepOutside() {
	var last time.Time
	for note := range db.latest {
		note = db.newest(note, time.Until(last.Add(outsideEvery)))
		last = time.Now()
		if db.outside(note) != nil { // reported; the next one shows whether it is mended
			last = time.Time{}
		}
	}
}

// newest waits that long, or until the writer ends, for newer checkpoints than note.
func (db *DB) newest(note []byte, wait time.Duration) []byte {
	if wait <= 0 {
		return note
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	for {
		select {
		case n, ok := <-db.latest:
			if !ok {
				return note
			}
			note = n
		case <-t.C:
			return note
		}
	}
}

func (db *DB) outside(note []byte) error {
	if db.opt.OnCheckpoint == nil {
		return nil
	}
	db.keeping.Lock()
	defer db.keeping.Unlock()
	head, _ := db.Checkpoint()
	if c, err := audit.PeekCheckpoint(note); err == nil && c.Epoch < head.Epoch { // Recover keeps a newer one
		return nil
	}
	err := db.opt.OnCheckpoint(note)
	text := ""
	if err != nil {
		text = fmt.Sprintf("the newest audit checkpoint cannot be kept outside the database: %v", err)
		db.log.Error("audit checkpoint not kept outside the database", "error", err)
	}
	db.report(func(p *problems) { p.outside = text })
	return err
}

// publish makes a committed checkpoint the newest one.
func (db *DB) publish(c audit.Checkpoint, note []byte) {
	db.mu.Lock()
	db.head, db.headNote = c, note
	db.mu.Unlock()
	select {
	case <-db.latest: // an older one that nobody took yet
	default:
	}
	db.latest <- note
}

// unavailable is the error of writes while the store takes none.
func unavailable(text string) error { return &call.Error{Code: call.Unavailable, Detail: text} }

func newLogID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	return hex.EncodeToString(b[:])
}

package audit

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"

	"dominion/internal/sys/framelog"
)

// FileLogOptions are the limits of a FileLog.
type FileLogOptions struct {
	Segment  int64        // bytes after which a new file starts; 0: 16 MiB
	Keep     int64        // total bytes above which the oldest file is removed; 0: 256 MiB
	SetAside bool         // move a damaged log to a subdirectory and start a new one, instead of failing
	Log      *slog.Logger // nil: discarded
}

// FileLog is a minion's log of the calls it ran, in a directory of its own. Its leaves are MinionRecords.
// Append returns once the leaf is on disk, and concurrent appends share one fsync. AppendUnsynced leaves that
// to a later call. A FileLog starts no goroutine and is safe for concurrent use.
//
// Each file is named after the index of its first leaf, in 20 digits. It begins with the tree of all
// earlier leaves, so older files can be removed. See filelog_file.go for the format.
type FileLog struct {
	opt    FileLogOptions
	dir    *os.Root
	writer *framelog.Writer[batch]

	// Guarded by the writer's lock.
	file   *os.File
	offset int64  // in file, after the last synced frame
	tail   []byte // the unsynced frame that the file has at offset; nil: none

	mu       sync.Mutex
	id       string
	tree     *Tree
	files    []segment // oldest first
	unsynced batch     // the leaves after tree; changed by the holder of the writer's lock
	carried  []byte    // the result of Unsynced; it lacks the leaves of a sync that is under way
	notes    []string
}

type segment struct {
	first int64 // index of its first leaf
	size  int64 // bytes; for the last file, only the durable ones
}

// batch holds the leaves that share one fsync.
type batch struct {
	payload []byte
	hashes  []Hash
	first   int64 // index of the first leaf, set when the batch is written
}

// OpenFileLog opens or creates the log in the directory path, which it creates with mode 0700. It cuts off
// a write that a crash left unfinished, and reports that to opt.Log and in Notes. Any other damage is a
// *DamageError, unless SetAside is set.
func OpenFileLog(path string, opt FileLogOptions) (*FileLog, error) {
	if opt.Segment == 0 {
		opt.Segment = 16 << 20
	}
	if opt.Keep == 0 {
		opt.Keep = 256 << 20
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("open audit log: %w", err)
	}
	dir, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("open audit log: %w", err)
	}
	l := &FileLog{opt: opt, dir: dir}
	l.writer = framelog.NewWriter(framelog.Options[batch]{Name: "audit log", Log: opt.Log, Commit: l.write})
	err = l.load()
	if damage, ok := errors.AsType[*DamageError](err); ok && opt.SetAside {
		err = l.setAside(damage)
	}
	if err != nil {
		_ = dir.Close() // err matters more
		return nil, fmt.Errorf("open audit log %s: %w", path, err)
	}
	return l, nil
}

// Append adds a leaf and returns its index once it is on disk. On a full disk the error has code
// Unavailable, and a later Append may succeed. After an fsync error every Append fails until the log is
// reopened.
func (l *FileLog) Append(r *MinionRecord) (int64, error) {
	leaf, err := EncodeMinion(r)
	if err != nil {
		return 0, fmt.Errorf("append to audit log: %w", err)
	}
	var place int
	b, err := l.writer.Append(func(b *batch) bool {
		place = len(b.hashes)
		fits := place == 0 || len(b.payload)+len(leaf)+4 <= maxPayload
		if fits {
			b.add(leaf)
		}
		return fits
	})
	if err != nil {
		return 0, fmt.Errorf("append to audit log: %w", err)
	}
	return b.first + int64(place), nil
}

// write makes a batch durable, and with it the unsynced leaves; the caller holds the lock.
func (l *FileLog) write(b *batch) error {
	if err := l.extendTail(b); err != nil {
		return err
	}
	if err := l.writer.CheckSync(l.file.Sync()); err != nil {
		return err
	}
	l.offset, l.tail = l.offset+int64(len(l.tail)), nil

	l.mu.Lock()
	defer l.mu.Unlock()
	var buf []Hash
	for _, h := range l.unsynced.hashes {
		buf = l.tree.Append(buf[:0], h)
	}
	l.unsynced, l.carried = batch{}, nil
	l.files[len(l.files)-1].size = l.offset
	return nil
}

// extendTail writes the unsynced frame again, with the leaves of b at its end. So a crash can tear only the last frame
// of the file. After an error the file is as it was. The caller holds the lock.
func (l *FileLog) extendTail(b *batch) error {
	if err := l.writer.Broken(); err != nil {
		return err
	}
	l.mu.Lock()
	tree := l.tree.Clone()
	l.mu.Unlock()
	if l.offset >= l.opt.Segment && l.tail == nil {
		if err := l.rotate(tree); err != nil {
			return err
		}
	}

	b.first = tree.Size() + int64(len(l.unsynced.hashes))
	payload := slices.Concat(l.unsynced.payload, b.payload)
	frame := frameOf(tree.Size(), payload)
	if err := l.writer.WriteFrame(l.file, l.offset, frame, l.tail); err != nil {
		return err
	}
	l.tail = frame

	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsynced = batch{payload: payload, hashes: append(l.unsynced.hashes, b.hashes...)}
	return nil
}

// Size returns the number of leaves ever appended.
func (l *FileLog) Size() int64 {
	l.syncForReader()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tree.Size()
}

// First returns the index of the oldest leaf that is still kept.
func (l *FileLog) First() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.files[0].first
}

// LogID returns the log's id, which changes when a damaged log is set aside.
func (l *FileLog) LogID() string { return l.id }

// Notes returns readable descriptions of the repairs made when the log was opened.
func (l *FileLog) Notes() []string { return l.notes }

// Checkpoint returns the current id, size and root. The epoch is always 0.
func (l *FileLog) Checkpoint() Checkpoint {
	l.syncForReader()
	l.mu.Lock()
	defer l.mu.Unlock()
	return Checkpoint{LogID: l.id, Size: l.tree.Size(), Root: l.tree.Root()}
}

// Close waits for the batch being written, syncs what is unsynced, and closes the files. Later Appends fail.
func (l *FileLog) Close() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	err := l.syncTail()
	l.writer.Close()
	return errors.Join(err, l.file.Close(), l.dir.Close())
}

func newLogID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	return hex.EncodeToString(b[:])
}

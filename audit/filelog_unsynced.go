package audit

import (
	"bytes"
	"fmt"
)

// maxUnsynced bounds the bytes of the unsynced leaves, which each AppendUnsynced writes again.
const maxUnsynced = 4 << 10

// AppendUnsynced adds a leaf to the file, usually without an fsync. The leaf survives the end of this process, but not
// a power cut. So the caller must store the result of Unsynced durably, as part of a write that it syncs anyway, and
// give it to Restore after the next OpenFileLog. Errors are those of Append.
//
// No checkpoint has such a leaf before it is on disk, because each method that reads the log syncs it first.
func (l *FileLog) AppendUnsynced(r *MinionRecord) error {
	leaf, err := EncodeMinion(r)
	if err != nil {
		return fmt.Errorf("append to audit log: %w", err)
	}
	var b batch
	b.add(leaf)

	l.writer.Lock()
	defer l.writer.Unlock()
	if len(l.unsynced.payload)+len(b.payload) > maxUnsynced {
		err = l.write(&b)
	} else if err = l.extendTail(&b); err == nil {
		l.carryUnsynced()
	}
	if err != nil {
		return fmt.Errorf("append to audit log: %w", err)
	}
	return nil
}

// Unsynced returns the leaves that are not synced yet, or nil: the log's id, a newline, and their frame. It never waits
// for the disk. The caller must not change the bytes.
func (l *FileLog) Unsynced() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.carried
}

// carryUnsynced lets Unsynced return all unsynced leaves. The caller holds the lock.
func (l *FileLog) carryUnsynced() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.carried = append([]byte(l.id+"\n"), frameOf(l.tree.Size(), l.unsynced.payload)...)
}

// Restore appends those leaves of an earlier Unsynced that a power cut has taken from the log. Call it before any
// Append. It ignores the leaves of another log. If the disk is full, the leaves stay unsynced and go out with the next.
// Malformed bytes give an error that wraps ErrFile.
func (l *FileLog) Restore(unsynced []byte) error {
	id, frame, _ := bytes.Cut(unsynced, []byte("\n"))
	if string(id) != l.id {
		return nil
	}
	first, leaves, size, err := parseFrame(frame)
	if err == nil && size > frameHeader+maxUnsynced {
		err = fmt.Errorf("%w: %d unsynced bytes", ErrFile, size)
	}
	if err != nil {
		return fmt.Errorf("restore the end of the audit log: %w", err)
	}

	kept := l.Size() - first
	if kept < 0 || kept >= int64(len(leaves)) {
		return nil
	}
	l.opt.Log.Warn("audit log restored from the journal", "records", int64(len(leaves))-kept)

	l.writer.Lock()
	defer l.writer.Unlock()
	l.mu.Lock()
	for _, leaf := range leaves[kept:] {
		l.unsynced.add(leaf)
	}
	l.mu.Unlock()
	l.carryUnsynced()
	return l.syncTail()
}

// Sync returns once all leaves are on disk. Errors are those of Append.
func (l *FileLog) Sync() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	return l.syncTail()
}

// syncTail syncs the leaves of AppendUnsynced, if there are any. The caller holds the lock.
func (l *FileLog) syncTail() error {
	if l.carried == nil {
		return nil
	}
	return l.write(new(batch))
}

// syncForReader lets a reader see all leaves. After an error it sees those on disk, and the next Append reports it.
func (l *FileLog) syncForReader() {
	if l.Unsynced() != nil {
		_ = l.Sync()
	}
}

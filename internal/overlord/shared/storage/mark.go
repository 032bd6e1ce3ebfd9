package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"dominion/audit"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// A mark is the file beside the store that holds its newest checkpoint. Unlike the file checkpoint it never lags,
// and no backup contains it, so it shows a store that was put back. It has a fixed size and is overwritten in
// place: that needs no free disk, and no fsync on the path of an order.
type mark struct {
	mu   sync.Mutex
	file *os.File // nil: the mark is left as it is
}

// readMark returns the checkpoint in the mark, or nil.
func readMark(dir *pki.Dir) []byte {
	b, _ := dir.ReadFile(statedir.Mark) // a mark that cannot be read proves nothing
	if b = bytes.TrimRight(b, "\x00"); len(b) == 0 {
		return nil
	}
	return b
}

// follow writes a checkpoint, and lets write replace it from now on.
func (m *mark) follow(dir *pki.Dir, newest func() []byte) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file == nil {
		if m.file, err = dir.Root().OpenFile(statedir.Mark, os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	return m.writeLocked(newest())
}

func (m *mark) write(note []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file != nil {
		_ = m.writeLocked(note) // the commit stands, and an older mark still shows most restores
	}
}

func (m *mark) writeLocked(note []byte) error {
	var padded [audit.MaxNote]byte
	copy(padded[:], note)
	_, err := m.file.WriteAt(padded[:], 0)
	return err
}

// freeze leaves the mark as it is.
func (m *mark) freeze() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file != nil {
		m.file.Close()
		m.file = nil
	}
}

func exists(dir *pki.Dir, name string) bool {
	_, err := dir.Root().Stat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

// checkMayCreate refuses a new store to an overlord that has had one: it would let every revoked operator in.
func checkMayCreate(dir *pki.Dir) error {
	outside, err := ReadCheckpoint(dir)
	if err != nil || exists(dir, statedir.StoreLost) {
		return err
	}
	for _, note := range [][]byte{readMark(dir), outside} {
		if c, err := audit.PeekCheckpoint(note); err == nil && c.Size > 0 {
			return fmt.Errorf("the store is missing or empty, but this overlord previously had one with %d audit "+
				"records; check the store setting in the configuration, or restore a backup: dominion restore FILE; "+
				"if you have no backup, start with an empty store: touch %s", c.Size,
				filepath.Join(dir.Path(), statedir.StoreLost))
		}
	}
	return nil
}

package confd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"
)

const (
	pollEvery = 100 * time.Millisecond
	// settled is how old a file's timestamp must be before we trust a later change to alter it.
	settled = 2 * time.Second
	// goneAfter is how many consecutive polls must miss the file before its data is dropped. A program
	// that replaces the file may remove it first.
	goneAfter = 3
)

// Follower keeps a server's data in sync with a file.
type Follower struct{ follower }

// Load loads a file into the server and returns a Follower for later changes. It returns no error: without
// valid data, the server answers with the reason.
func (s *Server) Load(path string) *Follower {
	f := &Follower{follower{s: s, path: path}}
	f.pollFile()
	return f
}

// Follow reloads the file within 0.1 s of each change, until ctx ends. A broken version is logged and does
// not replace good data. Removing the file drops the data, as in Ganeti, where a machine loses the file
// when it stops being a candidate. Polling, unlike inotify, also works behind a symbolic link and on a
// network file system.
func (f *Follower) Follow(ctx context.Context) {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			f.pollFile()
		}
	}
}

type follower struct {
	s    *Server
	path string

	seen   version
	young  bool // the timestamp is too recent to reveal another change
	sum    [sha256.Size]byte
	have   bool // sum is set
	misses int
	last   string // the last error logged
}

// version identifies one state of a file.
type version struct {
	dev, inode   uint64
	size         int64
	mtime, ctime int64 // in nanoseconds
}

func versionOf(info fs.FileInfo) version {
	v := version{size: info.Size(), mtime: info.ModTime().UnixNano()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		v.dev, v.inode, v.ctime = uint64(st.Dev), st.Ino, ctimeOf(st)
	}
	return v
}

// young reports whether a further change could leave the timestamps as they are.
func (v version) young() bool { return time.Since(time.Unix(0, max(v.mtime, v.ctime))).Abs() < settled }

// sameContent reports whether the file is the one that was read last, without holding it in memory.
func (f *follower) sameContent() bool {
	file, err := os.Open(f.path)
	if err != nil {
		return false
	}
	defer file.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.LimitReader(file, MaxConfig+1))
	return err == nil && bytes.Equal(h.Sum(nil), f.sum[:])
}

// pollFile reads the file if it may have changed.
func (f *follower) pollFile() {
	info, err := os.Stat(f.path)
	if err != nil {
		f.missing(err)
		return
	}
	f.misses = 0
	if v := versionOf(info); v == f.seen && !f.young {
		return
	}
	if versionOf(info) == f.seen && f.have && f.sameContent() {
		f.young = f.seen.young()
		return
	}
	b, v, err := readVersion(f.path)
	if err != nil {
		f.missing(err)
		return
	}
	f.seen, f.young = v, v.young()
	sum := sha256.Sum256(b)
	if f.have && sum == f.sum {
		return
	}
	f.sum, f.have = sum, true
	f.take(b)
}

// take parses the file's content and gives it to the server.
func (f *follower) take(b []byte) {
	c, err := parseVersion(b, f.s.Data())
	if err == nil {
		f.s.SetData(c)
		f.last = ""
		f.s.log.Info("cluster data loaded", "file", f.path, "serial", c.Serial(), "nodes", c.Nodes())
		return
	}
	if old := f.s.Data(); old != nil {
		if !f.alreadyLogged(err) {
			f.s.log.Error("cluster data broken; serving the last good version", "file", f.path, "error", err, "serial", old.Serial())
		}
		return
	}
	f.s.SetError(fmt.Sprintf("Cannot load configuration from %s: %v", f.path, err))
	if !f.alreadyLogged(err) {
		f.s.log.Error("cluster data broken; there is no good version to serve", "file", f.path, "error", err)
	}
}

// missing handles a file that cannot be read.
func (f *follower) missing(err error) {
	if f.misses++; f.misses < goneAfter && f.s.Data() != nil {
		return
	}
	why := err
	var pe *fs.PathError
	if errors.As(err, &pe) {
		why = pe.Err
	}
	text := fmt.Sprintf("Failure during configuration update: %s: getFileStatus: %v", f.path, why)
	if errors.Is(err, fs.ErrNotExist) {
		text = fmt.Sprintf("Failure during configuration update: %s: getFileStatus: does not exist (No such file or directory)", f.path)
	}
	f.s.SetError(text)
	f.seen, f.have = version{}, false
	if !f.alreadyLogged(err) {
		f.s.log.Error("cluster data cannot be read", "file", f.path, "error", err)
	}
}

// alreadyLogged reports whether err repeats the last logged error, and remembers it.
func (f *follower) alreadyLogged(err error) bool {
	before := f.last
	f.last = err.Error()
	return f.last == before
}

// readVersion returns a file's content and version.
func readVersion(path string) ([]byte, version, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, version{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, version{}, err
	}
	if !info.Mode().IsRegular() {
		return nil, version{}, &fs.PathError{Op: "read", Path: path, Err: errors.New("it is not a regular file")}
	}
	b := bytes.NewBuffer(make([]byte, 0, min(info.Size(), MaxConfig+1)+bytes.MinRead)) // growing would need twice the room
	_, err = b.ReadFrom(io.LimitReader(file, MaxConfig+1))
	return b.Bytes(), versionOf(info), err
}

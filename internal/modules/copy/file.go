package copy

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/fileop"
	"dominion/internal/modules/place"
)

// partName returns the temporary name of a file that is being written.
func partName(d blob.Digest) string {
	return place.DraftPrefix + "copy-" + hex.EncodeToString(d[:8]) + ".part"
}

func sumOf(b []byte) blob.Digest { return sha256.Sum256(b) }

// limited is a buffer with a size limit.
type limited struct {
	buf bytes.Buffer
	max int64
}

// Write implements io.Writer.
func (l *limited) Write(b []byte) (int, error) {
	if int64(l.buf.Len()+len(b)) > l.max {
		return 0, errors.New("larger than announced")
	}
	return l.buf.Write(b)
}

// file creates or updates a regular file.
func (p *putter) file(at *place.Place, e *blob.Entry) error {
	done := p.have + e.Size
	defer func() { p.have = done; p.reportProgress(false) }()
	old, err := at.Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		return p.replace(at, change{entry: e, content: true})
	}
	if err != nil {
		return err
	}
	if err := place.Regular(old); err != nil {
		return fmt.Errorf("write %s: %w", at.Path(), err)
	}
	same, err := p.same(at, old, e)
	if err != nil {
		return err
	}
	c := change{entry: e, old: old, content: !same}
	if same {
		if c.to = p.wanted(e, old, false); c.settled() {
			return nil
		}
		if done, err := p.fixMetadata(at, c); done || err != nil {
			return err
		}
	}
	return p.replace(at, c)
}

// replace rewrites a file, unless this is a dry run, and records the change.
func (p *putter) replace(at *place.Place, c change) error {
	c.to = p.wanted(c.entry, c.old, true)
	if err := p.compare(at, &c); err != nil {
		return err
	}
	if p.batch != nil && c.entry.Size <= blob.MaxPacked {
		return p.addToBatch(at, c)
	}
	if !p.in.DryRun {
		if err := p.write(at, c); err != nil {
			return err
		}
	}
	p.recordWritten(c)
	return nil
}

func (p *putter) recordWritten(c change) {
	p.record(c)
	p.out.Bytes += c.entry.Size
}

// same reports whether a file already has the wanted content. Unless the order asks for a checksum, an
// equal size and mtime are enough.
func (p *putter) same(at *place.Place, info fs.FileInfo, e *blob.Entry) (bool, error) {
	if info.Size() != e.Size {
		return false, nil
	}
	if !p.in.Checksum && info.ModTime().UnixNano() == e.Mtime {
		return true, nil
	}
	f, _, err := at.File(os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := p.hash(sum, f, e.Size+1); err != nil {
		return false, err
	}
	return blob.Digest(sum.Sum(nil)) == *e.Digest, nil
}

// hash reads at most n bytes into sum.
func (p *putter) hash(sum hash.Hash, f io.Reader, n int64) (int64, error) {
	var read int64
	for r := io.LimitReader(f, n); ; {
		if p.ctx.Err() != nil {
			return read, context.Cause(p.ctx)
		}
		k, err := r.Read(p.buf)
		sum.Write(p.buf[:k])
		read += int64(k)
		if errors.Is(err, io.EOF) {
			return read, nil
		}
		if err != nil {
			return read, err
		}
	}
}

// fixMetadata sets the mode, owner and mtime of a file whose content is right. It returns false if the file must
// be rewritten instead, which happens in two cases in an untrusted directory. A file with other hard links
// may be someone else's. A file that would gain setuid or setgid rights may have been planted, with the
// same size and mtime or just after its content was read.
func (p *putter) fixMetadata(at *place.Place, c change) (bool, error) {
	f, info, err := at.File(os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer f.Close()
	grants := c.to.mode&setID != 0 && c.to != accessOf(info)
	if !at.Trusted && (place.Links(info) != 1 || grants) {
		return false, nil
	}
	if !p.in.DryRun {
		if err := c.to.apply(f, accessOf(info), c.entry.Mtime); err != nil {
			return true, fmt.Errorf("change %s: %w", at.Path(), err)
		}
	}
	p.record(c)
	return true, nil
}

// write rewrites a file. If the transfer breaks, it keeps the received part. After a write error, such as
// a full disk, it discards that part.
func (p *putter) write(at *place.Place, c change) error {
	e := c.entry
	d, err := p.lockDraft(at, e, c.to.uid)
	if err != nil {
		return err
	}
	defer d.Discard()
	w := &writer{p: p, file: d.File, sparse: e.Sparse, sum: sha256.New(), began: p.have}
	if err := w.resume(e); err != nil {
		return fmt.Errorf("write %s: %w", at.Path(), err)
	}
	if err := p.pull(*e.Digest, e.Size, w.have, w); err != nil {
		if _, ours := errors.AsType[*writeError](err); ours {
			return fmt.Errorf("write %s: %w", at.Path(), err)
		}
		if w.have > 0 {
			err = errors.Join(err, d.Keep())
		}
		return &transferError{fmt.Errorf("write %s: %w", at.Path(), err)}
	}
	if got := blob.Digest(w.sum.Sum(nil)); got != *e.Digest {
		return call.Errorf(call.Failed, "write %s: the received bytes do not match %s", at.Path(), e.Digest)
	}
	if err := d.File.Truncate(e.Size); err != nil {
		return fmt.Errorf("write %s: %w", at.Path(), err)
	}
	return d.Commit(p.wantedNow(at, c).draftAs(e))
}

// Limits of the wait for another copy that is writing the same file. A copy that the overlord has
// abandoned ends soon.
const (
	alonePatience = time.Minute
	aloneEvery    = 50 * time.Millisecond
	goneTries     = 20
)

// lockDraft creates or resumes a file's draft and locks it. It waits while another copy writes the draft.
func (p *putter) lockDraft(at *place.Place, e *blob.Entry, uid int) (*place.Draft, error) {
	gone := 0
	for began := time.Now(); ; {
		d, err := at.Resume(partName(*e.Digest))
		waited := time.Since(began)
		if errors.Is(err, fs.ErrNotExist) { // another copy has just renamed the draft, or the directory is gone
			gone++
		}
		busy := errors.Is(err, place.ErrKind) && draftBeingCommitted(at, e, uid) || errors.Is(err, fs.ErrNotExist) && gone <= goneTries
		if err != nil && (!busy || waited > alonePatience) {
			return nil, err
		}
		if err == nil {
			err = unix.Flock(int(d.File.Fd()), unix.LOCK_EX|unix.LOCK_NB)
			if info, statErr := d.File.Stat(); err == nil && statErr == nil && place.Links(info) == 1 {
				return d, nil
			}
			d.File.Close() // not Discard: the draft belongs to the other copy
			if err != nil && !errors.Is(err, unix.EWOULDBLOCK) || waited > alonePatience {
				return nil, call.Errorf(call.Busy, "write %s: another copy is writing the same file", at.Path())
			}
		}
		t := time.NewTimer(aloneEvery)
		select {
		case <-t.C:
		case <-p.ctx.Done():
			t.Stop()
			return nil, context.Cause(p.ctx)
		}
	}
}

// draftBeingCommitted reports whether another copy has set the draft's mode and is about to rename it into place.
func draftBeingCommitted(at *place.Place, e *blob.Entry, uid int) bool {
	info, err := at.Dir.Lstat(partName(*e.Digest))
	if errors.Is(err, fs.ErrNotExist) { // the draft has just been renamed, or the destination is at fault
		info, err = at.Lstat()
		return err == nil && info.Mode().IsRegular()
	}
	if err != nil {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.Mode().IsRegular() && (int(st.Uid) == os.Geteuid() || int(st.Uid) == uid)
}

// writer appends to a draft.
type writer struct {
	p      *putter
	file   *os.File
	sparse bool
	sum    hash.Hash
	have   int64
	began  int64 // putter.have before this file
}

// resume hashes the part that is already on disk, and checks that the rest fits.
func (w *writer) resume(e *blob.Entry) error {
	info, err := w.file.Stat()
	if err != nil {
		return err
	}
	if info.Size() <= e.Size {
		if w.have, err = w.p.hash(w.sum, w.file, e.Size); err != nil {
			return err
		}
	}
	if w.have < e.Size || info.Size() > e.Size {
		if err := w.file.Truncate(w.have); err != nil {
			return err
		}
	}
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(w.file.Fd()), &st); err == nil && !w.sparse {
		if free, need := int64(st.Bavail)*int64(st.Bsize), e.Size-w.have; need > free { //nolint:unconvert // of another type on other machines
			return call.Errorf(call.Failed, "no space left on the disk: %d more bytes are needed and %d are free", need, free)
		}
	}
	return nil
}

// Write implements io.Writer.
func (w *writer) Write(b []byte) (int, error) {
	err := writeAt(w.file, b, w.have, w.sparse)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // the caller adds the file's name
	}
	if err != nil {
		return 0, err
	}
	fileop.WriteBehind(w.file, w.have, w.have+int64(len(b)))
	w.sum.Write(b)
	w.have += int64(len(b))
	w.p.have = w.began + w.have
	w.p.reportProgress(false)
	return len(b), nil
}

func writeAt(f *os.File, b []byte, offset int64, sparse bool) error {
	if sparse {
		return blob.WriteSparse(f, b, offset)
	}
	_, err := f.WriteAt(b, offset)
	return err
}

// link creates a symbolic link. It replaces an existing link or regular file.
func (p *putter) link(at *place.Place, e *blob.Entry) error {
	info, err := at.Lstat()
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink != 0:
		if to, err := at.Dir.Readlink(at.Base); err == nil && to == e.Target {
			return nil
		}
	default:
		if err := place.Regular(info); err != nil {
			return fmt.Errorf("write %s: %w", at.Path(), err)
		}
	}
	if !p.in.DryRun {
		draft := place.DraftPrefix + strings.ToLower(rand.Text())
		if err := at.Dir.Symlink(e.Target, draft); err != nil {
			return fmt.Errorf("write %s: %w", at.Path(), err)
		}
		if err := at.Dir.Rename(draft, at.Base); err != nil {
			return errors.Join(err, at.Dir.Remove(draft))
		}
	}
	p.record(change{entry: e, content: true})
	return nil
}

package copy

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"sync"

	"dominion/blob"
	"dominion/internal/modules/download"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/place"
)

// file creates or updates a regular file.
func (p *putter) file(at *place.Place, e *blob.Entry) error {
	done := p.have + e.Size
	defer func() { p.have = done; p.reportProgress(false) }()
	old, err := at.Lstat()
	p.noteFile(e, old)
	p.noteGuardedFile(e)
	p.noteClosedPlace(e, old)
	if errors.Is(err, fs.ErrNotExist) {
		return p.replace(at, change{entry: e, content: true})
	}
	if err != nil {
		return err
	}
	switch err := place.Regular(old); {
	case old.IsDir() && e.Path == ".":
		return fmt.Errorf("write %s: %w; to copy into it, end the path with a slash", at.Path(), err)
	case err != nil:
		return fmt.Errorf("write %s: %w", at.Path(), err)
	}
	if p.in.Mode == "" && e.Owner == nil && old.Mode().Perm() != fs.FileMode(e.Mode).Perm() {
		p.out.OtherModes++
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

// noteFile tells the guard of the agent's own files about an entry. old is nil for a new file.
func (p *putter) noteFile(e *blob.Entry, old fs.FileInfo) {
	as := p.draftAs(e, p.wanted(e, old, true))
	nextstart.NoteEdit(p.ctx, path.Join(p.top, e.Path), as, func([]byte) ([]byte, error) {
		if e.Size > nextstart.MaxFile {
			return []byte{0}, nil // This is no valid configuration, and of a program only the mode is checked.
		}
		return p.source.ReadAll(p.ctx, *e.Digest, e.Size)
	})
}

// replace rewrites a file, unless this is a dry run, and records the change.
func (p *putter) replace(at *place.Place, c change) (err error) {
	p.forecastFrom(c.entry)
	c.to = p.wanted(c.entry, c.old, true)
	c.isRewritten = true
	if err := p.compare(at, &c); err != nil {
		return err
	}
	if p.writes() && c.verified == nil && c.entry.Size <= blob.MaxPacked {
		if c.verified, err = p.source.ReadAll(p.ctx, *c.entry.Digest, c.entry.Size); err != nil {
			return describeFailure("write", p.pathOf(c.entry), err)
		}
		if p.batch != nil {
			p.batch.add(at, c)
			return nil
		}
	}
	if p.writes() {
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

// same reports whether a file already has the wanted content. An equal time proves nothing: reproducible builds give
// every version the same one.
func (p *putter) same(at *place.Place, info fs.FileInfo, e *blob.Entry) (bool, error) {
	if info.Size() != e.Size {
		return false, nil
	}
	if isSame, isKnown := p.ahead.recallComparison(e, info); isKnown {
		return isSame, nil
	}
	return p.sameByContent(at, info, e)
}

func (p *putter) sameByContent(at *place.Place, info fs.FileInfo, e *blob.Entry) (bool, error) {
	if content := at.ReadSmall(info, p.buf); content != nil {
		return sha256.Sum256(content) == *e.Digest, nil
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

// needsRewrite reports whether new metadata need a new file, which happens in two cases in an untrusted directory. A
// file with other hard links may be someone else's. A file that would gain setuid or setgid rights may have been
// planted just after its content was read.
func (c change) needsRewrite(at *place.Place, info fs.FileInfo) bool {
	grants := c.to.mode&setID != 0 && c.to != accessOf(info)
	return !at.Trusted && (place.Links(info) != 1 || grants)
}

// fixMetadata sets the mode, owner and mtime of a file whose content is right. It returns false if the file must be
// rewritten instead.
func (p *putter) fixMetadata(at *place.Place, c change) (bool, error) {
	f, info, err := at.File(os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if c.needsRewrite(at, info) {
		return false, nil
	}
	if p.writes() {
		if err := c.to.apply(f, accessOf(info), c.entry.Mtime, false); err != nil {
			return true, fmt.Errorf("change %s: %w", at.Path(), err)
		}
	}
	p.record(c)
	return true, nil
}

// write rewrites a file.
func (p *putter) write(at *place.Place, c change) error {
	for _, b := range p.underWay { // Until then, both versions of their files take room.
		b.commit.Wait()
	}
	draft, err := p.writeDraft(at, c.entry, c.verified)
	if err != nil {
		return describeFailure("write", at.Path(), err)
	}
	defer lockCommit(at.Path())()
	return draft.Commit(p.draftAs(c.entry, p.wantedNow(at, c)))
}

// committing has a channel for each path to which a copy of this process commits a file now.
var committing sync.Map

// lockCommit keeps two copies from committing to one path at once. Each would take the other for an intruder.
func lockCommit(path string) (unlock func()) {
	done := make(chan struct{})
	for {
		other, isTaken := committing.LoadOrStore(path, done)
		if !isTaken {
			return func() {
				committing.Delete(path)
				close(done)
			}
		}
		<-other.(chan struct{})
	}
}

// writeDraft returns a draft with the verified content of a file, which it fetches if content is nil.
func (p *putter) writeDraft(at *place.Place, e *blob.Entry, content []byte) (*place.Draft, error) {
	if content == nil {
		before := p.have
		return p.source.WriteDraft(p.ctx, at, e, func(have int64) {
			p.have = before + have
			p.reportProgress(false)
		})
	}

	draft, err := at.Create()
	if err != nil {
		return nil, err
	}
	if err := download.WriteAt(draft.File, content, 0, e.Sparse); err != nil {
		draft.Discard()
		return nil, err
	}
	return draft, nil
}

// link creates a symbolic link. It replaces an existing link or regular file.
func (p *putter) link(at *place.Place, e *blob.Entry) error {
	nextstart.NoteLink(p.ctx, path.Join(p.top, e.Path), e.Target)
	info, err := at.Lstat()
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink != 0:
		hasOwner := p.wanted(e, info, false).sameOwner(accessOf(info))
		if to, err := at.Dir.Readlink(at.Base); err == nil && to == e.Target && hasOwner {
			return nil
		}
	default:
		if err := place.Regular(info); err != nil {
			return fmt.Errorf("write %s: %w", at.Path(), err)
		}
	}
	if p.writes() {
		err := at.ReplaceWithSymlink(e.Target)
		if err == nil && p.in.Owner+p.in.Group != "" {
			to := p.wanted(e, info, true)
			err = at.ChownLink(to.uid, to.gid)
		}
		if err != nil {
			return fmt.Errorf("write %s: %w", at.Path(), err)
		}
	}
	p.record(change{entry: e, content: true})
	return nil
}

package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/copy"
	"dominion/internal/modules/download"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/place"
	"dominion/internal/work/steps"
	"dominion/module"
)

// The large files of a list are stored beside its trail before the first step. They are not synced, because their step
// checks the digests again.
//
// A file that is at its destination already is not fetched. An earlier step may remove it there, so it is copied from
// there. If there is no room for that, an empty file stands for it, and its step asks the overlord if it must.

// fileOverhead is the room that a file may take beyond its size.
const fileOverhead = 4 << 10

func (t *trail) pathOf(digest blob.Digest) string {
	return fmt.Sprintf("%s%s/%x", t.name, suffixFiles, digest[:])
}

// fetchRemotes stores the large files of all steps, which then need no overlord.
func (a *Agent) fetchRemotes(ctx context.Context, w *Work) error {
	if w.timeout > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, w.timeout)
		defer stop()
	}
	ctx = a.withDownloads(ctx, w)
	source, err := download.NewSource(&module.Env{
		Blob: func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
			return a.blob(ctx, w, digest, offset)
		},
	})
	if err != nil {
		return err
	}
	defer source.Close()

	for _, remote := range w.verdict.steps.Remotes() {
		if !remote.IsFor(a.name) {
			continue
		}
		if err := w.verdict.steps.trail.storeRemote(ctx, source, remote); err != nil {
			return fmt.Errorf("fetch the files of the steps: %s", call.DetailOf(err))
		}
	}
	return nil
}

// storeRemote stores a script, or a manifest with its files.
func (t *trail) storeRemote(ctx context.Context, source *download.Source, remote steps.Remote) error {
	digest, err := blob.ParseDigest(remote.Digest)
	if err == nil {
		err = t.root.MkdirAll(t.name+suffixFiles, 0o700)
	}
	if err == nil {
		err = t.fetch(ctx, source, download.File{Digest: digest, Size: remote.Size})
	}
	if err != nil || remote.Put == nil {
		return err
	}
	text, err := t.root.ReadFile(t.pathOf(digest))
	if err != nil {
		return err
	}
	m, err := blob.ReadManifest(bytes.NewBuffer(text))
	if err != nil {
		return err
	}

	free, _, isKnown := diskfree.Of(t.root.Name())
	hasRoomForAll := !isKnown || free-download.Reserve >= m.Bytes+fileOverhead*int64(len(m.Entries))
	var lacking []download.File
	isLacking := make(map[download.File]bool)
	for e, at := range copy.LocateFiles(remote.Put, m) {
		f := download.File{Digest: *e.Digest, Size: e.Size}
		if !isLacking[f] && !t.has(f) && !t.adopt(ctx, at, f, hasRoomForAll) {
			isLacking[f], lacking = true, append(lacking, f)
		}
	}
	source.Expect(ctx, m, lacking)
	return t.fetch(ctx, source, lacking...)
}

func (t *trail) has(f download.File) bool {
	info, err := t.root.Stat(t.pathOf(f.Digest))
	return f.Size == 0 || err == nil && info.Size() == f.Size
}

// adopt reports whether a file is at a place already, and then stores it or an empty file. at may be nil.
func (t *trail) adopt(ctx context.Context, at *place.Place, f download.File, hasRoom bool) bool {
	if at == nil {
		return false
	}
	old, info, err := at.File(os.O_RDONLY)
	if err != nil {
		return false
	}
	defer old.Close()
	defer context.AfterFunc(ctx, func() { old.Close() })()

	copyOld := func(w io.Writer) error {
		if !hasRoom {
			w = io.Discard
		}
		sum := sha256.New()
		_, err := io.CopyN(io.MultiWriter(w, sum), old, f.Size)
		if blob.Digest(sum.Sum(nil)) != f.Digest {
			return download.ErrMismatch
		}
		return err
	}
	return info.Size() == f.Size && t.store(f.Digest, copyOld) == nil
}

// fetch stores files of the overlord. They may take half of a disk that is nearly full, since the steps may be meant
// to clean it.
func (t *trail) fetch(ctx context.Context, source *download.Source, files ...download.File) error {
	var need int64
	for _, f := range files {
		need += f.Size + fileOverhead
	}
	free, _, ok := diskfree.Of(t.root.Name())
	if room := max(free-download.Reserve, free/2); ok && need > room {
		return fmt.Errorf("no space left in %s: the files need %d bytes, but only %d may be used",
			t.root.Name(), need, room)
	}

	for _, f := range files {
		err := t.store(f.Digest, func(w io.Writer) error { return source.StorePrivately(ctx, f.Digest, f.Size, w) })
		if err != nil {
			return err
		}
	}
	return nil
}

// store leaves no file if fill fails.
func (t *trail) store(digest blob.Digest, fill func(io.Writer) error) error {
	f, err := t.root.OpenFile(t.pathOf(digest), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(fill(f), f.Close()); err != nil {
		_ = t.root.Remove(t.pathOf(digest)) // It goes with the trail at the latest.
	}
	return err
}

// openStepFile implements module.Env.Blob for a step.
func (a *Agent) openStepFile(ctx context.Context, w *Work, text string, offset int64) (io.ReadCloser, error) {
	s := w.verdict.steps
	if content, ok := s.Files[text]; ok {
		return io.NopCloser(bytes.NewReader(content[min(offset, int64(len(content))):])), nil
	}
	digest, _ := blob.ParseDigest(text) // No file has the zero digest.
	f, err := s.trail.root.Open(s.trail.pathOf(digest))
	if err != nil {
		return nil, call.Errorf(call.NotFound, "file %s is not among the files of the steps", text)
	}
	if info, err := f.Stat(); err == nil && info.Size() == 0 {
		f.Close()
		return a.blob(ctx, w, text, offset)
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

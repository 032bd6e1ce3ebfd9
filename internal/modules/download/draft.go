package download

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"os"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// errNoSafePlace says that there is neither a part nor a file without a name.
var errNoSafePlace = errors.New("cannot create a temporary file for the download")

// transfer brings one large file to its destination.
type transfer struct {
	*Source
	at       *place.Place // at is nil for WriteVerified.
	entry    *blob.Entry
	progress func(have int64)
	resumed  bool // resumed reports whether bytes of an earlier call were used.

	out   io.Writer // out is visible to other programs, so it may get only verified bytes.
	draft *place.Draft
}

// WriteDraft returns a draft with the verified content of a manifest's file. The caller commits or discards it.
// progress gets the number of bytes that are done.
func (s *Source) WriteDraft(
	ctx context.Context, at *place.Place, e *blob.Entry, progress func(have int64),
) (*place.Draft, error) {
	t := &transfer{Source: s, at: at, entry: e, progress: progress}
	err := t.run(ctx, at.Dir.Name())
	if err != nil && t.draft != nil {
		t.draft.Discard()
	}
	return t.draft, err
}

// WriteVerified writes a manifest's file to w, which gets only verified bytes. After an error w may have a beginning of
// the file.
func (s *Source) WriteVerified(ctx context.Context, e *blob.Entry, w io.Writer) error {
	t := &transfer{Source: s, entry: e, progress: func(int64) {}, out: w}
	return t.run(ctx, "")
}

func (t *transfer) run(ctx context.Context, folder string) error {
	err := t.receiveOnce(ctx, folder)
	if errors.Is(err, ErrMismatch) && t.resumed { // The wrong bytes may be the old ones, which are now gone.
		err = t.receiveOnce(ctx, folder)
	}
	if errors.Is(err, errNoSafePlace) {
		return t.receiveInTwoPasses(ctx)
	}
	return err
}

// receiveOnce fetches the file into a part, a file without a name, or both.
func (t *transfer) receiveOnce(ctx context.Context, folder string) (err error) {
	part := stageOf(ctx).openPart(ctx, folder, t.entry)
	defer func() { part.close(canResume(ctx, err)) }()
	unnamed, err := t.openUnnamed()
	if err != nil {
		return err
	}

	r, separate := &receiver{transfer: t, sum: sha256.New()}, part
	if unnamed != nil {
		r.unnamed = &draftWriter{file: unnamed.File, sparse: t.entry.Sparse}
		defer func() {
			if t.draft != unnamed {
				unnamed.Discard()
			}
		}()
		if part.replaceWith(unnamed.File) {
			separate = nil
		}
	}
	if err := r.receive(ctx, separate); err != nil {
		return err
	}

	var verified *os.File
	switch {
	case unnamed == nil:
		verified = part.file
	case unnamed.Link() != nil: // Without /proc, only root can do that.
		verified = unnamed.File
	default:
		t.draft = unnamed
		return nil
	}
	if err := t.openOut(); err != nil {
		return err
	}
	return t.copyStart(ctx, t.out, verified, t.entry.Size)
}

// openOut creates a draft with a name, unless the caller has given its own writer.
func (t *transfer) openOut() (err error) {
	if t.out == nil {
		if t.draft, err = t.at.Create(); err == nil {
			t.out = &draftWriter{file: t.draft.File, sparse: t.entry.Sparse}
		}
	}
	return err
}

// canResume reports whether a transfer has ended for another reason than its bytes or its destination.
func canResume(ctx context.Context, err error) bool {
	_, isTransfer := errors.AsType[*TransferError](err)
	return isTransfer || err != nil && ctx.Err() != nil
}

// openUnnamed refuses a destination that cannot take the file, before that is fetched. It returns nil and no error if
// the destination has no files without a name.
func (t *transfer) openUnnamed() (*place.Draft, error) {
	if t.at == nil {
		return nil, nil
	}
	free, _, isKnown := diskfree.Of(t.at.Dir.Name())
	isTooLarge := isKnown && !t.entry.Sparse && t.entry.Size > free
	if isTooLarge && !diskfree.MayCompress(t.at.Dir.Name()) {
		return nil, call.Errorf(call.Failed, "no space left on the disk: %d more bytes are needed and %d are free",
			t.entry.Size, free)
	}

	if unnamed, err := t.createUnnamed(t.at); err == nil {
		return unnamed, nil
	}
	empty, err := t.at.Create()
	if err == nil {
		empty.Discard()
	}
	return nil, err
}

// copyStart copies the first n bytes of a file.
func (t *transfer) copyStart(ctx context.Context, w io.Writer, from *os.File, n int64) error {
	for done := int64(0); done < n; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		piece := t.buf[:min(int64(len(t.buf)), n-done)]
		if _, err := from.ReadAt(piece, done); err != nil {
			return err
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
		done += int64(len(piece))
	}
	return nil
}

// receiver hashes the unverified bytes, and writes them to the places that may have them.
type receiver struct {
	*transfer
	sum     hash.Hash
	have    int64
	part    *part        // part is nil if there is none.
	unnamed *draftWriter // unnamed is nil if there is none.
}

// receive takes the bytes that a part has, fetches the rest, and verifies the whole. from may be nil.
func (r *receiver) receive(ctx context.Context, from *part) error {
	if from == nil && r.unnamed == nil {
		return errNoSafePlace
	}
	if from != nil && from.size > 0 {
		r.resumed = true
		if err := r.copyStart(ctx, r, from.file, from.size); err != nil {
			return err
		}
	}

	r.part = from
	if err := r.pull(ctx, *r.entry.Digest, r.have, r.entry.Size, r); err != nil {
		return err
	}
	return checkSum(r.sum.Sum(nil), *r.entry.Digest)
}

// Write implements io.Writer. It gives up the part if the state directory fills.
func (r *receiver) Write(b []byte) (int, error) {
	if r.part != nil && r.part.append(b) != nil {
		r.part.close(false)
		r.part = nil
		if r.unnamed == nil {
			return 0, errNoSafePlace
		}
	}
	if r.unnamed != nil {
		if _, err := r.unnamed.Write(b); err != nil {
			return 0, err
		}
	}

	r.sum.Write(b)
	r.have += int64(len(b))
	r.progress(r.have)
	return len(b), nil
}

// draftWriter appends to a file, and lets the disk begin early with what a sync will wait for.
type draftWriter struct {
	file   *os.File
	sparse bool
	size   int64
}

// Write implements io.Writer. Its errors lack the file's name, which the caller adds.
func (w *draftWriter) Write(b []byte) (int, error) {
	if err := WriteAt(w.file, b, w.size, w.sparse); err != nil {
		return 0, fileop.Cause(err)
	}
	fileop.WriteBehind(w.file, w.size, w.size+int64(len(b)))
	w.size += int64(len(b))
	return len(b), nil
}

// WriteAt writes at the end of a file, which is at offset. With sparse, blocks of zeros become holes.
func WriteAt(f *os.File, b []byte, offset int64, sparse bool) error {
	if sparse {
		return blob.WriteSparse(f, b, offset)
	}
	_, err := f.WriteAt(b, offset)
	return err
}

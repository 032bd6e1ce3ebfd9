package download

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"

	"dominion/blob"
)

// WriteVerified writes a manifest's file to w, which gets only verified bytes. After an error w may have a beginning of
// the file. It uses a part in the Stage, or else two passes.
func (s *Source) WriteVerified(ctx context.Context, e *blob.Entry, w io.Writer) error {
	t := &transfer{Source: s, entry: e, progress: func(int64) {}}
	err := t.writeFromPart(ctx, w)
	if errors.Is(err, ErrMismatch) && t.resumed { // The wrong bytes may be the old ones, which are now gone.
		err = t.writeFromPart(ctx, w)
	}
	if !errors.Is(err, errNoSafePlace) {
		return err
	}

	sums, err := t.hashBlocks(ctx)
	if err != nil {
		return err
	}
	return t.writeMatchingBlocks(ctx, sums, w)
}

func (t *transfer) writeFromPart(ctx context.Context, w io.Writer) (err error) {
	part := stageOf(ctx).openPart(ctx, "", t.entry)
	defer func() { part.close(canResume(ctx, err)) }()

	r := &receiver{transfer: t, sum: sha256.New()}
	if err := r.receive(ctx, part); err != nil {
		return err
	}
	return t.copyStart(ctx, w, part.file, t.entry.Size)
}

package files

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"

	"golang.org/x/sync/errgroup"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/wire/bundle"
)

// parallelCommits is how many files of a batch may wait for the disk while the next one arrives.
const parallelCommits = 8

// findMissing answers which of many files the client must send.
func (sv section) findMissing(w http.ResponseWriter, r *http.Request) (any, error) {
	var isLastHere bool
	missing, err := bundle.AnswerQuestion(bufio.NewReader(readBody(w, r)), func(d blob.Digest, isPacked bool) bool {
		switch {
		case !isPacked:
			isLastHere = sv.claimIntact(r.Context(), d)
		case !isLastHere:
			_, _, isHere := sv.locate(d)
			return !isHere
		}
		return !isLastHere
	})
	return haveFile{Missing: missing, Blocks: true}, explainMalformed(err)
}

// hasIntact reports whether a file is here, and not known to be damaged.
func (sv section) hasIntact(ctx context.Context, d blob.Digest) bool {
	sv.resolveDoubt(ctx, d)
	_, isHere := sv.Blobs.Has(d)
	return isHere
}

// claimIntact is hasIntact for a client that is about to send an order for the file.
func (sv section) claimIntact(ctx context.Context, d blob.Digest) bool {
	sv.resolveDoubt(ctx, d)
	_, isHere := sv.Blobs.Claim(d)
	return isHere
}

// receiveBatch stores each file of a batch as soon as it has arrived, so that a cut costs none of them.
func (sv section) receiveBatch(w http.ResponseWriter, r *http.Request) (any, error) {
	number, err := uploadNumber(r)
	if err != nil {
		return nil, err
	}

	ctx, owner := r.Context(), ownerOf(r)
	commits, failed := errgroup.WithContext(ctx)
	commits.SetLimit(parallelCommits)
	seen := make(map[blob.Digest]bool)
	err = bundle.ReadBatch(expandBody(w, r), func(h bundle.Header, content io.Reader) error {
		switch {
		case failed.Err() != nil:
			return context.Cause(failed)
		case seen[h.Digest] || sv.claimIntact(ctx, h.Digest):
			return nil
		case h.IsOutline:
			return sv.receiveOutline(ctx, owner, h.Digest, content)
		}

		seen[h.Digest] = true
		id := blob.UploadOf(caller.From(ctx).Name, bundle.UploadNumber(number, h.Digest))
		if _, err := sv.Blobs.ReceiveFrom(ctx, owner, id, 0, content); err != nil {
			return err
		}
		commits.Go(func() error { return sv.commitClaimed(id, h.Digest, h.Size) })
		return nil
	})
	if notKept := commits.Wait(); notKept != nil {
		err = notKept
	}
	return haveFile{All: true}, explainMalformed(explainNoRoom(err))
}

func (sv section) receiveOutline(ctx context.Context, owner string, d blob.Digest, outline io.Reader) error {
	have, err := sv.buildPack(ctx, owner, d, outline)
	if err == nil && !have.All {
		return call.Errorf(call.Conflict, "%d files of the archive %s are no longer on the overlord",
			len(have.Lacks), d)
	}
	return err
}

// readBody returns a request's body with an idle timeout.
func readBody(w http.ResponseWriter, r *http.Request) io.Reader {
	return &idleReader{r.Body, http.NewResponseController(w)}
}

// expandBody is readBody for blocks. Their expanded bytes count against the operator's share, as plain bytes do.
func expandBody(w http.ResponseWriter, r *http.Request) io.Reader {
	return bundle.NewExpander(readBody(w, r), func(bytes int) error { return access.ChargeBody(r, bytes) })
}

func explainMalformed(err error) error {
	if errors.Is(err, bundle.ErrMalformed) {
		return call.Errorf(call.Invalid, "the request is %v", err)
	}
	return err
}

package download

import (
	"context"
	"crypto/sha256"

	"dominion/blob"
)

// blockSize is the unit that the second pass verifies in memory. The digests take 32 KiB for each GiB.
const blockSize = 1 << 20

// receiveInTwoPasses needs no place for unverified bytes. The first pass verifies the file, and notes the digests of
// its blocks. The second fails at the first block that differs. Each counts as half of the progress.
func (t *transfer) receiveInTwoPasses(ctx context.Context) error {
	digest, size := *t.entry.Digest, t.entry.Size
	var sums []blob.Digest
	err := t.StorePrivately(ctx, digest, size, &blockWriter{rest: size, take: func(block []byte) error {
		sums = append(sums, sha256.Sum256(block))
		t.progress(min(int64(len(sums))*blockSize, size) / 2)
		return nil
	}})
	if err == nil {
		err = t.openOut()
	}
	if err != nil {
		return err
	}

	var written int64
	return t.pull(ctx, digest, 0, size, &blockWriter{rest: size, take: func(block []byte) error {
		if sha256.Sum256(block) != sums[written/blockSize] {
			return newMismatch(digest)
		}
		written += int64(len(block))
		t.progress((size + written) / 2)
		_, err := t.out.Write(block)
		return err
	}})
}

// blockWriter cuts a file into blocks. Only the last one may be short.
type blockWriter struct {
	take  func(block []byte) error
	rest  int64 // rest counts the bytes that take has not had.
	block []byte
}

// Write implements io.Writer.
func (w *blockWriter) Write(b []byte) (int, error) {
	for done := 0; done < len(b); {
		n := min(len(b)-done, blockSize-len(w.block))
		w.block = append(w.block, b[done:done+n]...)
		done += n
		if int64(len(w.block)) < min(blockSize, w.rest) {
			break
		}

		if err := w.take(w.block); err != nil {
			return 0, err
		}
		w.rest -= int64(len(w.block))
		w.block = w.block[:0]
	}
	return len(b), nil
}

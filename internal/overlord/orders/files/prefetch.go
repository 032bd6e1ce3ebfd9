package files

import (
	"context"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// A sub-overlord that is asked for many files downloads the next ones while it sends the first, so that they share
// their round trips to the parent.

// Limits of all such downloads together. They share the link with the file that a machine waits for.
const (
	prefetchBytes = 12 << 20
	prefetchFiles = maxSendingSub * 3 / 4
)

// prefetch downloads those of some files that a peer may read, and that are missing here. Sending a file reports its
// errors.
func (sv *Sender) prefetch(ctx context.Context, peer pki.Identity, digests []blob.Digest, job string) {
	id, _ := call.ParseJobID(job) // No order has the zero id.
	copies := Copies(sv.readable(id, peer))
	for _, asked := range digests {
		signers, d, size, isMissing := copies.findDownload(ctx, asked, job)
		weight := min(max(size, prefetchBytes/prefetchFiles), prefetchBytes)
		if !isMissing || sv.prefetching.Acquire(ctx, weight) != nil {
			continue
		}
		if signers.isHereOrArriving(d) { // Another machine has asked for it meanwhile.
			sv.prefetching.Release(weight)
			continue
		}

		r, err := signers.fetch(ctx, d, size, job)
		sv.Background.Go(func() {
			defer sv.prefetching.Release(weight)
			if err == nil {
				_ = r.Whole(ctx)
				r.Close()
			}
		})
	}
}

// findDownload returns what the parent must send for a file: the file or its pack. isMissing is false if that is here,
// on its way, or better built from older packs.
func (all Copies) findDownload(
	ctx context.Context, d blob.Digest, job string,
) (in section, download blob.Digest, size int64, isMissing bool) {
	for c := range all.listLikelyFirst(d) {
		listed, ok, _ := c.findFile(ctx, d, job) // Opening the file reports the error.
		if !ok || c.b.isHereOrArriving(d) {
			continue
		}
		if pack := listed.pack; pack != nil && !c.unpacked.Load() {
			if c.b.isHereOrArriving(pack.Digest) || c.b.costOfLacking(pack) <= pack.Size/2 {
				break
			}
			d, listed.size = pack.Digest, pack.Size
		}
		c.prepareToSend(ctx, d, job) // Later it would verify the new file a second time.
		return c.b, d, listed.size, listed.size > 0
	}
	return in, d, 0, false
}

func (sv section) isHereOrArriving(d blob.Digest) bool {
	r, err := sv.Blobs.Open(d)
	if err == nil {
		r.Close()
	}
	return err == nil
}

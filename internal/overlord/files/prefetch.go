package files

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/bundle"
)

// A sub-overlord that is asked for many files asks its parent once for those that it lacks. Each file still has its own
// download, which reads one segment of the common stream, and asks by itself if that fails.

// turnPatience is how long a download waits for the files before its own. A machine may need only that one.
const turnPatience = 5 * time.Second

// A segment is the place of one file in a stream from the parent.
type segment struct {
	digest blob.Digest
	rest   atomic.Int64  // rest counts the file's bytes that were not read.
	turn   chan struct{} // turn is closed when the stream has reached the file, or has ended.
	stream io.ReadCloser // stream is set before that, unless it has ended.

	isClaimed atomic.Bool // isClaimed reports whether a download has had the segment.
}

// Read implements io.Reader.
func (s *segment) Read(p []byte) (int, error) {
	rest := s.rest.Load()
	if rest == 0 {
		return 0, io.EOF
	}
	n, err := s.stream.Read(p[:min(int64(len(p)), rest)])
	s.rest.Add(-int64(n))
	return n, err
}

// Close leaves the stream to the next file, unless this one is incomplete.
func (s *segment) Close() error {
	if s.rest.Load() == 0 {
		return nil
	}
	return s.stream.Close()
}

// segments has the files that streams will bring.
type segments struct {
	mu       sync.Mutex
	byDigest map[blob.Digest]*segment
}

// add returns nil if another stream brings the file.
func (x *segments) add(d blob.Digest, size int64) *segment {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byDigest[d] != nil {
		return nil
	}
	if x.byDigest == nil {
		x.byDigest = make(map[blob.Digest]*segment)
	}
	s := &segment{digest: d, turn: make(chan struct{})}
	s.rest.Store(size)
	x.byDigest[d] = s
	return s
}

func (x *segments) remove(d blob.Digest) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.byDigest, d)
}

// open returns the bytes of a file, or nil if no stream brings them soon. A download that resumes asks by itself.
func (x *segments) open(ctx context.Context, d blob.Digest, offset int64) io.ReadCloser {
	x.mu.Lock()
	s := x.byDigest[d]
	x.mu.Unlock()
	if s == nil || s.isClaimed.Swap(true) || offset > 0 {
		return nil
	}

	select {
	case <-s.turn:
		if s.stream != nil {
			return s
		}
	case <-time.After(turnPatience):
	case <-ctx.Done():
	}
	return nil
}

// prefetch begins to download those of some files that a peer may read, and that are missing here.
func (sv *Service) prefetch(ctx context.Context, peer pki.Identity, digests []blob.Digest, job string) {
	id, err := call.ParseJobID(job)
	if err != nil || sv.Parent == nil || len(digests) < 2 {
		return
	}

	var (
		list  []*segment
		bytes int64
	)
	copies := Copies(sv.Readable(id, peer))
	for _, asked := range digests {
		d, size, isMissing := copies.findDownload(ctx, asked, job)
		if !isMissing || bytes+size > bundle.MaxMoreBytes {
			continue
		}
		if s := sv.segments.add(d, size); s != nil {
			list, bytes = append(list, s), bytes+size
		}
	}
	if len(list) > 0 {
		sv.Background.Go(func() { sv.downloadSegments(ctx, list, job) })
	}
}

// findDownload returns what the parent must send for a file: the file or its pack. isMissing is false if that is here,
// on its way, or better built from older packs.
func (all Copies) findDownload(
	ctx context.Context, d blob.Digest, job string,
) (download blob.Digest, size int64, isMissing bool) {
	for _, c := range all {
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
		return d, listed.size, listed.size > 0
	}
	return d, 0, false
}

func (sv *Service) isHereOrArriving(d blob.Digest) bool {
	r, err := sv.Blobs.Open(d)
	if err == nil {
		r.Close()
	}
	return err == nil
}

// downloadSegments asks for the files of some segments, and has them downloaded in turn until one fails.
func (sv *Service) downloadSegments(ctx context.Context, list []*segment, job string) {
	digests := make([]blob.Digest, len(list))
	for i, s := range list {
		digests[i] = s.digest
	}
	stream, err := sv.askParent(ctx, digests, 0, job)
	isUsable := err == nil
	if isUsable {
		defer stream.Close()
	}

	for _, s := range list {
		if isUsable {
			isUsable = sv.downloadSegment(ctx, s, stream, job)
		} else {
			close(s.turn)
		}
		sv.segments.remove(s.digest)
	}
}

// downloadSegment reports whether the stream has reached the segment's end.
func (sv *Service) downloadSegment(ctx context.Context, s *segment, stream io.ReadCloser, job string) bool {
	size := s.rest.Load()
	s.stream = stream
	close(s.turn)

	r, err := sv.fetch(ctx, s.digest, size, job)
	if err != nil {
		return false
	}
	defer r.Close()
	return r.Whole(ctx) == nil && s.rest.Load() == 0
}

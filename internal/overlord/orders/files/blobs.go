// Package files distributes files by their digest, from operators to machines and sub-overlords.
package files

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"dominion/api/fleetpb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/limit"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/bundle"
	"dominion/internal/wire/session"
)

// dirBlobs is the blob store's directory within the state directory.
const dirBlobs = "blobs"

// Limits on the transfers of session.blob.
const (
	maxSending    = 1024 // streams at once
	maxSendingSub = 64   // of these, to one sub-overlord
	maxSendingOne = 4    // of these, to one machine
	blobChunk     = 64 << 10
)

// Service takes files from operators, and keeps them for the machines that may read them.
type Service struct {
	*core.Core
	Blobs *blob.Store // nil before Open

	access      *access.Control
	sentBytes   prometheus.Counter
	buffers     sync.Pool           // *[blobChunk]byte
	streams     limit.Slots[string] // by peer
	packs       packIndex
	doubts      doubts
	isMigrating atomic.Bool   // See FinishMigration.
	repacks     atomic.Int32  // It counts the requests that build a pack.
	hints       *rate.Limiter // hints limits their bytes.

	prefetching *semaphore.Weighted // prefetching limits the downloads of prefetch.

	mu     sync.Mutex // guards the fields below
	grants map[grantKey]grant
	copies map[sectionFile]*Copy
}

// section is the Service with the files of one operator. An order uses only those of its signer, so that a digest is no
// permission to read.
type section struct {
	*Service
	Blobs    *blob.Store
	operator string
}

// sectionFile identifies a file in the cache.
type sectionFile struct {
	operator string
	digest   blob.Digest
}

func (sv *Service) openSection(operator string) section {
	return section{Service: sv, Blobs: sv.Blobs.For(operator), operator: operator}
}

func (sv section) identify(d blob.Digest) sectionFile {
	return sectionFile{operator: sv.operator, digest: d}
}

// New returns a Service.
func New(co *core.Core, ac *access.Control) *Service {
	return &Service{
		Core: co, access: ac, sentBytes: co.Counter("dominion_blob_sent_bytes_total", "Bytes of files sent to machines and sub-overlords."),
		buffers: sync.Pool{New: func() any { return new([blobChunk]byte) }},
		grants:  make(map[grantKey]grant), copies: make(map[sectionFile]*Copy),
		hints: rate.NewLimiter(hintRate, hintBurst), prefetching: semaphore.NewWeighted(prefetchBytes),
	}
}

// grantKey identifies a sub-overlord's permission to read one file.
type grantKey struct {
	peer   string
	digest blob.Digest
}

// grant holds the file's local path and the permission's expiry.
type grant struct {
	path  string
	until time.Time
}

// Limits on grants.
const (
	grantLife = time.Hour
	maxGrants = 16_384
)

// Open opens the blob store.
func (sv *Service) Open() (err error) {
	_, err = sv.Dir.ReadFile(statedir.CacheSections)
	sv.isMigrating.Store(errors.Is(err, fs.ErrNotExist))

	dir := filepath.Join(sv.Dir.Path(), dirBlobs)
	sv.Blobs, err = blob.Open(dir, blob.Options{Max: int64(sv.Config.Blobs.Max), Disk: blobDisk{dir, int64(sv.Config.Blobs.KeepFree)}, Log: sv.Log})
	return err
}

// FinishMigration follows the loading of open work. If the cache had no sections before, that work has adopted its
// files, and the others go. A sub-overlord keeps them if its nodes may boot from them.
func (sv *Service) FinishMigration() {
	if !sv.isMigrating.Swap(false) {
		return
	}
	if hasBootFiles := sv.Parent != nil && sv.Config.Provision.Enabled; !hasBootFiles {
		sv.Blobs.DropUnused(time.Now())
	}
	if err := sv.Dir.WriteFile(statedir.CacheSections, nil); err != nil {
		sv.Log.Warn("cannot note that the file cache has sections; the next start empties it", "error", err)
	}
}

// Close closes the blob store, if Open has opened it.
func (sv *Service) Close() error {
	if sv.Blobs == nil {
		return nil
	}
	return sv.Blobs.Close()
}

// Grant lets a sub-overlord read a file for grantLife.
func (sv *Service) Grant(peer, path string, d blob.Digest) {
	now := time.Now()
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if len(sv.grants) >= maxGrants {
		for k, g := range sv.grants {
			if now.After(g.until) {
				delete(sv.grants, k)
			}
		}
		if len(sv.grants) >= maxGrants { // a peer that needs a dropped grant asks again
			clear(sv.grants)
		}
	}
	sv.grants[grantKey{peer, d}] = grant{path, now.Add(grantLife)}
}

func (sv *Service) granted(peer string, d blob.Digest) (path string, ok bool) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	g, ok := sv.grants[grantKey{peer, d}]
	return g.path, ok && time.Now().Before(g.until)
}

// acquireStream takes a slot for a stream; leave releases it.
func (sv *Service) acquireStream(peer pki.Identity) (leave func(), err error) {
	most := maxSendingOne
	if peer.Role == pki.Overlord {
		most = maxSendingSub
	}
	if !sv.streams.Take(peer.Name, maxSending, most) {
		return nil, call.Errorf(call.Busy, "too many file transfers at once: the limit is %d in total, and %d to %s",
			maxSending, most, peer.Name)
	}
	return func() { sv.streams.Free(peer.Name) }, nil
}

// sendRequested sends the requested files in one stream, from the requested offset in the first.
func (sv *Sender) sendRequested(ctx context.Context, s *session.Session, id uint64, args []byte) error {
	in, digests, err := parseBlobArgs(args)
	if err != nil {
		return err
	}
	if sv.Parent != nil && len(digests) > 1 {
		wanted, stop := context.WithCancel(ctx)
		defer stop()
		sv.Background.Go(func() { sv.prefetch(wanted, s.Peer(), digests[1:], in.Job) })
	}

	var stream *session.Stream
	openStream := func() (_ *session.Stream, err error) {
		if stream == nil {
			stream, err = s.Open(ctx, id, session.BlobStream)
		}
		return stream, err
	}
	for _, d := range digests {
		if err = sv.sendFile(ctx, s, d, in, openStream); err != nil {
			break
		}
		in.Offset = 0
	}
	switch {
	case stream == nil:
		return err
	case err != nil:
		stream.CloseWithReason("the file could not be sent completely")
		return err
	}
	return stream.Close()
}

// parseBlobArgs also returns the digests of all requested files.
func parseBlobArgs(args []byte) (in session.BlobArgs, digests []blob.Digest, err error) {
	const mostBytes = 100 * bundle.MaxMore // An empty digest takes more memory than it has bytes.
	if len(args) > mostBytes {
		return in, nil, call.Errorf(call.Invalid, "the arguments are larger than the limit of %d bytes", mostBytes)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return in, nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.More) > bundle.MaxMore {
		return in, nil, call.Errorf(call.Invalid, "the request names more than %d additional files", bundle.MaxMore)
	}
	for _, text := range append([]string{in.Digest}, in.More...) {
		d, err := blob.ParseDigest(text)
		if err != nil {
			return in, nil, call.Errorf(call.Invalid, "%v", err)
		}
		digests = append(digests, d)
	}
	return in, digests, nil
}

// sendFile sends one file if the peer may read it now. A refusal opens no stream.
func (sv *Sender) sendFile(
	ctx context.Context, s *session.Session, d blob.Digest, in session.BlobArgs,
	openStream func() (*session.Stream, error),
) error {
	file, size, err := sv.openFor(ctx, s.Peer(), d, in.Job)
	if err != nil {
		return err
	}
	defer file.Close()
	if in.Offset < 0 || in.Offset > size {
		return call.Errorf(call.Invalid, "offset %d is outside the file (%d bytes)", in.Offset, size)
	}
	if _, err := file.Seek(in.Offset, io.SeekStart); err != nil {
		return err
	}
	over := make(chan struct{})
	defer close(over)
	go func() { // unblocks the read of a file that is still arriving, if the session ends
		select {
		case <-s.Done():
			file.Close()
		case <-over:
		}
	}()
	stream, err := openStream()
	if err != nil {
		return err
	}
	return sv.send(stream, file, size-in.Offset)
}

// openFor opens a file if the peer may read it now.
func (sv *Sender) openFor(ctx context.Context, peer pki.Identity, d blob.Digest, job string) (io.ReadSeekCloser, int64, error) {
	if job != "" {
		return sv.openCopied(ctx, peer, d, job)
	}
	path, ok := sv.granted(peer.Name, d)
	if peer.Role != pki.Overlord || !ok {
		return nil, 0, call.Errorf(call.Denied, "%s is not currently allowed to read the file %s", peer, d)
	}
	return sv.openNodeFile(ctx, peer.Name, path, d)
}

// send writes the rest of a file to a stream.
func (sv *Service) send(st *session.Stream, from io.Reader, rest int64) error {
	buf, _ := sv.buffers.Get().(*[blobChunk]byte)
	defer sv.buffers.Put(buf)
	for rest > 0 {
		n, err := from.Read(buf[:min(rest, blobChunk)])
		if n > 0 {
			sv.sentBytes.Add(float64(n))                 // first, so that the metric is complete when the peer has the file
			if _, err := st.Write(buf[:n]); err != nil { // the peer left or closed the stream
				return call.Errorf(call.Cancelled, "%v", err)
			}
			rest -= int64(n)
		}
		if err != nil && rest > 0 {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return errCutOff(err)
		}
	}
	return nil
}

// errCutOff returns the error that a machine gets for a file that cannot be read to its end.
func errCutOff(err error) error {
	if call.CodeOf(err) == call.Internal {
		return call.Errorf(call.Unavailable, "cannot read the whole file: %v", err)
	}
	return fmt.Errorf("cannot read the whole file: %w", err)
}

// ServeBlob answers session.blob. It is exempt from the usual rate limit, as there may be many files.
func (sv *Sender) ServeBlob(s *session.Session, id uint64, c *fleetpb.Call) {
	leave, err := sv.acquireStream(s.Peer())
	if err != nil {
		sv.Reply(s, id, nil, err)
		return
	}
	sv.Background.Go(func() {
		defer leave()
		sv.Reply(s, id, struct{}{}, sv.sendRequested(sv.Life, s, id, c.Args))
	})
}

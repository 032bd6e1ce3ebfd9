package provisioning

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"dominion/api/fleetpb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/provision"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Limits and timeouts for looking up files at the parent.
const (
	aboveFor      = 5 * time.Second  // how long an answer is cached
	aboveTime     = 10 * time.Minute // timeout for an answer: hashing a large file takes time
	maxAbove      = 4096             // cached answers
	aboveWidth    = 16               // concurrent lookups
	strangerBurst = 50               // burst of lookups for unauthenticated nodes
	strangerEvery = time.Second      // then one per interval

	maxLooking    = 64             // concurrent lookups by sub-overlords
	maxLookingSub = 2 * aboveWidth // of these, by one sub-overlord, which may have restarted meanwhile
)

// parentAgent makes calls at the parent. *minion.Embedded is the real one.
type parentAgent interface {
	Ask(ctx context.Context, method string, args, result any) error
	Pull(ctx context.Context, method string, args []byte, stream string) (io.ReadCloser, error)
}

// parentFiles looks up files at the parent and caches the answers for a few seconds.
type parentFiles struct {
	ns        *Service
	agent     func() parentAgent
	width     *semaphore.Weighted
	strangers *rate.Limiter

	// These belong to keepServed.
	unpin  func()
	pinned time.Time

	mu     sync.Mutex // guards the fields below
	known  map[string]*aboveReply
	served servedFiles // served is replaced, and never changed.
}

// aboveReply is the answer to one lookup. ready is closed once the other fields are set.
type aboveReply struct {
	ready  chan struct{}
	until  time.Time
	remote *provision.Remote
	err    error
	before *provision.Remote // the answer that this one replaces; may be nil

	isForNode bool // isForNode reports whether an authenticated node has asked.
}

func newParentFiles(o *Service) *parentFiles {
	return &parentFiles{
		unpin: func() {},
		ns:    o, width: semaphore.NewWeighted(aboveWidth), known: make(map[string]*aboveReply),
		strangers: rate.NewLimiter(rate.Every(strangerEvery), strangerBurst),
		agent:     func() parentAgent { return o.Parent.Agent },
	}
}

// look implements provision.Above.
func (a *parentFiles) look(ctx context.Context, name string, hops int, stranger bool) (*provision.Remote, error) {
	if hops > call.MaxHops {
		return nil, call.Errorf(call.Invalid, "the request passed through too many overlords (%d)", hops)
	}
	f, err := a.find(name, hops, stranger)
	if err != nil {
		return nil, err
	}
	select {
	case <-f.ready:
		return f.remote, f.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// find returns the cached or pending answer for name, or starts a lookup.
func (a *parentFiles) find(name string, hops int, stranger bool) (*aboveReply, error) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.known[name]
	if old != nil && (old.until.IsZero() || now.Before(old.until)) {
		return old, nil
	}
	// A file that existed is exempt from the rate limit. Strangers who ask for made-up names must not keep
	// others from booting.
	there := old != nil && old.err == nil
	_, isServed := a.served[name]
	if stranger && !there && !isServed && !a.strangers.AllowN(now, 1) {
		return nil, call.Errorf(call.Busy, "too many file lookups at the parent overlord")
	}
	if len(a.known) >= maxAbove {
		for n, f := range a.known {
			if !f.until.IsZero() && now.After(f.until) {
				delete(a.known, n)
			}
		}
		if len(a.known) >= maxAbove {
			return nil, call.Errorf(call.Busy, "too many file lookups at the parent overlord")
		}
	}
	f := &aboveReply{ready: make(chan struct{}), isForNode: !stranger}
	if there {
		f.before = old.remote
	}
	a.known[name] = f
	a.ns.Background.Go(func() { a.ask(f, name, hops) }) // in the background, because the first caller may leave
	return f, nil
}

// ask runs one lookup and fills in f.
func (a *parentFiles) ask(f *aboveReply, name string, hops int) {
	ctx, cancel := context.WithTimeoutCause(a.ns.Life, aboveTime, call.Errorf(call.Timeout, "the parent overlord "+
		"did not respond within %s", aboveTime))
	defer cancel()
	remote, err := a.remote(ctx, name, hops)
	a.mu.Lock()
	defer a.mu.Unlock()
	f.remote, f.err, f.until = remote, err, time.Now().Add(aboveFor)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		delete(a.known, name) // do not cache the failure
	}
	// A kernel and its initramfs change together, so the cache must not keep the old one of the two.
	if partner := a.known[provision.BootPartner(name)]; partner != nil && !partner.until.IsZero() && err == nil && (f.before == nil || f.before.Sum != remote.Sum) {
		partner.until = time.Now()
	}
	close(f.ready)
}

func (a *parentFiles) remote(ctx context.Context, name string, hops int) (*provision.Remote, error) {
	info, _, err := a.callLookup(ctx, name, hops)
	if call.CodeOf(err) == call.Unavailable {
		info, err = a.findServed(name, err)
	}
	if err != nil {
		return nil, err
	}
	d := blob.Digest(info.Sum)
	from := func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		return a.pull(ctx, name, hops, d, offset)
	}
	return &provision.Remote{FileInfo: info, Open: func(ctx context.Context) (provision.Body, error) {
		context.AfterFunc(ctx, a.ns.Tasks.Wake) // keepServed waits for the content.
		r, err := a.ns.files.Blobs.Fetch(ctx, d, info.Size, from)
		if err != nil {
			return nil, err
		}
		return r, nil
	}}, nil
}

// callLookup makes one session.MethodProvisionFile call.
func (a *parentFiles) callLookup(ctx context.Context, name string, hops int) (info provision.FileInfo, d blob.Digest, err error) {
	if err := a.width.Acquire(ctx, 1); err != nil {
		return info, d, context.Cause(ctx)
	}
	defer a.width.Release(1)
	p := a.ns.Parent
	var out session.ProvisionFileResult
	err = a.agent().Ask(ctx, session.MethodProvisionFile, session.ProvisionFileArgs{Path: name, Hops: hops}, &out)
	switch call.CodeOf(err) {
	case call.OK:
	case call.NotFound:
		return info, d, fs.ErrNotExist
	case call.Denied:
		return info, d, fmt.Errorf("overlord/%s denies it: %w: %w", p.Name, fs.ErrNotExist, err)
	case call.NoSession, call.SessionLost:
		return info, d, call.Errorf(call.Unavailable, "overlord/%s is currently unreachable: %v", p.Name, err)
	default:
		return info, d, err
	}
	d, err = blob.ParseDigest(out.Digest)
	if err != nil || out.Size < 0 {
		return info, d, call.Errorf(call.Internal, "overlord/%s reported an invalid file size or digest: %d bytes, "+
			"digest %.80q", p.Name, out.Size, out.Digest)
	}
	info = provision.FileInfo{Size: out.Size, Sum: d}
	if out.MtimeMs != 0 {
		info.Mod = time.UnixMilli(out.MtimeMs)
	}
	return info, d, nil
}

// pull fetches a file from the parent. If the file is gone or changed, it drops the cached answer.
func (a *parentFiles) pull(ctx context.Context, name string, hops int, d blob.Digest, offset int64) (io.ReadCloser, error) {
	in, err := a.openStream(ctx, name, hops, d, offset)
	if call.CodeOf(err) == call.NotFound {
		a.forget(name)
	}
	return in, err
}

// forget drops the cached answer for a file.
func (a *parentFiles) forget(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.known[name]; f != nil && !f.until.IsZero() {
		delete(a.known, name)
	}
}

// openStream opens the stream for pull. A parent that has restarted has forgotten our permission to read the
// file, so after a denial bytes repeats the lookup and retries once.
func (a *parentFiles) openStream(ctx context.Context, name string, hops int, d blob.Digest, offset int64) (io.ReadCloser, error) {
	args, err := json.Marshal(session.BlobArgs{Digest: d.String(), Offset: offset})
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	in, err := a.agent().Pull(ctx, session.MethodBlob, args, session.BlobStream)
	if call.CodeOf(err) != call.Denied {
		return in, err
	}
	if _, now, err := a.callLookup(ctx, name, hops); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = call.Errorf(call.NotFound, "%s no longer exists on the parent overlord", name)
		}
		return nil, err
	} else if now != d {
		return nil, call.Errorf(call.NotFound, "the content of %s has changed", name)
	}
	return a.agent().Pull(ctx, session.MethodBlob, args, session.BlobStream)
}

// describeFile describes a file to a sub-overlord and permits it to read the content.
func (ns *Service) describeFile(ctx context.Context, peer string, args []byte) (*session.ProvisionFileResult, error) {
	var in session.ProvisionFileArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.Path) > session.MaxProvisionPath || in.Hops < 0 || in.Hops >= call.MaxHops {
		return nil, call.Errorf(call.Invalid, "the file request exceeds a limit: its path has %d bytes, and it "+
			"passed through %d overlords", len(in.Path), in.Hops)
	}
	nodes, err := ns.service()
	if err != nil {
		return nil, call.Errorf(call.NotFound, "provisioning is not enabled on overlord/%s", ns.Config.Name)
	}
	info, err := nodes.Look(ctx, in.Path, in.Hops+1)
	if err != nil {
		return nil, refusalToCallError(err)
	}
	ns.files.Grant(peer, in.Path, info.Sum)
	out := &session.ProvisionFileResult{Digest: blob.Digest(info.Sum).String(), Size: info.Size}
	if !info.Mod.IsZero() {
		out.MtimeMs = info.Mod.UnixMilli()
	}
	return out, nil
}

// refusalToCallError converts a provision.Refusal to the error for a sub-overlord.
func refusalToCallError(err error) error {
	f, ok := errors.AsType[*provision.Refusal](err)
	switch {
	case !ok:
		return err
	case f.Status == http.StatusNotFound:
		return call.Errorf(call.NotFound, "%s", f.Detail)
	case f.Status == http.StatusForbidden:
		return call.Errorf(call.Denied, "nodes are not allowed to download this file")
	}
	return call.Errorf(call.Unavailable, "%s", f.Detail)
}

// ServeProvisionFile answers a sub-overlord's file lookup. It is exempt from the limit on machines' other
// requests, because every file of a boot needs a lookup.
func (ns *Service) ServeProvisionFile(s *session.Session, id uint64, c *fleetpb.Call) {
	if s.Peer().Role != pki.Overlord {
		ns.Reply(s, id, nil, call.Errorf(call.NotFound, "machines may not call %q", c.Method))
		return
	}
	peer := s.Peer().Name
	if !ns.fileLookups.Take(peer, maxLooking, maxLookingSub) {
		ns.Reply(s, id, nil, call.Errorf(call.Busy, "too many file lookups at once"))
		return
	}
	ns.Background.Go(func() {
		defer ns.fileLookups.Free(peer)
		ctx, cancel := context.WithTimeout(ns.Life, aboveTime)
		defer cancel()
		out, err := ns.describeFile(ctx, peer, c.Args)
		ns.Reply(s, id, out, err)
	})
}

// OpenBelow opens a provisioning file for a sub-overlord, if the file still has the digest d.
func (ns *Service) OpenBelow(ctx context.Context, peer, path string, d blob.Digest) (io.ReadSeekCloser, int64, error) {
	nodes, err := ns.service()
	if err != nil {
		return nil, 0, err
	}
	info, body, err := nodes.Open(ctx, path)
	if err != nil {
		return nil, 0, refusalToCallError(err)
	}
	if info.Sum != d {
		body.Close()
		return nil, 0, call.Errorf(call.NotFound, "the content of %s has changed", path)
	}
	if err := nodes.Handed(ctx, peer, path, info); err != nil {
		body.Close()
		return nil, 0, err
	}
	return body, info.Size, nil
}

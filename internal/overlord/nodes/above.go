package nodes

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
	"dominion/internal/pki"
	"dominion/internal/provision"
	"dominion/internal/session"
)

// Times and bounds of looking for files at the overlord above.
const (
	aboveFor      = 5 * time.Second  // that an answer is remembered
	aboveTime     = 10 * time.Minute // for an answer: the digest of a large file takes time
	maxAbove      = 4096             // answers that are remembered
	aboveWidth    = 16               // questions at once
	strangerBurst = 50               // questions for who has proved nothing, at once
	strangerEvery = time.Second      // and then one in that time

	maxLooking    = 64             // questions of sub-overlords that are worked on
	maxLookingSub = 2 * aboveWidth // of these, of one: it may have been started again meanwhile
)

// parentFiles looks for files at the overlord above, and remembers for some seconds what
// it said.
type parentFiles struct {
	ns        *Service
	width     *semaphore.Weighted
	strangers *rate.Limiter

	mu    sync.Mutex // covers known
	known map[string]*aboveReply
}

// aboveReply is the answer to one question; ready is closed when it is there.
type aboveReply struct {
	ready  chan struct{}
	until  time.Time
	remote *provision.Remote
	err    error
}

func newParentFiles(o *Service) *parentFiles {
	return &parentFiles{
		ns: o, width: semaphore.NewWeighted(aboveWidth), known: make(map[string]*aboveReply),
		strangers: rate.NewLimiter(rate.Every(strangerEvery), strangerBurst),
	}
}

// look is provision.Above.
func (a *parentFiles) look(ctx context.Context, name string, hops int, stranger bool) (*provision.Remote, error) {
	if hops > call.MaxHops {
		return nil, call.Errorf(call.Invalid, "the question went through %d overlords", hops)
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

// find returns the answer to a question, which is asked if nobody has asked it lately.
func (a *parentFiles) find(name string, hops int, stranger bool) (*aboveReply, error) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.known[name]
	if old != nil && (old.until.IsZero() || now.Before(old.until)) {
		return old, nil
	}
	// What was there may be asked for again: strangers who ask for names that they made
	// up must not keep others from booting.
	there := old != nil && old.err == nil
	if stranger && !there && !a.strangers.AllowN(now, 1) {
		return nil, call.Errorf(call.Busy, "too many files are looked for at the overlord above")
	}
	if len(a.known) >= maxAbove {
		for n, f := range a.known {
			if !f.until.IsZero() && now.After(f.until) {
				delete(a.known, n)
			}
		}
		if len(a.known) >= maxAbove {
			return nil, call.Errorf(call.Busy, "too many files are looked for at the overlord above")
		}
	}
	f := &aboveReply{ready: make(chan struct{})}
	a.known[name] = f
	a.ns.Background.Go(func() { a.ask(f, name, hops) }) // whoever asked first may leave
	return f, nil
}

// ask asks the overlord above.
func (a *parentFiles) ask(f *aboveReply, name string, hops int) {
	ctx, cancel := context.WithTimeoutCause(a.ns.Life, aboveTime, call.Errorf(call.Timeout, "the overlord above did not answer within %s", aboveTime))
	defer cancel()
	remote, err := a.remote(ctx, name, hops)
	a.mu.Lock()
	defer a.mu.Unlock()
	f.remote, f.err, f.until = remote, err, time.Now().Add(aboveFor)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		delete(a.known, name) // the next one asks again
	}
	close(f.ready)
}

func (a *parentFiles) remote(ctx context.Context, name string, hops int) (*provision.Remote, error) {
	info, d, err := a.question(ctx, name, hops)
	if err != nil {
		return nil, err
	}
	from := func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		return a.pull(ctx, name, hops, d, offset)
	}
	return &provision.Remote{FileInfo: info, Open: func(ctx context.Context) (provision.Body, error) {
		r, err := a.ns.files.Blobs.Fetch(ctx, d, info.Size, from)
		if err != nil {
			return nil, err
		}
		return r, nil
	}}, nil
}

// question is one session.MethodProvisionFile.
func (a *parentFiles) question(ctx context.Context, name string, hops int) (info provision.FileInfo, d blob.Digest, err error) {
	if err := a.width.Acquire(ctx, 1); err != nil {
		return info, d, context.Cause(ctx)
	}
	defer a.width.Release(1)
	p := a.ns.Parent
	var out session.ProvisionFileResult
	err = p.Agent.Ask(ctx, session.MethodProvisionFile, session.ProvisionFileArgs{Path: name, Hops: hops}, &out)
	switch call.CodeOf(err) {
	case call.OK:
	case call.NotFound:
		return info, d, fs.ErrNotExist
	case call.Denied:
		return info, d, fmt.Errorf("overlord/%s denies it: %w: %w", p.Name, fs.ErrNotExist, err)
	case call.NoSession, call.SessionLost:
		return info, d, call.Errorf(call.Unavailable, "overlord/%s cannot be asked now: %v", p.Name, err)
	default:
		return info, d, err
	}
	d, err = blob.ParseDigest(out.Digest)
	if err != nil || out.Size < 0 {
		return info, d, call.Errorf(call.Internal, "overlord/%s answers with a file of %d bytes, digest %.80q", p.Name, out.Size, out.Digest)
	}
	info = provision.FileInfo{Size: out.Size, Sum: d}
	if out.MtimeMs != 0 {
		info.Mod = time.UnixMilli(out.MtimeMs)
	}
	return info, d, nil
}

// pull asks the overlord above for bytes.
func (a *parentFiles) pull(ctx context.Context, name string, hops int, d blob.Digest, offset int64) (io.ReadCloser, error) {
	in, err := a.bytes(ctx, name, hops, d, offset)
	if call.CodeOf(err) == call.NotFound {
		a.forget(name)
	}
	return in, err
}

// forget drops what was said of a file.
func (a *parentFiles) forget(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.known[name]; f != nil && !f.until.IsZero() {
		delete(a.known, name)
	}
}

// bytes is pull; an overlord that does not know any more that we may have them, because
// it was started again, is asked for the file once more.
func (a *parentFiles) bytes(ctx context.Context, name string, hops int, d blob.Digest, offset int64) (io.ReadCloser, error) {
	args, err := json.Marshal(session.BlobArgs{Digest: d.String(), Offset: offset})
	if err != nil {
		return nil, fmt.Errorf("encode the question: %w", err)
	}
	in, err := a.ns.Parent.Agent.Pull(ctx, session.MethodBlob, args, session.BlobStream)
	if call.CodeOf(err) != call.Denied {
		return in, err
	}
	if _, now, err := a.question(ctx, name, hops); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = call.Errorf(call.NotFound, "%s is gone at the overlord above", name)
		}
		return nil, err
	} else if now != d {
		return nil, call.Errorf(call.NotFound, "%s has other content now", name)
	}
	return a.ns.Parent.Agent.Pull(ctx, session.MethodBlob, args, session.BlobStream)
}

// peerLimit counts the questions of sub-overlords that are worked on. The zero value works.
type peerLimit struct {
	mu  sync.Mutex // covers what follows
	all int
	of  map[string]int
}

// enter reports whether there is room for one more of a sub-overlord; leave gives it back.
func (l *peerLimit) enter(peer string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all >= maxLooking || l.of[peer] >= maxLookingSub {
		return false
	}
	if l.of == nil {
		l.of = make(map[string]int)
	}
	l.all++
	l.of[peer]++
	return true
}

func (l *peerLimit) leave(peer string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all--
	if l.of[peer]--; l.of[peer] == 0 {
		delete(l.of, peer)
	}
}

// describeFile describes a file to a sub-overlord, and lets it read the bytes.
func (ns *Service) describeFile(ctx context.Context, peer string, args []byte) (*session.ProvisionFileResult, error) {
	var in session.ProvisionFileArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.Path) > session.MaxProvisionPath || in.Hops < 0 || in.Hops >= call.MaxHops {
		return nil, call.Errorf(call.Invalid, "a path of %d bytes, through %d overlords", len(in.Path), in.Hops)
	}
	nodes, err := ns.service()
	if err != nil {
		return nil, call.Errorf(call.NotFound, "overlord/%s does not provision", ns.Config.Name)
	}
	info, err := nodes.Look(ctx, in.Path, in.Hops+1)
	if err != nil {
		return nil, notHere(err)
	}
	ns.files.Grant(peer, in.Path, info.Sum)
	out := &session.ProvisionFileResult{Digest: blob.Digest(info.Sum).String(), Size: info.Size}
	if !info.Mod.IsZero() {
		out.MtimeMs = info.Mod.UnixMilli()
	}
	return out, nil
}

// notHere gives what an overlord below is told of a file that nodes may not have.
func notHere(err error) error {
	f, ok := errors.AsType[*provision.Refusal](err)
	switch {
	case !ok:
		return err
	case f.Status == http.StatusNotFound:
		return call.Errorf(call.NotFound, "%s", f.Detail)
	case f.Status == http.StatusForbidden:
		return call.Errorf(call.Denied, "no node may have that")
	}
	return call.Errorf(call.Unavailable, "%s", f.Detail)
}

// ServeProvisionFile answers a sub-overlord that looks for a file. It is not counted with
// what machines ask else: every file of a boot is asked for.
func (ns *Service) ServeProvisionFile(s *session.Session, id uint64, c *fleetpb.Call) {
	if s.Peer().Role != pki.Overlord {
		ns.Reply(s, id, nil, call.Errorf(call.NotFound, "minions may not call %q", c.Method))
		return
	}
	peer := s.Peer().Name
	if !ns.fileLookups.enter(peer) {
		ns.Reply(s, id, nil, call.Errorf(call.Busy, "too many files are looked for at once"))
		return
	}
	ns.Background.Go(func() {
		defer ns.fileLookups.leave(peer)
		ctx, cancel := context.WithTimeout(ns.Life, aboveTime)
		defer cancel()
		out, err := ns.describeFile(ctx, peer, c.Args)
		ns.Reply(s, id, out, err)
	})
}

// OpenBelow opens a file of nodes for a sub-overlord, if it still has the digest d.
func (ns *Service) OpenBelow(ctx context.Context, peer, path string, d blob.Digest) (io.ReadSeekCloser, int64, error) {
	nodes, err := ns.service()
	if err != nil {
		return nil, 0, err
	}
	info, body, err := nodes.Open(ctx, path)
	if err != nil {
		return nil, 0, notHere(err)
	}
	if info.Sum != d {
		body.Close()
		return nil, 0, call.Errorf(call.NotFound, "%s has other content now", path)
	}
	if err := nodes.Handed(ctx, peer, path, info); err != nil {
		body.Close()
		return nil, 0, err
	}
	return body, info.Size, nil
}

package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/provision/vnfs"
	"dominion/internal/text/truncate"
)

// FileInfo describes a file that nodes may fetch.
type FileInfo struct {
	Size int64
	Sum  [32]byte  // SHA-256 of its bytes
	Mod  time.Time // zero: not known
}

// Body is an open file. Close may be called from any goroutine, and interrupts a blocked Read.
type Body interface {
	io.ReadSeeker
	io.Closer
}

// Remote is a file on the parent overlord.
type Remote struct {
	FileInfo
	// Open returns the content, even while it is still arriving. If the Body has a method Err() error,
	// that method returns the reason for an incomplete read.
	Open func(ctx context.Context) (Body, error)
}

// Above looks up a missing file at the parent overlord. The error wraps fs.ErrNotExist if the parent has
// none either. hops counts the overlords that have forwarded the request. stranger is set if the client is
// not an authenticated node.
type Above func(ctx context.Context, name string, hops int, stranger bool) (*Remote, error)

// Look describes a file for a sub-overlord: the local file, or else the parent's. The error is a *Refusal
// if the file is missing or forbidden.
func (s *Service) Look(ctx context.Context, name string, hops int) (FileInfo, error) {
	if isScripts, _ := path.Match("vnfs/*/"+scriptsFolder, name); isScripts {
		return FileInfo{}, s.findScripts(ctx, name, hops)
	}
	info, body, err := s.own(ctx, "", s.anyFile(name))
	if err == nil {
		return info, body.Close()
	}
	r, err := s.above(ctx, err, "", name, hops, false)
	if err != nil {
		return FileInfo{}, err
	}
	return r.FileInfo, nil
}

// findScripts returns nil if a capsule's folder of node scripts has any, on the nearest overlord with that capsule.
// Between overlords, such a folder looks like an empty file.
func (s *Service) findScripts(ctx context.Context, folder string, hops int) error {
	if found, _ := fs.Glob(s.root.FS(), folder+"/*/*"); len(found) > 0 { // A malformed name has none.
		return nil
	}
	if vnfs.IsHere(s.root, path.Dir(folder)) {
		return noFile("", folder)
	}
	_, err := s.above(ctx, noFile("", folder), "", folder, hops, false)
	return err
}

// explainScriptsAbove returns "" unless a capsule has node scripts that are not here. They are programs, so an
// overlord does not take them from its parent.
func (s *Service) explainScriptsAbove(ctx context.Context, capsule string) (string, error) {
	if capsule == "" || s.cfg.Above == nil || vnfs.IsHere(s.root, "vnfs/"+capsule) {
		return "", nil
	}
	_, err := s.cfg.Above(ctx, path.Join("vnfs", capsule, scriptsFolder), 0, false)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return fmt.Sprintf("the capsule's node scripts exist only on a parent overlord; run there: "+
		"dominion vnfs export %s - | ssh SITE dominion vnfs import - %[1]s", capsule), err
}

// Open is Look, but also returns the content. The caller closes it.
func (s *Service) Open(ctx context.Context, name string) (FileInfo, Body, error) {
	return s.open(ctx, "", s.anyFile(name))
}

// Handed records in the audit log that a sub-overlord gets a file, at most once an hour.
func (s *Service) Handed(ctx context.Context, overlord, name string, info FileInfo) error {
	return s.noteFile(ctx, "overlord/"+overlord, overlord, seenKey{node: "overlord/" + overlord, path: name, sum: info.Sum}, fmt.Sprintf("%s, %d bytes", truncate.Bytes(name, 1000), info.Size))
}

// anyFile returns a request that may name any file in the state directory.
func (s *Service) anyFile(name string) fileAsk { return fileAsk{root: s.root, below: name, name: name} }

// open opens a local file. It falls back to the parent's only for a request that may name any file.
func (s *Service) open(ctx context.Context, node string, a fileAsk) (FileInfo, Body, error) {
	info, f, err := s.own(ctx, node, a)
	if err == nil {
		return info, f, nil
	}
	if a.root != s.root {
		return FileInfo{}, nil, err
	}
	r, err := s.above(ctx, err, node, a.name, 0, false)
	if err != nil {
		return FileInfo{}, nil, err
	}
	body, err := r.Open(ctx)
	if err != nil {
		return FileInfo{}, nil, fmt.Errorf("fetch %s from the parent overlord: %w", a.name, err)
	}
	return r.FileInfo, body, nil
}

// own opens a local file and computes its digest.
func (s *Service) own(ctx context.Context, node string, a fileAsk) (FileInfo, *os.File, error) {
	f, st, err := s.openFile(node, a)
	if err != nil {
		return FileInfo{}, nil, err
	}
	sum, err := s.sums.of(ctx, a.name, f, st)
	if err != nil {
		f.Close()
		return FileInfo{}, nil, fmt.Errorf("read %s: %w", a.name, err)
	}
	return FileInfo{Size: st.Size(), Sum: sum, Mod: st.ModTime()}, f, nil
}

// above asks the parent for a file if reason, the local error, is "not found".
func (s *Service) above(ctx context.Context, reason error, node, name string, hops int, stranger bool) (*Remote, error) {
	if f, ok := errors.AsType[*Refusal](reason); s.cfg.Above == nil || !ok || f.Status != http.StatusNotFound || s.describesOwnImage(name) {
		return nil, reason
	}
	r, err := s.cfg.Above(ctx, name, hops, stranger)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, noFile(node, name)
	case err != nil:
		return nil, fmt.Errorf("look up %s on the parent overlord: %w", name, err)
	}
	return r, nil
}

// serve sends a file. If one from the parent arrives incomplete, serve aborts the connection, so that the
// client cannot mistake a part for the whole.
func (s *Service) serve(w http.ResponseWriter, r *http.Request, body Body) {
	ours, here := body.(*os.File)
	if here {
		http.ServeContent(w, r, "", time.Time{}, ours)
		return
	}
	defer context.AfterFunc(r.Context(), func() { body.Close() })()
	http.ServeContent(w, r, "", time.Time{}, body)
	if b, ok := body.(interface{ Err() error }); ok && b.Err() != nil {
		s.cfg.Log.Warn("a download from the parent overlord was incomplete", "path",
			truncate.Bytes(r.URL.Path, 300), "from", r.RemoteAddr, "error", b.Err())
		panic(http.ErrAbortHandler)
	}
}

// bootAbove looks up the parent's boot file for a capsule that is not here.
func (s *Service) bootAbove(ctx context.Context, name string) (*Remote, error) {
	dir := name[:strings.LastIndexByte(name, '/')]
	if _, err := s.root.Stat(dir); err == nil && dir != "boot" { // a local capsule never borrows from the parent
		return nil, fs.ErrNotExist
	}
	if s.cfg.Above == nil {
		return nil, fs.ErrNotExist
	}
	return s.cfg.Above(ctx, name, 0, true)
}

// noteFile records a download in the audit log, unless it is recorded already.
func (s *Service) noteFile(ctx context.Context, actor, subject string, key seenKey, detail string) error {
	now := s.cfg.Now()
	if s.seen.has(key, now) {
		return nil
	}
	err := s.cfg.Store.Update(ctx, func(tx Tx) error {
		return tx.Audit(&auditpb.Record{TimeMs: now.UnixMilli(), Actor: actor, Action: "node.file", Subject: subject, Detail: detail, Digest: key.sum[:]})
	})
	if err == nil {
		s.seen.add(key, now)
	}
	return err
}

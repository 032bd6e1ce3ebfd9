package provision

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/internal/provision/vnfs/rootfs"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
)

// file is GET and HEAD files/PATH.
func (s *Service) file(w http.ResponseWriter, r *http.Request) error {
	noReadDeadline(w)
	from, err := source(r)
	if err != nil {
		return err
	}
	name := collapseSlashes(strings.TrimPrefix(r.URL.Path, wire.Path+filesPath))
	n, session, err := s.mayRead(r, from)
	if err != nil {
		if f, ok := errors.AsType[*Refusal](err); ok {
			f.why = truncate.Bytes(name, 200) + ": " + f.why
		}
		return err
	}
	leave, err := s.admit(r, n.Name)
	if err != nil {
		return err
	}
	defer leave()
	return s.serveFile(w, r, n, fileAsk{root: s.root, below: name, name: name, session: session, from: from})
}

// collapseSlashes replaces each run of slashes with one. Scripts make such runs when they join paths.
func collapseSlashes(name string) string {
	for strings.Contains(name, "//") {
		name = strings.ReplaceAll(name, "//", "/")
	}
	return name
}

// fileAsk is a node's authorised request for a file.
type fileAsk struct {
	root    *os.Root
	below   string // its path in root
	name    string // its path in the state directory
	session string // identifies the boot; empty with a certificate
	from    netip.Addr
	how     string // for the audit log
}

// serveFile answers with a file, or a part of it.
func (s *Service) serveFile(w http.ResponseWriter, r *http.Request, n Node, a fileAsk) error {
	info, f, err := s.open(r.Context(), n.Name, a)
	if err != nil {
		return err
	}
	defer f.Close()
	if a.how != "" && r.URL.RawQuery == sumQuery {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = fmt.Fprintf(w, "%s  %s\n", hex.EncodeToString(info.Sum[:]), path.Base(a.name)) // the client is gone
		return nil
	}
	if err := s.recordDownload(r, n, a, info); err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Etag", `"sha256:`+hex.EncodeToString(info.Sum[:])+`"`)
	h.Set("Digest", digestHeader(info.Sum[:]))
	h.Set(wire.HeaderNode, n.Name)
	h.Set("Cache-Control", "no-store")
	w, done := s.countFile(w, r, n.Name, a)
	defer done()
	s.serve(w, r, f)
	return nil
}

// mayRead authenticates the node that asks for a file. session is the nonce of its boot, if it has one.
func (s *Service) mayRead(r *http.Request, from netip.Addr) (n Node, session string, err error) {
	auth := r.Header.Get("Authorization")
	if auth == "" {
		err = s.cfg.Store.View(r.Context(), func(v View) error {
			n, err = s.nodeByCertificate(v, r)
			return err
		})
		return n, "", err
	}
	c, err := parseAuthorization(auth)
	if err != nil {
		return n, "", denied("", err.Error())
	}
	err = s.cfg.Store.View(r.Context(), func(v View) error {
		n, _, err = s.bootingEnabled(v, proof{hwaddrs: []string{c.hwaddr}, nonce: c.nonce, source: from})
		return err
	})
	return n, c.nonce, err
}

// scriptsFolder holds the node scripts, which no node may read.
const scriptsFolder = "nodescripts"

// openFile opens a regular file in the state directory, and never follows a path out of it.
func (s *Service) openFile(node string, a fileAsk) (*os.File, fs.FileInfo, error) {
	name := a.name
	clean := path.Clean("/" + name)[1:]
	switch {
	case !fs.ValidPath(name) || clean != name || clean == "." || strings.ContainsAny(name, "\x00\\"):
		return nil, nil, denied(node, "not a path of a file: "+truncate.Bytes(name, 200))
	case clean == scriptsFolder || strings.HasPrefix(clean, scriptsFolder+"/"):
		return nil, nil, denied(node, "node scripts are not for nodes: "+truncate.Bytes(name, 200))
	}
	// Opening a pipe must not block.
	f, err := a.root.OpenFile(a.below, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.ENAMETOOLONG):
		return nil, nil, noFile(node, name)
	case err != nil: // it leads outside, is not a file, or is unreadable
		return nil, nil, denied(node, fmt.Sprintf("%s: %v", truncate.Bytes(name, 200), err))
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		f.Close()
		return nil, nil, noFile(node, name)
	}
	if err != nil {
		f.Close()
		return nil, nil, fmt.Errorf("open %s: %w", name, err)
	}
	return f, st, nil
}

// describesOwnImage reports whether a file is the manifest of an image that is here. The parent's manifest
// would describe another image.
func (s *Service) describesOwnImage(name string) bool {
	if path.Base(name) != rootfs.ManifestName {
		return false
	}
	_, err := s.root.Stat(path.Join(path.Dir(name), rootfs.ImageName))
	return err == nil
}

func noFile(node, name string) *Refusal {
	return &Refusal{Refusal: refusalOf(http.StatusNotFound, fmt.Sprintf("there is no file %.200q here", name)), node: node}
}

// recordDownload records that a node gets a file. It does so once an hour for each boot and content, however
// many ranges the node requests.
func (s *Service) recordDownload(r *http.Request, n Node, a fileAsk, info FileInfo) error {
	if r.Method == http.MethodHead {
		return nil
	}
	key := seenKey{node: n.Name, session: a.session, path: a.name, sum: info.Sum, from: a.from}
	return s.noteFile(r.Context(), "node/"+n.Name, n.Name, key, fmt.Sprintf("%s to %s, %d bytes%s", truncate.Bytes(a.name, 1000), a.from, info.Size, a.how))
}

// sums caches the digests of files while they look unchanged.
type sums struct {
	mu   sync.Mutex
	done map[string]*sum
}

// sum is the digest of one file; ready is closed when it is known.
type sum struct {
	dev, ino uint64
	size     int64
	mod      time.Time
	ready    chan struct{}
	sum      [sha256.Size]byte
	err      error
}

const maxSums = 4096

// settled is how long a file must be unchanged before its digest is cached. File times are coarse.
const settled = 2 * time.Second

func (d *sum) is(st fs.FileInfo) bool {
	dev, ino := inode(st)
	return d.dev == dev && d.ino == ino && d.size == st.Size() && d.mod.Equal(st.ModTime())
}

func inode(st fs.FileInfo) (dev, ino uint64) {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return uint64(sys.Dev), sys.Ino //nolint:unconvert // of another size on other machines
	}
	return 0, 0
}

// of returns the digest of an open file, and leaves f at offset 0. Concurrent callers share one read.
func (c *sums) of(ctx context.Context, name string, f *os.File, st fs.FileInfo) ([sha256.Size]byte, error) {
	for {
		c.mu.Lock()
		d := c.done[name]
		if d == nil || !d.is(st) {
			d = c.addLocked(name, st)
			c.mu.Unlock()
			d.sum, d.err = digest(ctx, f, st)
			if d.err != nil || time.Since(st.ModTime()) < settled {
				c.drop(name, d)
			}
			close(d.ready)
			return d.sum, d.err
		}
		c.mu.Unlock()
		select {
		case <-d.ready:
		case <-ctx.Done():
			return [sha256.Size]byte{}, context.Cause(ctx)
		}
		if d.err == nil {
			return d.sum, nil
		}
		if ctx.Err() != nil { // d's reader gave up or failed, so retry unless cancelled
			return [sha256.Size]byte{}, context.Cause(ctx)
		}
	}
}

func (c *sums) addLocked(name string, st fs.FileInfo) *sum {
	if c.done == nil || len(c.done) >= maxSums {
		c.done = make(map[string]*sum)
	}
	d := &sum{size: st.Size(), mod: st.ModTime(), ready: make(chan struct{})}
	d.dev, d.ino = inode(st)
	c.done[name] = d
	return d
}

func (c *sums) drop(name string, d *sum) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done[name] == d {
		delete(c.done, name)
	}
}

var errChanged = errors.New("the file changed while it was read")

// digest hashes a file and rewinds it.
func digest(ctx context.Context, f *os.File, st fs.FileInfo) (out [sha256.Size]byte, err error) {
	h, buf := sha256.New(), make([]byte, 1<<20)
	var read int64
	for {
		if ctx.Err() != nil {
			return out, context.Cause(ctx)
		}
		n, err := f.Read(buf)
		h.Write(buf[:n])
		read += int64(n)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return out, err
		}
	}
	now, err := f.Stat()
	if err != nil {
		return out, err
	}
	if read != st.Size() || now.Size() != st.Size() || !now.ModTime().Equal(st.ModTime()) {
		return out, errChanged
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return out, err
	}
	h.Sum(out[:0])
	return out, nil
}

// seenKey identifies a node's download of one file.
type seenKey struct {
	node, session, path string
	sum                 [sha256.Size]byte
	from                netip.Addr
}

// seen caches events that the audit log has recorded, so that repeats are left out.
type seen[K comparable] struct {
	mu sync.Mutex
	at map[K]time.Time
}

// Limits of seen. It is cleared when full, and each entry expires.
const (
	maxSeen = 16384
	seenFor = time.Hour
)

func (s *seen[K]) has(k K, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.at[k]
	return ok && now.Sub(at).Abs() < seenFor
}

// again reports whether k is cached, and adds it if not.
func (s *seen[K]) again(k K, now time.Time) bool {
	if s.has(k, now) {
		return true
	}
	s.add(k, now)
	return false
}

func (s *seen[K]) add(k K, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil || len(s.at) >= maxSeen {
		s.at = make(map[K]time.Time)
	}
	s.at[k] = now
}

package provision

import (
	"errors"
	"io/fs"
	"net/http"
	"net/netip"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/internal/text/truncate"
)

// LegacyPath serves the files of capsules over plain HTTP to the addresses of approved nodes, if the old
// protocol is enabled.
const LegacyPath = "/legacy/"

// Parts of a URL below LegacyPath.
const (
	legacyFolder = "vnfs"   // the only folder that is served
	sumQuery     = "sha256" // asks for the digest of a file, as sha256sum prints it
)

// The rate limit for looking up a node by its address, which has no index.
const (
	lookBurst = 200
	lookEvery = 10 * time.Millisecond
)

// findLegacyName returns the file that a request names below LegacyPath, or below the path of Perceus's web server.
func (s *Service) findLegacyName(r *http.Request) (string, bool) {
	asked := collapseSlashes(r.URL.Path)
	if name, ok := strings.CutPrefix(asked, LegacyPath); ok {
		return name, true
	}
	return strings.CutPrefix(asked, path.Join("/", s.cfg.Legacy.Prefix, "perceus")+"/")
}

// legacyFile is GET and HEAD /legacy/PATH.
func (s *Service) legacyFile(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return &Refusal{Refusal: refusalOf(http.StatusMethodNotAllowed, "this HTTP method is not allowed here"), quiet: true}
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	name, _ := s.findLegacyName(r)
	n, err := s.nodeAt(r, from)
	if err != nil {
		if f, ok := errors.AsType[*Refusal](err); ok && !f.quiet {
			f.why = LegacyPath + truncate.Bytes(name, 200) + ": " + f.why
			f.quiet = s.old.again(from.String(), s.cfg.Now())
		}
		return err
	}
	leave, err := s.enter("legacy/" + n.Name) // separate slots: an address proves little
	if err != nil {
		return err
	}
	defer leave()
	below, ok := strings.CutPrefix(name, legacyFolder+"/")
	if !ok {
		return denied(n.Name, "not a file of a capsule: "+LegacyPath+truncate.Bytes(name, 200))
	}
	root, err := s.root.OpenRoot(legacyFolder)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return noFile(n.Name, name)
	case err != nil:
		return denied(n.Name, legacyFolder+": "+err.Error())
	}
	defer root.Close()
	return s.serveFile(w, r, n, fileAsk{root: root, below: below, name: name, session: LegacyPath, from: from, how: " over plain HTTP"})
}

// nodeAt returns the approved node that was last seen at an address, or that is booting from it. A node
// thus keeps its files even if another machine asks in its name during the boot.
func (s *Service) nodeAt(r *http.Request, from netip.Addr) (n Node, err error) {
	name, hint := s.at.get(from)
	err = s.cfg.Store.View(r.Context(), func(v View) error {
		ok := false
		if hint {
			if n, ok, err = s.isAt(v, name, from); err != nil || ok {
				return err
			}
		}
		if !s.looks.AllowN(s.cfg.Now(), 1) {
			return busy("", "too many addresses to look up")
		}
		if n, ok, err = v.NodeAt(from); err == nil && !ok {
			err = denied("", "no node that is approved has this address")
		}
		return err
	})
	if err == nil {
		s.at.put(from, n.Name)
	}
	return n, err
}

// isAt returns a node, and reports whether it is approved and at the address.
func (s *Service) isAt(v View, name string, from netip.Addr) (n Node, is bool, err error) {
	n, known, err := v.Node(name)
	if err != nil || !known || n.held() || n.Addr == from {
		return n, err == nil && known && !n.held(), err
	}
	nonce, has, err := v.NonceOf(name)
	return n, has && nonce.open(s.cfg.Now()) && nonce.Source == from, err
}

const maxAddresses = 4096

// addresses caches which node was found at an address. Each hit is checked against the store.
type addresses struct {
	mu   sync.Mutex
	node map[netip.Addr]string
}

func (a *addresses) get(addr netip.Addr) (string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	name, ok := a.node[addr]
	return name, ok
}

func (a *addresses) put(addr netip.Addr, name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.node == nil || len(a.node) >= maxAddresses {
		a.node = make(map[netip.Addr]string)
	}
	a.node[addr] = name
}

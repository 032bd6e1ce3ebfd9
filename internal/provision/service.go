package provision

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"dominion/audit"
	"dominion/internal/provision/mac"
	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/wire"
	"dominion/internal/sys/limit"
)

// Limits on the resources that nodes can use.
const (
	MaxNodes      = 20_000
	MaxHeld       = 1_000              // nodes that are not approved
	MaxHeldSource = 50                 // of these, from one address
	HeldFor       = 7 * 24 * time.Hour // a held node that is silent for this long may be evicted
	NonceLife     = time.Hour
	nonceEvery    = 2 * time.Second  // between two nonces of one node
	contactEvery  = 10 * time.Second // between writes of a refused node's contact time
	meetBurst     = 500              // new machines registered at once
	meetEvery     = 20 * time.Millisecond
	maxAtOnce     = 1024             // requests in progress
	maxOfNode     = 16               // requests in progress for one node
	recordTime    = 10 * time.Second // the timeout for recording a refusal
)

// Config configures a Service. Every field is required unless its comment says otherwise.
type Config struct {
	Store    Store
	Scripts  Assembler
	Statedir string   // holds the files that are served
	States   []string // in which nodes may ask for scripts
	Approve  []Rule   // that approve nodes at first contact; empty: an operator does
	Names    Pattern

	// Peer returns the name of the minion whose certificate the connection presents. If there is no valid
	// one, the error gives the reason, which is only logged.
	Peer func(r *http.Request) (name string, err error)
	// Proven is called for each request of an authenticated node. It may be nil.
	Proven func(r *http.Request)
	// Token creates a single-use join token for a node's minion, replacing any earlier one.
	Token func(ctx context.Context, node string) (text, id string, err error)
	// Labels returns the labels that a node's scripts get. It may be nil.
	Labels func(node string) map[string]string
	// KernelArgs are for all nodes, and may be empty.
	KernelArgs string
	// HasFileServer reports whether nodes are told an address for their images, which may be that of another host.
	HasFileServer bool
	// LastConnect returns when the agent of a node last began a session, or zero.
	LastConnect func(node string) time.Time
	// Above looks up files that are not here. Nil: there is no parent.
	Above Above
	// IPXE writes the script that a node boots with.
	IPXE func(b BootScript) []byte
	// At returns the host:port of provision/1 and of /boot/ for a client that reached this host at the
	// given address.
	At  func(reached netip.Addr) (server, boot string)
	Pin string // of the fleet's root
	// Overlords returns the addresses for the agent of a node that has reached this host at server.
	Overlords func(server string) []string
	// Roster returns the digest of the fleet's roster, or "". It may be nil.
	Roster func() string
	// Sealer encrypts the passwords of BMCs.
	Sealer Sealer
	// Legacy configures the old protocol; nil: it is not served.
	Legacy *Legacy

	Now func() time.Time // nil: time.Now
	Log *slog.Logger     // nil: discarded
}

// Assembler makes scripts; *nodescript.Assembler is the real one.
type Assembler interface {
	Assemble(ctx context.Context, n nodescript.Node, state string) (*nodescript.Script, error)
}

// Rule approves nodes at their first contact.
type Rule struct {
	MAC     string       // glob of MAC addresses, as mac.Glob takes it; empty: any
	Network netip.Prefix // of the client's address; invalid: any
}

// covers reports whether the rule approves a node.
func (r Rule) covers(hwaddr string, source netip.Addr) bool {
	if r.Network.IsValid() && !r.Network.Contains(source) {
		return false
	}
	if r.MAC == "" {
		return true
	}
	ok, err := path.Match(mac.Glob(r.MAC), hwaddr)
	return err == nil && ok
}

// Service answers nodes. It is safe for concurrent use.
type Service struct {
	cfg     Config
	records limit.PerMinute // by node
	root    *os.Root
	sums    sums
	seen    seen[seenKey] // downloads that are already in the audit log
	meets   *rate.Limiter // limits registrations of new machines
	lacks   *rate.Limiter // limits log lines about missing boot files
	meter   *audit.Meter  // limits audit records of refusals and claims
	asked   *audit.Meter  // limits audit records of "not found" answers

	approve  atomic.Pointer[approval]
	times    legacyTimes
	crowd    int          // crowd is maxLegacyCrowd, except in tests.
	old      seen[string] // refusals of the old client, which retries every six seconds
	at       addresses
	looks    *rate.Limiter       // limits lookups of nodes by address
	messages *audit.Meter        // limits the log requests of nodes
	requests limit.Slots[string] // by node

	progress  *tracker
	bmcs      *semaphore.Weighted // limits the BMCs that are in use
	newBMCs   *semaphore.Weighted // limits those of them that are not slow yet
	switching limit.Slots[string] // by BMC
}

// New checks the configuration and opens the state directory. The caller closes the Service.
func New(cfg Config) (*Service, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Proven == nil {
		cfg.Proven = func(*http.Request) {}
	}
	if cfg.Labels == nil {
		cfg.Labels = func(string) map[string]string { return nil }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	for _, s := range cfg.States {
		if _, err := nodescript.ParseState(s); err != nil {
			return nil, fmt.Errorf("states: %w", err)
		}
	}
	if err := checkRules(cfg.Approve, cfg.Log); err != nil {
		return nil, err
	}
	if err := cfg.Names.Check(); err != nil {
		return nil, fmt.Errorf("names: %w", err)
	}
	root, err := os.OpenRoot(cfg.Statedir)
	if err != nil {
		return nil, fmt.Errorf("open the directory of node scripts and files: %w", err)
	}
	s := &Service{
		cfg: cfg, root: root, meets: rate.NewLimiter(rate.Every(meetEvery), meetBurst), looks: rate.NewLimiter(rate.Every(lookEvery), lookBurst),
		lacks: rate.NewLimiter(rate.Every(time.Minute), 4), meter: audit.NewMeter(cfg.Now), asked: audit.NewMeter(cfg.Now),
		messages: audit.NewMeter(cfg.Now), times: defaultLegacyTimes(), progress: newTracker(cfg.Now), bmcs: semaphore.NewWeighted(maxBMCs),
		crowd:   maxLegacyCrowd,
		newBMCs: semaphore.NewWeighted(maxNewBMCs),
	}
	s.approve.Store(&approval{cfg.Approve})
	return s, nil
}

// approval holds the rules that approve nodes at first contact.
type approval struct{ rules []Rule }

// checkRules refuses malformed globs. A rule that can match no address only gets a warning, since the
// overlord has to start with a file that it once accepted.
func checkRules(rules []Rule, log *slog.Logger) error {
	for _, r := range rules {
		if _, err := path.Match(mac.Glob(r.MAC), ""); err != nil {
			return fmt.Errorf("approve: mac %q: %w", r.MAC, err)
		}
		if _, err := mac.Parse(r.MAC); err != nil && r.MAC != "" && !strings.ContainsAny(r.MAC, "*?[") {
			log.Warn("an approval rule matches no node; to match a MAC address prefix, end it with *", "error", err)
		}
	}
	return nil
}

// SetApprove replaces the approval rules. Nodes that are already held or approved stay so.
func (s *Service) SetApprove(rules []Rule) error {
	if err := checkRules(rules, s.cfg.Log); err != nil {
		return err
	}
	s.approve.Store(&approval{slices.Clone(rules)})
	return nil
}

// Close closes the state directory.
func (s *Service) Close() error { return s.root.Close() }

// Handler serves provision/1, whose paths begin with wire.Path. It must get the paths unchanged. An
// http.ServeMux in front of it would redirect those with "..", and the attempt would go unrecorded.
func (s *Service) Handler() http.Handler {
	script, join, result := s.handle("node.script", s.script), s.handle("node.join", s.join), s.handle("node.result", s.result)
	file, report := s.handle("node.file", s.file), s.handle("node.report", s.report)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := strings.TrimPrefix(r.URL.Path, wire.Path)
		get := r.Method == http.MethodGet || r.Method == http.MethodHead
		isFile := strings.HasPrefix(what, filesPath)
		switch post := r.Method == http.MethodPost; {
		case isFile && get:
			file(w, r)
		case what == "script" && post:
			script(w, r)
		case what == "join" && post:
			join(w, r)
		case what == "result" && post:
			result(w, r)
		case what == "report" && post:
			report(w, r)
		case isFile, what == "script", what == "join", what == "result", what == "report":
			(&Refusal{Refusal: refusalOf(http.StatusMethodNotAllowed, "this HTTP method is not allowed here")}).write(w)
		default:
			(&Refusal{Refusal: refusalOf(http.StatusNotFound, "unknown path in the provision/1 API")}).write(w)
		}
	})
}

// filesPath is the prefix of files below wire.Path.
const filesPath = "files/"

// handle adapts a handler that returns an error, and answers that error with a refusal.
func (s *Service) handle(action string, h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			s.refuse(r, action, err).write(w)
		}
	}
}

// source returns the address that a request came from.
func source(r *http.Request) (netip.Addr, error) {
	ap, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}, denied("", "it did not come over the network")
	}
	return ap.Addr().Unmap(), nil
}

// reached returns the local address that a request arrived at.
func reached(r *http.Request) netip.Addr {
	a, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if a == nil {
		return netip.Addr{}
	}
	ap, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap()
}

// admit is enter for an authenticated node.
func (s *Service) admit(r *http.Request, node string) (leave func(), err error) {
	leave, err = s.enter(node)
	if err == nil {
		s.cfg.Proven(r)
	}
	return leave, err
}

// enter takes a request slot, which leave releases. If node is empty, only the overall limit applies.
func (s *Service) enter(node string) (leave func(), err error) {
	most := maxOfNode
	if node == "" {
		most = maxAtOnce
	}
	if !s.requests.Take(node, maxAtOnce, most) {
		return nil, &Refusal{Refusal: refusalOf(http.StatusTooManyRequests, "too many requests at once; try again "+
			"later"), node: node, quiet: true}
	}
	return func() { s.requests.Free(node) }, nil
}

// proof holds the credentials of a request.
type proof struct {
	hwaddrs []string
	nonce   string
	source  netip.Addr
}

// booting authenticates a booting node by its nonce, even a used or expired one.
func (s *Service) booting(v View, p proof) (Node, Nonce, error) {
	if p.nonce == "" {
		return Node{}, Nonce{}, denied(first(p.hwaddrs), "without a nonce")
	}
	nonce, ok, err := v.Nonce(sha256.Sum256([]byte(p.nonce)))
	if err != nil {
		return Node{}, Nonce{}, err
	}
	if !ok {
		return Node{}, Nonce{}, denied(first(p.hwaddrs), "the nonce is unknown, or was withdrawn")
	}
	node, ok, err := v.Node(nonce.Node)
	switch {
	case err != nil:
		return Node{}, Nonce{}, err
	case !ok:
		return Node{}, Nonce{}, denied(nonce.Node, "the node is not known any more")
	case nonce.Source != p.source:
		return Node{}, Nonce{}, denied(node.Name, fmt.Sprintf("the nonce was given to %s", nonce.Source))
	case !slices.ContainsFunc(p.hwaddrs, node.HasMAC):
		return Node{}, Nonce{}, denied(node.Name, "the nonce belongs to another MAC address")
	case node.held():
		return Node{}, Nonce{}, denied(node.Name, "the node is not approved")
	case node.DecideBoot() != BootProvision && nonce.Outcome != wire.Installed:
		return Node{}, Nonce{}, denied(node.Name, "the node is not set to provision")
	}
	return node, nonce, nil
}

// bootingNow is booting, but refuses a used or expired nonce.
func (s *Service) bootingNow(v View, p proof) (Node, Nonce, error) {
	node, nonce, err := s.booting(v, p)
	if err != nil {
		return Node{}, Nonce{}, err
	}
	switch now := s.cfg.Now(); {
	case node.Boot != BootProvision:
		return Node{}, Nonce{}, denied(node.Name, "the node has reported its installation")
	case !nonce.Used.IsZero():
		return Node{}, Nonce{}, denied(node.Name, "the nonce was used: its machine has enrolled")
	case !nonce.open(now):
		return Node{}, Nonce{}, denied(node.Name, "the nonce expired at "+nonce.Expires.UTC().Format(time.RFC3339))
	}
	return node, nonce, nil
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// bootingEnabled is bootingNow, but refuses a disabled node. That gets only the script which stops it.
func (s *Service) bootingEnabled(v View, p proof) (Node, Nonce, error) {
	node, nonce, err := s.bootingNow(v, p)
	if err == nil && !node.Enabled {
		return Node{}, Nonce{}, denied(node.Name, "the node is disabled")
	}
	return node, nonce, err
}

// nodeByCertificate authenticates a node by its minion's certificate.
func (s *Service) nodeByCertificate(v View, r *http.Request) (Node, error) {
	name, err := s.cfg.Peer(r)
	if err != nil {
		return Node{}, denied("", err.Error())
	}
	node, ok, err := v.Node(name)
	switch {
	case err != nil:
		return Node{}, err
	case !ok:
		return Node{}, denyMachine(name, "no node has this name", "dominion node add MAC "+name)
	case node.held():
		return Node{}, denyMachine(name, "the node is not approved", "dominion node approve "+name)
	}
	return node, nil
}

package fleettest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/internal/machine/probe"
	"dominion/internal/minion"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/gatherer"
	"dominion/internal/minion/observer"
	"dominion/internal/modules/facts"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
	"dominion/module"
)

// Simulation is a crowd of minions in one process. They run the agent's real code over real sessions, each
// with its own key and certificate, but without state directories.
type Simulation struct {
	Overlord string // host:port
	Name     string // of the overlord; empty: "overlord"
	State    string // of the overlord; its issuing CA signs the crowd
	Prefix   string // of the names: s0001 and on
	First    int    // how many of these names to skip, for another crowd
	Count    int
	// InstanceIDs gives the machines names that do not fold: the prefix and 17 hexadecimal digits.
	InstanceIDs bool
	// Journals is a directory for real journal files, one for each minion. Empty: they keep their jobs in
	// memory. With journals, command.run still counts as a change but starts no process.
	Journals string
	// Outputs makes command.run print typical output without starting a process. Every hundredth machine
	// prints something different.
	Outputs bool
	// Facts gives each machine the facts of this one. Otherwise they have none.
	Facts bool
	// Inventory gives each machine 900 packages.
	Inventory bool
	// Pretends makes each machine confirm schedules and rules that it does not keep, and claim an inventory that it
	// never reports. The test writes that into the store.
	Pretends bool
	// Items has the items of the inventory by section. They replace those of Inventory, unless Items is nil.
	Items map[string]map[string]string
	// Roster is the digest of the version that each machine waits for. It may be empty.
	Roster string
}

// syncing limits the journals of a crowd that sync at once. More would only queue for the disk, each
// holding a thread.
const syncing = 8

// sharedAddress is the largest crowd that dials from one address. Linux searches for a free port ever longer as they
// run out, for milliseconds after 14,000. Real machines have an address each, and so have those of a larger crowd.
const sharedAddress = 5000

// maxArriving limits the machines of such a crowd that dial for the first time, so that only a restart is a storm.
const maxArriving = 1500

func (s Simulation) formatName(number int) string {
	name := fmt.Sprintf("%s%04d", s.Prefix, number)
	if s.InstanceIDs {
		return fmt.Sprintf("%s%x", s.Prefix, sha256.Sum256([]byte(name)))[:len(s.Prefix)+17]
	}
	return name
}

// Run keeps the crowd connected until ctx ends.
func (s Simulation) Run(ctx context.Context) error {
	ca, root, err := issuing(s.State)
	if err != nil {
		return err
	}
	trust, err := pki.NewTrust(root)
	if err != nil {
		return err
	}
	modules := minion.Modules(nil, nil)
	if s.Journals != "" || s.Outputs {
		other := standIn
		if s.Outputs {
			other = printing
		}
		modules = append(slices.DeleteFunc(modules, func(m module.Module) bool { return m.Name == "command" }), other)
	}
	table, err := module.NewTable(modules)
	if err != nil {
		return err
	}
	shared := agent.Options{
		Trust: trust, Table: table, Overlords: []string{cmp.Or(s.Name, "overlord")}, Credit: session.NewPool(0), Heartbeat: session.NewClock(0, 0), Version: "simulated",
		Roster: s.Roster,
	}
	turns := make(turnstile, 1)
	if s.Count > sharedAddress {
		shared.Heartbeat = session.NewClock(0, longestTurn)
	}
	var doc []byte
	if s.Facts {
		own, err := facts.Gather(ctx, shared.Version)
		if err != nil {
			return err
		}
		if doc, err = json.Marshal(own); err != nil {
			return err
		}
	}
	limit, arriving := journal.NewLimiter(syncing), semaphore.NewWeighted(maxArriving)
	var wg sync.WaitGroup
	wg.Go(func() { _ = shared.Heartbeat.Run(ctx) }) // ends with ctx
	for i := range s.Count {
		opt := shared
		opt.Name = s.formatName(s.First + i + 1)
		if s.Journals != "" {
			j, err := journal.Open(filepath.Join(s.Journals, opt.Name), journal.Options{Sync: limit})
			if err != nil {
				return err
			}
			defer func() { _ = j.Close() }() // all promised data is on disk already
			opt.Journal = j
		}
		opt.Parts = []agent.Part{gatherer.Part("", nil), newHealthyPart()} // The first never runs, so it gathers nothing.
		if s.Pretends {
			opt.Parts = append(opt.Parts, newPretender())
		}
		if s.Inventory || s.Items != nil {
			inventory := newSimulatedInventory(i, s.Items)
			opt.Parts = append(opt.Parts, agent.Part{
				Features: observer.Part(observer.PartOptions{}).Features,
				Open:     func(*agent.Agent) (agent.Hooks, error) { return observer.NewHooks(inventory), nil },
			})
			wg.Go(func() { inventory.Run(ctx) })
			if s.Items != nil { // Run would take up to a minute for its first look.
				inventory.LookNow(ctx)
			}
		}
		one, err := newSimulated(opt, ca)
		if err != nil {
			return err
		}
		if s.Count > sharedAddress {
			if arriving.Acquire(ctx, 1) != nil {
				break
			}
			one.arrived = sync.OnceFunc(func() { arriving.Release(1) })
			one.from = &net.TCPAddr{IP: net.IPv4(127, 1, byte(i>>8), byte(i))}
			one.turns = turns
		}
		if s.Facts {
			wg.Go(func() { one.offerFacts(ctx, doc) })
		}
		wg.Go(func() { one.run(ctx, s.Overlord) })
	}
	wg.Wait()
	return nil
}

// newHealthyPart passes each health check, without a look at services or a new connection.
func newHealthyPart() agent.Part {
	answer := func(context.Context, *session.Session, []byte) (probe.Report, error) { return probe.Report{}, nil }
	routes := []session.Route{session.Handle(session.MethodProbe, answer)}
	return agent.Part{Open: func(*agent.Agent) (agent.Hooks, error) { return agent.Hooks{Routes: routes}, nil }}
}

func newPretender() agent.Part {
	confirm := func(context.Context, *session.Session, []byte) (struct{}, error) { return struct{}{}, nil }
	routes := []session.Route{
		session.Handle(session.MethodSchedules, confirm), session.Handle(session.MethodRules, confirm),
	}
	return agent.Part{
		Features: observer.Part(observer.PartOptions{}).Features,
		Open:     func(*agent.Agent) (agent.Hooks, error) { return agent.Hooks{Routes: routes}, nil },
	}
}

// standIn replaces command.run with a no-op that declares the same effect.
var standIn = module.Module{Name: "command", Doc: "Runs nothing.", Methods: []module.Method{
	module.Func("run", "Answers as a command would that ended well.", module.Change,
		func(context.Context, *module.Env, standInArgs) (standInAnswer, error) { return standInAnswer{}, nil }, module.MethodOptions{}),
}}

type standInArgs struct {
	Argv []string `json:"argv" doc:"what would be run" required:"true"`
}

type standInAnswer struct {
	Status int `json:"status" doc:"always 0"`
}

// printing is like standIn, but prints what a command would.
var printing = module.Module{Name: "command", Doc: "Prints what a command would.", Methods: []module.Method{
	module.Func("run", "Answers as a command would that prints some lines.", module.Change,
		func(_ context.Context, env *module.Env, _ standInArgs) (printed, error) {
			out := "Linux 6.12.48 x86_64\n"
			if strings.HasSuffix(env.Machine, "00") {
				out = "Linux 6.1.0 x86_64\n"
			}
			return printed{Stdout: out}, nil
		}, module.MethodOptions{}),
}}

type printed struct {
	Exit   int    `json:"exit" doc:"always 0"`
	Stdout string `json:"stdout" doc:"some lines"`
	Stderr string `json:"stderr" doc:"always empty"`
}

// issuing reads the CA that signs minions, and the root.
func issuing(state string) (*pki.Authority, *x509.Certificate, error) {
	read := func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(state, "ca", name)) }
	kb, err := read("issuing.key")
	cb, cerr := read("issuing.crt")
	if err = errors.Join(err, cerr); err != nil {
		return nil, nil, fmt.Errorf("read issuing CA: %w", err)
	}
	key, err := pki.ParseKey(kb)
	if err != nil {
		return nil, nil, err
	}
	certs, err := pki.ParseCerts(cb)
	if err != nil {
		return nil, nil, err
	}
	return &pki.Authority{Cert: certs[0], Key: key}, certs[1], nil
}

type simulated struct {
	agent *agent.Agent
	cfg   *tls.Config
	from  *net.TCPAddr // If it is nil, the system chooses.
	turns turnstile    // It is set along with from.

	arrived func() // It is called after each handshake.
}

func newSimulated(opt agent.Options, ca *pki.Authority) (*simulated, error) {
	a, err := agent.New(opt)
	if err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	leaf, err := ca.Sign(pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: opt.Name}, PublicKey: key.Public()}, time.Now())
	if err != nil {
		return nil, err
	}
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw, ca.Cert.Raw, opt.Trust.Root().Raw}, PrivateKey: key, Leaf: leaf}
	return &simulated{agent: a, arrived: func() {}, cfg: session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil }, Verify: a.VerifyPeer,
	})}, nil
}

func (s *simulated) run(ctx context.Context, addr string) {
	var b retry.Reconnect
	for b.Wait(ctx, 0) == nil {
		conn, err := s.dial(ctx, addr)
		if err != nil {
			continue
		}
		b.Reset()
		s.arrived()
		_ = s.agent.Serve(ctx, conn) // never nil: the session ended, so reconnect
	}
}

// dial allows 10 s for TCP and 10 s for TLS, as a real agent does.
func (s *simulated) dial(ctx context.Context, addr string) (*tls.Conn, error) {
	if s.from == nil {
		return session.Dial(ctx, addr, s.cfg)
	}
	const stepTime = 10 * time.Second
	tcp, err := (&net.Dialer{LocalAddr: s.from, Timeout: stepTime}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	paced := &pacedConn{TCPConn: tcp.(*net.TCPConn)}
	conn := tls.Client(session.Wrap(paced, true), s.cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, err
	}
	paced.turns = s.turns
	return conn, nil
}

// offerFacts offers facts again and again, as a real agent does: a busy overlord refuses them.
func (s *simulated) offerFacts(ctx context.Context, doc []byte) {
	digest := sha256.Sum256(doc)
	for pause := time.Second; await.Sleep(ctx, pause+rand.N(pause)) == nil; pause = min(pause*3/2, time.Minute) {
		agent.Find[gatherer.Gatherer](s.agent).Set(ctx, doc, digest[:])
	}
}

// Reachable reports whether addr accepts TCP connections.
func Reachable(addr string) bool {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// Package identity is the part of an agent that knows who the machine is, and where its overlords are. It enrols,
// dials, renews certificates, and follows a rename, a move of an overlord, and a new root key.
//
// A Store has the key, the root and the certificates, which an agent needs before it exists. A Keeper is the open
// part, and joins that store with the agent.
package identity

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/internal/minion/agent"
	"dominion/internal/sys/await"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/module"
)

// The part's files. It also makes agent.FileKey.
var (
	// DirCerts has OVERLORD.crt with leaf, issuing CA and root.
	DirCerts = statefile.Declare[[]*x509.Certificate]("certs", statefile.StartAfresh,
		statefile.OfIdentity|statefile.OfRoot)
	// FileRoot has the fleet's root certificate.
	FileRoot = statefile.Declare[x509.Certificate]("root.crt", statefile.DoNotStart, statefile.OfRoot)
	// fileOverlords maps each dialled address to its overlord.
	fileOverlords = statefile.DeclareJSON[map[string]string]("overlords", statefile.StartAfresh, DirCerts.Scope)
	// fileMoved has a move for each overlord.
	fileMoved   = statefile.DeclareJSON[map[string]move]("moved", statefile.StartAfresh, statefile.OfRoot)
	fileRenamed = statefile.DeclareJSON[renamed]("renamed", statefile.StartAfresh, statefile.OfIdentity)
	fileNewRoot = statefile.DeclareJSON[newRoot]("new-root", statefile.DoNotStart, statefile.OfMachine)
	// dirKeys has NAME.key for each name that this machine had before its present one.
	dirKeys = statefile.Declare[ecdsa.PrivateKey]("keys", statefile.DoNotStart, statefile.OfIdentity)
	// fileToken has the ephemeral token that setup was given.
	fileToken = statefile.Declare[string]("token", statefile.Ignore, statefile.OfIdentity)
	// fileFormer has the name that Reset gave up.
	fileFormer = statefile.Declare[string]("former", statefile.StartAfresh, statefile.OfMachine)
	// fileProbe shows for a moment that the disk has room for a rename.
	fileProbe = statefile.Declare[[]byte]("renamed.room", statefile.Ignore, statefile.OfMachine)

	// These keep what belonged to a revoked key, to a former name, and to a former root.
	dirRevokedLog = statefile.Declare[audit.FileLog]("log.revoked", statefile.Ignore, statefile.OfMachine)
	dirsOldLog    = statefile.Declare[audit.FileLog]("log.before-*", statefile.Ignore, statefile.OfMachine)
	dirsOldRoot   = statefile.Declare[pki.Dir]("root-*", statefile.Ignore, statefile.OfMachine)
)

// Settings are the checked keys of the configuration that concern the identity.
type Settings struct {
	Name      string
	State     string
	Overlords []string // host:port
	Pin       string   // empty: taken from root.crt
	Dialer    dial.Dialer
	Token     string
	TokenFile string
	Now       func() time.Time

	IsListening bool // IsListening reports whether overlords may dial this machine.

	configured []string        // These are the overlords before any move.
	moves      map[string]move // The key is an overlord. A Store's mu guards moves and Overlords.
	renamed    renamed
	newRoot    newRoot

	renamedDamage, movedDamage error // These say why a file could not be used.
}

// ApplyOrders lets what orders and the roster have left in the state directory win over the configuration.
func (s *Settings) ApplyOrders() error {
	s.applyRename()
	err := s.applyNewRoot()
	s.loadMoves()
	return err
}

// Options configure a Store.
type Options struct {
	Settings
	Dir   *pki.Dir          // Dir is locked.
	Files []statefile.Entry // Files declares all files in Dir, because a new root sets some aside.
	Log   *slog.Logger

	ConfiguredName string // ConfiguredName is the name in the configuration, and may be empty.
	MayRename      bool   // MayRename is false for a command that only enrols, which refuses another name instead.
	IsOnTrial      bool   // IsOnTrial says that this is a new program, which must change no format on disk.
	// Stop stops the daemon.
	Stop context.CancelCauseFunc
	// CheckStart returns why the agent could not start again.
	CheckStart func() error
}

// Loan is the identity that a sub-overlord lends its agent, which neither enrols nor renews. See minion.Embed.
type Loan struct {
	Parent      string
	Key         *ecdsa.PrivateKey
	Trust       *pki.Trust
	Certificate func() *tls.Certificate
	OnRefused   func()
}

// Store has a machine's key, root, certificates and addresses.
type Store struct {
	cfg   Options
	log   *slog.Logger
	dir   *pki.Dir
	key   *ecdsa.PrivateKey
	trust *pki.Trust
	loan  Loan // loan is zero on a machine.

	moved chan struct{} // It has room for one signal that the addresses have changed.

	mu        sync.Mutex
	overlords map[string]string        // dialled address to the overlord found there
	certs     map[string]*credential   // by overlord
	fresh     map[string]chan struct{} // by overlord; see renewed
}

// Open reads a machine's identity, finishes a rename or a change of the root, and makes a key if there is none.
func Open(opt Options) (_ *Store, err error) {
	s := &Store{cfg: opt, log: opt.Log, dir: opt.Dir, moved: make(chan struct{}, 1)}
	s.repairFiles()
	if err := s.installRename(); err != nil {
		return nil, fmt.Errorf("rename this machine to %s: %w", opt.Name, err)
	}
	s.key, err = s.dir.LoadOrCreateKey(agent.FileKey.Name)
	if errors.Is(err, pki.ErrKey) {
		return nil, fmt.Errorf("%w; restore that file, or get a new identity with: dominion minion reset", err)
	} else if err != nil {
		return nil, err
	}
	if err := s.followNewRoot(); err != nil {
		return nil, fmt.Errorf("switch to the new root key that the roster specifies: %w", err)
	}
	if s.trust, err = LoadTrust(s.dir, s.cfg.Pin); err != nil {
		return nil, err
	}
	if opt.MayRename {
		if err := s.useKeyOfName(); err != nil {
			return nil, err
		}
	}
	if err := s.loadCredentials(); err != nil {
		return nil, err
	}
	s.replaceLostRoot()
	return s, nil
}

// Borrow returns the identity of a sub-overlord's agent.
func Borrow(opt Options, loan Loan) *Store {
	overlords := make(map[string]string)
	for _, address := range slices.Concat(opt.configured, opt.Overlords) {
		overlords[address] = loan.Parent
	}
	s := &Store{
		cfg: opt, log: opt.Log, dir: opt.Dir, key: loan.Key, trust: loan.Trust, loan: loan,
		moved: make(chan struct{}, 1), overlords: overlords,
	}
	s.repairFiles()
	return s
}

// Identify sets the options that say who an agent is, and whom it trusts.
func (s *Store) Identify(opt *agent.Options) {
	opt.Name, opt.Key, opt.Trust, opt.Overlords = s.cfg.Name, s.key, s.trust, s.enrolledWith()
	opt.OwnChain, opt.StreamCertificate = s.ownChain, s.streamCertificate
	if s.loan.Parent != "" {
		opt.Overlords = []string{s.loan.Parent}
	}
}

// Keeper keeps an agent enrolled and connected. Its methods of the module "agent" accept nil.
type Keeper struct {
	*Store
	agent     *agent.Agent
	former    string // former is the machine's name before Reset, or empty.
	ask       asker
	asked     sync.Map      // addresses whose enrolment request has been logged
	dialled   sync.Map      // overlords whose sessions connect serves now
	addresses sync.Map      // by overlord, the address of the latest session that this side has dialled
	wake      chan struct{} // capacity 1: a session has begun, so a renewal can be tried
	refused   atomic.Uint64 // incoming handshakes in which the peer rejected our certificate
}

// Part declares the part. Its value is a *Keeper.
func Part(s *Store) agent.Part {
	return agent.Part{
		Files: []statefile.Entry{
			DirCerts.Entry, FileRoot.Entry, fileOverlords.Entry, fileMoved.Entry, fileRenamed.Entry, fileNewRoot.Entry,
			dirKeys.Entry, fileFormer.Entry, fileProbe.Entry, dirRevokedLog.Entry, dirsOldLog.Entry, dirsOldRoot.Entry,
			fileToken.Entry,
		},
		Methods: listMethods,
		Open: func(a *agent.Agent) (agent.Hooks, error) {
			k := &Keeper{Store: s, agent: a, former: s.formerName(), ask: enrol.Ask, wake: make(chan struct{}, 1)}
			hello := func(h *fleetpb.Hello) { h.FormerName = k.former }
			routes := []session.Route{session.Handle(session.MethodVouch, k.signVoucher)}
			return agent.Hooks{Value: k, Run: k.run, Hello: hello, Opened: k.noteSession, Routes: routes}, nil
		},
	}
}

func (k *Keeper) signVoucher(_ context.Context, s *session.Session, _ []byte) (session.Voucher, error) {
	return session.SignVoucher(k.key, s.Peer().Name, k.cfg.Name)
}

func listMethods(a *agent.Agent) []module.Method {
	k := agent.Find[Keeper](a)
	return []module.Method{
		module.Func("rename", "Gives the machine a new name and a new key; see dominion machines rename.",
			module.Change,
			k.rename, module.MethodOptions{}),
		module.Func("move", "Gives the agent new addresses for an overlord; see dominion move.", module.Change,
			k.move, module.MethodOptions{Timeout: 5 * time.Minute}),
		module.Func("check_connection", "Checks whether the machine could connect to its overlords again.", module.Read,
			k.checkConnections, module.MethodOptions{}),
	}
}

func (k *Keeper) run(ctx, work context.Context) {
	if k.agent.IsEmbedded() {
		k.dialEach(ctx, func(ctx context.Context, address string) {
			var t tries
			for ctx.Err() == nil {
				k.hold(ctx, work, address, k.loan.Parent, &t)
			}
		})
		return
	}

	var running sync.WaitGroup
	defer running.Wait()
	for _, address := range k.undialled() {
		running.Go(func() { k.enrolsAgain(ctx, address) })
	}
	running.Go(func() { k.tendRoster(ctx) })
	running.Go(func() { k.renewals(ctx) })
	k.dialEach(ctx, func(ctx context.Context, address string) { k.keep(ctx, work, address) })
}

func (k *Keeper) noteSession() {
	await.Notify(k.wake)
	if k.former != "" {
		_ = k.dir.Remove(fileFormer.Name) // at worst the former name is sent again
	}
}

// NoteRefusal counts an incoming handshake in which the peer rejected this machine's certificate.
func (k *Keeper) NoteRefusal() { k.refused.Add(1) }

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

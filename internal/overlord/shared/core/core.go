// Package core holds what all parts of the overlord share: configuration, log, keys, store and fleet.
package core

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apierr"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/sys/limit"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// Core holds the state that all parts of the overlord share. Its fields are set only at startup.
type Core struct {
	Config  settings.Config
	Log     *slog.Logger
	Metrics *prometheus.Registry
	Started time.Time

	// AllParts is set once the last part exists, before anything runs. Only through it does a part call a later one.
	AllParts PartList

	// Dir is open from the start. The other fields of this group are set while the parts exist already, because parts
	// fetch the keys from another host or from the parent, and wait for the store.
	Dir       *pki.Dir
	Keys      *keyring.Keys
	Trust     *pki.Trust
	Registrar *enrol.Registrar
	Storage   *storage.Storage
	Directory *directory.Keeper
	Clock     *wallclock.Watch // see TrustedTime
	Parent    *Parent          // nil at the top

	Fleet  sessiontable.Fleet
	CallID atomic.Uint64 // the last call id used on any session

	Tasks TaskList

	// IsSettled is false after a start and after a hold, until all parts have had the time to find their problems
	// again. Meanwhile, a problem that is not reported may still exist.
	IsSettled atomic.Bool

	// Life ends with the daemon. Work that outlives a request uses it, and runs in Background.
	Life       context.Context //nolint:containedctx // a job belongs to no request
	Background Background
	Stopping   chan struct{} // closed when the daemon begins to stop
}

// Background runs the work that outlives a request. The zero value wakes no tasks.
type Background struct {
	running sync.WaitGroup
	tasks   *TaskList
}

// Go starts some work, and then lets the tasks see what that has changed in memory.
func (b *Background) Go(work func()) {
	b.running.Go(func() {
		work()
		if b.tasks != nil {
			b.tasks.Wake()
		}
	})
}

// Wait returns when all work has finished.
func (b *Background) Wait() { b.running.Wait() }

// New returns a Core for an open state directory, without keys and store.
func New(cfg settings.Config, dir *pki.Dir, log *slog.Logger) *Core {
	co := &Core{
		Config: cfg, Dir: dir, Log: limit.Log(log), Metrics: prometheus.NewRegistry(), Started: time.Now(),
		Stopping: make(chan struct{}),
	}
	co.Background.tasks = &co.Tasks
	return co
}

// Actor returns the overlord's own name in the audit log.
func (co *Core) Actor() string { return "overlord/" + co.Config.Name }

// ListenSocket opens the socket for root. It removes an existing one, which must be stale because this
// process holds the state directory's lock.
func (co *Core) ListenSocket() (net.Listener, error) {
	path := filepath.Join(co.Dir.Path(), statedir.Socket)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the old socket: %w", err)
	}
	ln, err := co.Config.Network.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on the socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		ln.Close()
		return nil, fmt.Errorf("set the socket's permissions: %w", err)
	}
	return ln, nil
}

// Reply answers a minion's request with out as JSON, or with err. It logs internal errors.
func (co *Core) Reply(s *session.Session, id uint64, out any, err error) {
	r := &fleetpb.Result{Code: uint32(call.CodeOf(err))}
	if err != nil {
		e, internal := apierr.ToPeer(err)
		r.Detail = e.Message()
		if internal {
			co.Log.Error("a request from a machine failed", "machine", s.Peer().Name, "error", err)
		}
	} else if r.Output, err = json.Marshal(out); err != nil {
		r.Code = uint32(call.Internal)
	}
	if err := s.Reply(id, r); err != nil {
		co.Log.Debug("cannot send a reply", "machine", s.Peer().Name, "error", err)
	}
}

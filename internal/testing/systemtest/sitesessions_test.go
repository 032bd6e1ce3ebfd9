//go:build system

package systemtest_test

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
)

// processTable has the processes of a site and its sub-overlords. A process stands for the machine that has its name.
type processTable struct {
	mu      sync.Mutex
	daemons map[string][]*daemon // Each name has all processes that were started under it.
	subs    map[string]*site
}

func newProcessTable() *processTable {
	return &processTable{daemons: make(map[string][]*daemon), subs: make(map[string]*site)}
}

func (p *processTable) addDaemon(d *daemon) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.daemons[d.name] = append(p.daemons[d.name], d)
}

func (p *processTable) addSub(name string, sub *site) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.subs[name] = sub
}

func (p *processTable) findSub(name string) *site {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.subs[name]
}

// listDaemons returns the past and present processes of an agent or a sub-overlord.
func (p *processTable) listDaemons(name string) []*daemon {
	if sub := p.findSub(name); sub != nil {
		return sub.started.listDaemons("overlord")
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.daemons[name])
}

// hasEndedPeer reports whether any process has ended that may have been an agent or a sub-overlord.
func (p *processTable) hasEndedPeer() bool {
	p.mu.Lock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(p.daemons)), maps.Keys(p.subs))
	p.mu.Unlock()
	return slices.ContainsFunc(names, func(name string) bool { return name != "overlord" && p.hasEnded(name) })
}

func (p *processTable) hasEnded(name string) bool {
	return slices.ContainsFunc(p.listDaemons(name), (*daemon).hasEnded)
}

// isRunning reports whether a process was started, and has neither ended nor been stopped by a signal.
func (d *daemon) isRunning() bool { return d != nil && !d.hasEnded() && !d.isFrozen.Load() }

// awaitPeers waits until the overlord has a session with its parent, and with each machine and sub-overlord, and the
// same holds below. It leaves out those that are not running or not enrolled.
func (s *site) awaitPeers() {
	s.t.Helper()
	if s.parent != nil && s.parent.canAnswer() {
		s.until(s.nameAbove+" has a session with its parent", func() bool {
			m := s.parent.machine(s.nameAbove)
			return m == nil || s.parent.hasSession(m) && s.status().Parent.GetConnected()
		})
	}
	s.awaitMachinesBelow()
}

func (s *site) awaitMachinesBelow() {
	s.t.Helper()
	for _, m := range s.listMachines() {
		isRunning := func() bool { return slices.ContainsFunc(s.started.listDaemons(m.Name), (*daemon).isRunning) }
		sub := s.started.findSub(m.Name)
		isBack := sub == nil && s.hasSession(m)
		if isBack || !isRunning() {
			continue
		}

		s.until(m.Name+" is connected; if it cannot be, call launch instead of up", func() bool {
			now := s.machine(m.Name)
			isGone := now == nil || !isRunning() // It may have been revoked meanwhile.
			return isGone || s.hasSession(now)
		})
		if sub != nil && sub.canAnswer() {
			sub.awaitPeers()
		}
	}
}

// settle waits until this overlord and its connected sites have handled all changes so far.
func (s *site) settle() {
	s.t.Helper()
	s.until("the overlord has settled", func() bool {
		resp, err := s.conn.Fleet.AwaitSettled(s.t.Context(), &apipb.AwaitSettledRequest{})
		return err == nil && resp.IsSettled
	})
}

// awaitKnown waits until some machines have enrolled, and this overlord has heard of them.
func (s *site) awaitKnown(names string) {
	s.t.Helper()
	s.until("the overlord knows "+names, func() bool {
		found, err := s.conn.Fleet.Resolve(s.t.Context(), &apipb.ResolveRequest{Target: names, Delegate: true})
		return err == nil && found.UnknownCount == 0
	})
}

// canAnswer reports whether the site's overlord is running, and has answered since its start.
func (s *site) canAnswer() bool { return s.overlord.isRunning() && s.overlord.hasAnswered.Load() }

// listMachines returns the machines and sub-overlords that are enrolled at this overlord.
func (s *site) listMachines() []*apipb.Minion {
	s.t.Helper()
	resp, err := s.conn.Fleet.Minions(s.t.Context(), &apipb.MinionsRequest{})
	noError(s.t, err)
	return resp.Minions
}

// hasSession reports whether a machine is connected, and not merely counted as that because the overlord has yet to
// notice the end of its former process.
func (s *site) hasSession(m *apipb.Minion) bool {
	if !m.Connected || !s.started.hasEnded(m.Name) || s.overlord == nil {
		return m.Connected
	}

	// The kernel has closed the connections of a process by the time that the process has ended.
	peer, err := netip.ParseAddrPort(m.Address)
	noError(s.t, err)
	established := fmt.Sprintf(":%04X 01 ", peer.Port())
	return slices.ContainsFunc([]string{"tcp", "tcp6"}, func(table string) bool {
		sockets, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", s.overlord.pid(), table)) // IPv6 may be off.
		return strings.Contains(string(sockets), established)
	})
}

// countsDeadSession reports whether the overlord still counts the session of a process that has ended. An overlord
// whose store is down or hangs lists no machines, and so is believed.
func (s *site) countsDeadSession() bool {
	s.t.Helper()
	if !s.started.hasEndedPeer() {
		return false
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	resp, _ := s.conn.Fleet.Minions(ctx, &apipb.MinionsRequest{})
	return slices.ContainsFunc(resp.GetMinions(), func(m *apipb.Minion) bool { return m.Connected && !s.hasSession(m) })
}

package identity

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/sys/await"
	"dominion/internal/text/input"
	"dominion/module"
)

// move has the addresses that an order has given an overlord.
type move struct {
	Job string `json:"job"` // Ids begin with their time.
	// Replaces has the configured addresses of that time. Whoever removes one of them takes over again.
	Replaces []string `json:"replaces"`
	To       []string `json:"to"`
	Fallback []string `json:"fallback,omitempty"` // They are dialled too, until one of To has had a session.
	Untried  []string `json:"untried,omitempty"`  // These of To have had none.
}

func without(list, gone []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(gone, s) })
}

// loadMoves replaces the configured addresses by the ordered ones.
func (s *Settings) loadMoves() {
	s.movedDamage = readStateFile(s.State, fileMoved, &s.moves)
	if s.movedDamage != nil {
		s.recoverMoves()
	}
	maps.DeleteFunc(s.moves, func(_ string, m move) bool { return len(without(m.Replaces, s.Overlords)) > 0 })
	s.configured, s.Overlords = s.Overlords, applyMoves(s.Overlords, s.moves)
}

func applyMoves(addresses []string, moves map[string]move) []string {
	for _, m := range moves {
		if len(m.Replaces) == 0 { // That overlord dials this machine.
			continue
		}
		ordered := slices.Concat(m.To, m.Fallback)
		addresses = append(without(addresses, slices.Concat(m.Replaces, ordered)), ordered...)
	}
	return addresses
}

// Addresses returns where the agent dials now.
func (s *Store) Addresses() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Overlords
}

// dialEach runs keep for each address, until the address is given up or ctx ends.
func (s *Store) dialEach(ctx context.Context, keep func(ctx context.Context, address string)) {
	var loops sync.WaitGroup
	defer loops.Wait()
	stops := make(map[string]context.CancelFunc)
	for {
		wanted := s.Addresses()
		for _, address := range without(slices.Collect(maps.Keys(stops)), wanted) {
			stops[address]()
			delete(stops, address)
		}
		for _, address := range wanted {
			if stops[address] == nil {
				dialling, stop := context.WithCancel(ctx)
				stops[address] = stop
				loops.Go(func() { defer stop(); keep(dialling, address) })
			}
		}
		select {
		case <-s.moved:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Store) saveMoveLocked(overlord string, m move) error {
	next := map[string]move{}
	maps.Copy(next, s.cfg.moves)
	next[overlord] = m
	err := fileMoved.Write(s.dir, next)
	if err == nil {
		s.cfg.moves, s.cfg.Overlords = next, applyMoves(s.cfg.configured, next)
		await.Notify(s.moved)
	}
	return err
}

// settleMove drops the fallback once a session has begun at a new address.
func (s *Store) settleMove(overlord, address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.cfg.moves[overlord]
	if !slices.Contains(m.Untried, address) && (len(m.Fallback) == 0 || !slices.Contains(m.To, address)) {
		return
	}
	m.Fallback, m.Untried = nil, without(m.Untried, []string{address})
	if err := s.saveMoveLocked(overlord, m); err != nil {
		s.log.Warn("cannot save the address change; the overlord's old address remains in use too", "overlord",
			overlord, "error", err)
		return
	}
	s.log.Info("connected at the overlord's new address; the old address is no longer used", "overlord",
		overlord, "address", address)
}

type moveIn struct {
	Overlord  string   `json:"overlord" doc:"the name of the overlord whose addresses change" required:"true" max:"253"`
	Addresses []string `json:"addresses" doc:"the new HOST:PORT of each host of that overlord" required:"true" min:"1" max:"16"`
	DryRun    bool     `json:"dry_run" doc:"only test the addresses, and do not save them"`
}

// moveOut is the output of agent.move.
type moveOut struct {
	Changed  bool     `json:"changed" doc:"whether the agent's addresses were changed, or would be"`
	Reached  bool     `json:"reached" doc:"whether the overlord answers at one of the new addresses now"`
	Problem  string   `json:"problem,omitempty" doc:"why the overlord does not answer at one of the new addresses"`
	Fallback []string `json:"fallback,omitempty" doc:"old addresses that the agent keeps as a fallback until it has connected to a new one"`
}

func (k *Keeper) move(ctx context.Context, env *module.Env, in moveIn) (out moveOut, err error) {
	if k == nil {
		return out, agent.ErrNoDaemon
	}
	if !k.agent.Connected(in.Overlord) && !slices.Contains(k.enrolledWith(), in.Overlord) {
		return out, fmt.Errorf("this machine is not enrolled with the overlord %q", in.Overlord)
	}
	for i, text := range in.Addresses {
		if in.Addresses[i], err = input.Dial(text, "51235"); err != nil {
			return out, call.Errorf(call.Invalid, "%v", err)
		}
		if there, err := Meet(ctx, k.cfg.Dialer, k.trust, in.Addresses[i]); err != nil {
			out.Problem = err.Error()
		} else if there != in.Overlord {
			return moveOut{}, fmt.Errorf("a different overlord (%s) is listening at %s", there, in.Addresses[i])
		} else {
			out.Reached = true
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	// A machine that was away gets its waiting orders in any sequence.
	if newer := k.cfg.moves[in.Overlord].Job; newer > env.Job.String() {
		return moveOut{}, fmt.Errorf("a later job (%s) has already set the overlord's address on this machine, so "+
			"it was not changed",
			newer)
	}
	m, changed := k.planMoveLocked(in.Overlord, in.Addresses)
	if m.Job, out.Changed, out.Fallback = env.Job.String(), changed, m.Fallback; in.DryRun {
		return out, nil
	}
	// So the agent does not enrol with whatever answers there. One that only listens asks there after an expiry.
	for _, address := range m.To {
		k.overlords[address] = in.Overlord
	}
	if err = fileOverlords.Write(k.dir, k.overlords); err == nil {
		err = k.saveMoveLocked(in.Overlord, m)
	}
	if err != nil {
		return moveOut{}, err
	}
	return out, nil
}

func (s *Store) planMoveLocked(overlord string, to []string) (next move, changed bool) {
	m, moved := s.cfg.moves[overlord]
	if !moved {
		isOthers := func(address string) bool { return s.overlords[address] != overlord }
		m.Replaces = slices.DeleteFunc(slices.Clone(s.cfg.configured), isOthers)
		m.To = m.Replaces
	}
	if slices.Equal(m.To, to) {
		return m, false
	}
	// An address of an earlier move that has never worked is dropped.
	working := slices.Concat(m.Fallback, without(m.To, m.Untried))
	return move{Replaces: m.Replaces, To: to, Fallback: without(working, to), Untried: without(to, working)}, true
}

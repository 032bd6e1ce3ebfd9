package recovery

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"connectrpc.com/connect"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
)

// A machine that has seen a checkpoint can prove a restore to an earlier state, even one of the whole host. After each
// change (see storage.Changes) a few witnesses get one before the command returns. All machines get one soon after,
// but after a change of labels or groups only in the regular round.

const (
	wantedWitnesses = 8
	// witnessPatience is how long a silent witness delays a command. It counts twice while no other has answered.
	witnessPatience = time.Second
	// pausePerMachine spaces the rounds to all machines, so that they reach at most 500 a second on average.
	pausePerMachine = 2 * time.Millisecond
)

// witnesses stay the same while they answer, so that each needs only the new notes.
type witnesses struct {
	mu           sync.Mutex
	bySession    map[*session.Session]*witness
	fleetVersion uint64 // fleetVersion is that of the last choice.
	chosen       int    // chosen counts the responsive witnesses after the last choice.
}

type witness struct {
	shown    uint64          // shown is the count of changes when the last finished call began.
	calledAt time.Time       // calledAt is zero unless a call is in flight.
	hasNote  map[string]bool // hasNote belongs to the call in flight.
}

func (w *witness) isSilentFor(d time.Duration) bool {
	return !w.calledAt.IsZero() && time.Since(w.calledAt) >= d
}

// RunWitnessed runs a request. If anything has changed meanwhile, it then waits for the witnesses.
func (sv *Service) RunWitnessed(ctx context.Context, request func()) {
	before := sv.Storage.Changes.Count()
	request()

	after := sv.Storage.Changes.Count()
	if after == before {
		return
	}

	// In a network outage, each silent witness is replaced by another.
	ctx, stop := context.WithTimeout(ctx, 3*witnessPatience)
	defer stop()
	for !sv.callWitnesses(after) {
		if await.Sleep(ctx, 2*time.Millisecond) != nil {
			return
		}
	}
}

// WitnessRequests applies RunWitnessed to the API.
func (sv *Service) WitnessRequests(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (resp connect.AnyResponse, err error) {
		sv.RunWitnessed(ctx, func() { resp, err = next(ctx, req) })
		return resp, err
	}
}

// WitnessRoute applies RunWitnessed to a session method that the parent calls.
func (sv *Service) WitnessRoute(route session.Route) session.Route {
	if answer := route.Answer; answer != nil {
		route.Answer = func(ctx context.Context, s *session.Session, args []byte) (out any, err error) {
			sv.RunWitnessed(ctx, func() { out, err = answer(ctx, s, args) })
			return out, err
		}
	}
	return route
}

// WitnessChanges shows the machines a checkpoint after each change, until ctx ends.
func (sv *Service) WitnessChanges(ctx context.Context) {
	isDone := true
	show := func(context.Context) { isDone = sv.callWitnesses(sv.Storage.Changes.Count()) }
	toWitnesses := core.OnChange("show a change to its witnesses", core.NeverFails(show)).
		AlsoOn(sv.Storage.Changes.Added).AlsoWhile(func() bool { return !isDone })
	sv.RunTasks(ctx, toWitnesses, sv.newRoundTask())
}

// newRoundTask returns the task that shows a checkpoint to all machines. Its pause grows with the fleet.
func (sv *Service) newRoundTask() *core.Task {
	var shown uint64
	var pauseEnd time.Time
	isDue := func() bool { return sv.Storage.Changes.ForAll.Load() != shown && sv.mayShowChanges() }
	show := func(context.Context) {
		if !isDue() || time.Now().Before(pauseEnd) {
			return
		}
		shown = sv.Storage.Changes.ForAll.Load()
		sv.Presence.ShowCheckpoints()

		_, connected := sv.Fleet.Count()
		pauseEnd = time.Now().Add(time.Duration(connected) * pausePerMachine)
	}
	return core.OnChange("show a change to all machines", core.NeverFails(show)).AlsoWhile(isDue)
}

// callWitnesses starts a call to each idle witness that has seen fewer changes than count. It reports whether none is
// left that is worth waiting for.
//
//nolint:contextcheck,nolintlint // The calls outlive the request that has prompted them.
func (sv *Service) callWitnesses(count uint64) (isDone bool) {
	if count == 0 || !sv.mayShowChanges() {
		return true
	}

	sv.witnesses.mu.Lock()
	defer sv.witnesses.mu.Unlock()
	sv.witnesses.chooseLocked(&sv.Fleet)

	patience := 2 * witnessPatience
	for s, w := range sv.witnesses.bySession {
		if w.shown >= count {
			patience = witnessPatience
		} else if w.calledAt.IsZero() {
			w.calledAt = time.Now()
			sv.Background.Go(func() { sv.showChanges(s, w) })
		}
	}

	for _, w := range sv.witnesses.bySession {
		if w.shown < count && !w.isSilentFor(patience) {
			return false
		}
	}
	return true
}

// chooseLocked replaces the witnesses that are offline or silent with random machines.
func (ws *witnesses) chooseLocked(f *sessiontable.Fleet) {
	maps.DeleteFunc(ws.bySession, func(s *session.Session, _ *witness) bool { return s.Err() != nil })

	taken := 0
	takePlace := func() bool {
		if taken == wantedWitnesses {
			return false
		}
		taken++
		return true
	}
	maps.DeleteFunc(ws.bySession, func(_ *session.Session, w *witness) bool {
		return !w.isSilentFor(witnessPatience) && !takePlace()
	})

	version := f.Version()
	if taken == wantedWitnesses || version == ws.fleetVersion && taken == ws.chosen {
		return
	}

	sessions := f.Sessions()
	for _, i := range rand.Perm(len(sessions)) {
		if s := sessions[i]; ws.bySession[s] == nil && s.Err() == nil && takePlace() {
			ws.bySession[s] = new(witness)
		}
	}
	ws.fleetVersion, ws.chosen = version, taken
}

// showChanges gives a witness the checkpoint and the notes. The round to all machines repeats a failed checkpoint.
func (sv *Service) showChanges(s *session.Session, w *witness) {
	count := sv.Storage.Changes.Count()
	if sv.Presence.ShowCheckpointTo(s) {
		sv.sendNotes(s, w)
	}

	sv.witnesses.mu.Lock()
	defer sv.witnesses.mu.Unlock()
	w.shown, w.calledAt = count, time.Time{}
}

func (sv *Service) sendNotes(s *session.Session, w *witness) {
	var args session.ChangesArgs
	all := make(map[string]bool)
	for _, note := range sv.Storage.Changes.ListNotes() {
		all[string(note.Sealed)] = true
		if !w.hasNote[string(note.Sealed)] {
			args.Keep = append(args.Keep, note)
		}
	}

	ctx, stop := context.WithTimeout(sv.Life, sessiontable.CallTimeout)
	defer stop()
	if err := s.Ask(ctx, session.MethodChanges, args, nil); err != nil {
		sv.Log.Debug("cannot store the record of recent changes on a machine", "machine", s.Peer().Name, "error", err)
		return
	}
	w.hasNote = all
}

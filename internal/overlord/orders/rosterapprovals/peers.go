package rosterapprovals

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// maxInFlight limits the unanswered bytes of one session, whose queue would overflow at 4 MiB.
	maxInFlight = 2 << 20
	surveyTime  = 8 * time.Second
)

// peer is a session of a machine, and the session.Waiter of its versions.
type peer struct {
	k        *Keeper
	session  *session.Session
	state    atomic.Pointer[roster.State]
	inFlight atomic.Int64 // It counts calls.
	hasMore  atomic.Bool
	wasBusy  atomic.Bool // wasBusy makes Tend send again what the machine has not confirmed.

	sending sync.Mutex
	sent    string // The version with this digest was the last.
}

// Learn notes what a machine says of its roster, and sends the versions that it lacks. A new session must come here
// before it gets a call.
func (k *Keeper) Learn(s *session.Session, state []byte) {
	k.mu.Lock()
	k.releaseNameLocked(s)
	if len(state) == 0 && s.Peer().Role != pki.Overlord {
		k.mu.Unlock()
		return
	}
	p := &peer{k: k, session: s}
	p.state.Store(new(roster.ParseState(state)))
	k.peers[s.Peer().Name] = p
	k.mu.Unlock()
	p.catchUp()
}

func (p *peer) catchUp() {
	p.sending.Lock()
	defer p.sending.Unlock()
	if p.wasBusy.Swap(false) {
		p.sent = ""
	}

	chain, state := p.k.links(), p.state.Load()
	has := uint64(len(chain))
	if serial := findDigest(chain, state.Digest); serial > 0 && state.Serial == 0 {
		has = serial - 1
	} else if serial > 0 {
		has = serial
	}
	if p.session.Peer().Role == pki.Overlord {
		has = min(has, state.Kept)
	}
	for _, l := range chain[max(has, findDigest(chain, p.sent)):] {
		if p.hasMore.Store(true); p.inFlight.Load()*int64(len(l.encoded)) > maxInFlight {
			return
		}
		p.inFlight.Add(1)
		if p.session.StartMethod(p.k.CallID.Add(1), p, session.MethodRoster, l.encoded) != nil {
			p.inFlight.Add(-1)
			return
		}
		p.sent = l.digest
	}
	p.hasMore.Store(false)
}

// Result implements session.Waiter.
func (p *peer) Result(s *session.Session, _ uint64, body []byte) {
	r, err := session.DecodeResult(body)
	if err == nil && len(r.Output) > 0 {
		p.state.Store(new(roster.ParseState(r.Output)))
	}
	if call.Code(r.GetCode()) == call.Busy {
		p.wasBusy.Store(true)
	} else if why := sessiontable.ResultError(body); why != "" {
		p.k.Log.Warn("a machine rejected a version of the roster", "machine", s.Peer().Name, "why", why)
	}
	p.inFlight.Add(-1)
	p.k.Tasks.Wake()
}

// Lost implements session.Waiter.
func (*peer) Lost(*session.Session, uint64, error) {}

// groupOwn returns the machines that are directly below this overlord, by their states. An offline machine has
// the state in which it was last seen, if that is known.
func (k *Keeper) groupOwn() map[roster.State][]string {
	peers, faulty, by := k.listPeers(), k.findings.listFaulty(), make(map[roster.State][]string)
	for _, name := range k.Fleet.Names() {
		var state roster.State
		p, s := peers[name], k.Fleet.Session(name)
		last, isRemembered := faulty[name]
		switch {
		case p != nil:
			state = *p.state.Load()
		case s == nil && isRemembered:
			state = last
		case s == nil:
			state.IsUnknown = true
		}
		state.Kept = 0
		state.IsAway = s == nil
		by[state] = append(by[state], name)
	}
	return by
}

// Survey returns the states of the whole branch, as far as the caller may know its machines.
func (k *Keeper) Survey(ctx context.Context) (all []roster.Holders) {
	chain := k.links()
	for state, names := range k.groupBranch(ctx) {
		state.IsForeign = state.Serial > 0 && findDigest(chain, state.Digest) == 0
		slices.Sort(names)
		if names = caller.ViewOf(ctx).Select(policy.Names, slices.Compact(names)); len(names) > 0 {
			all = append(all, roster.Holders{State: state, Machines: target.Fold(names)})
		}
	}
	return all
}

// ListProtected returns the sorted machines of the whole branch that have a roster, or may have one.
func (k *Keeper) ListProtected(ctx context.Context) (protected []string) {
	for state, names := range k.groupBranch(ctx) {
		if state.Digest != "" || state.Problem != "" || state.IsUnknown {
			protected = append(protected, names...)
		}
	}
	slices.Sort(protected)
	return slices.Compact(protected)
}

// groupBranch is groupOwn with the machines of the sub-overlords.
func (k *Keeper) groupBranch(ctx context.Context) map[roster.State][]string {
	by := k.groupOwn()
	var mu sync.Mutex
	subquery.AskEach(ctx, surveyTime, slices.Values(k.Fleet.Subs()), func(ctx context.Context, sub string) {
		below := k.askBranch(ctx, sub)
		mu.Lock()
		defer mu.Unlock()
		for _, h := range below {
			names, _ := target.Unfold(h.Machines) // The client names the machines of which it hears nothing.
			by[h.State] = append(by[h.State], names...)
		}
	})
	return by
}

func (k *Keeper) askBranch(ctx context.Context, sub string) (below []roster.Holders) {
	if subquery.Ask(ctx, k.Core, sub, session.MethodRosters, struct{}{}, &below) == nil {
		return below[:min(len(below), maxStates)]
	}
	state := roster.State{IsAway: true, IsUnknown: true}
	return []roster.Holders{{State: state, Machines: k.Directory.Now().ListBelow(sub).String()}}
}

// maxStates limits the answer of one sub-overlord.
const maxStates = 64

// RosterStates implements RosterServiceHandler.
func (k *Keeper) RosterStates(ctx context.Context, _ *apipb.RosterEmpty) (*apipb.RosterStatesResponse, error) {
	states, err := json.Marshal(k.Survey(ctx))
	isPartial := !caller.ViewOf(ctx).HasAll(policy.Names)
	return &apipb.RosterStatesResponse{States: states, Partial: isPartial}, err
}

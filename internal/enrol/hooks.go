package enrol

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/pki"
	"dominion/internal/truncate"
)

// hooks run a site's programs before and after something is done; package hook has the
// real ones. They are about machines, minions and overlords, and never about operators.
type hooks interface {
	// Has says whether there may be programs at a point.
	Has(point string) bool
	// Run runs them. At a point that ends in "pre" its error is a veto.
	Run(ctx context.Context, point string, args, env []string, input []byte) error
}

// What hooks are asked about; each is a point with "/pre" and one with "/post".
const (
	hookRequest = "request" // a key asks for the first time
	hookSign    = "sign"    // a certificate is granted, by whatever word
	hookRemove  = "remove"  // an operator revokes or rejects
)

// HookPoints returns the points at which hooks run here.
func HookPoints() (points []string) {
	for _, what := range []string{hookRequest, hookSign, hookRemove} {
		points = append(points, what+"/pre", what+"/post")
	}
	return points
}

// Limits of the hooks that requests start.
const (
	maxInvited    = 8   // requests with a token that counts, at a time
	maxStrangers  = 4   // requests without one, at a time
	strangerPace  = 600 // requests without a token in a minute
	sourcePace    = 60  // of them from one source
	maxHookRounds = 8   // of asking hooks about one request: what lets it in may change meanwhile
)

// vetoed begins the note of a held request that a hook is against.
const vetoed = "a hook refuses it: "

// subjectOf is what hooks are told.
type subjectOf struct {
	id          pki.Identity
	fingerprint string
	source      netip.Addr
	action, by  string // "sign", "operator/alice"
	state       string // of a request that was decided; empty: none was
}

func (s subjectOf) env() []string {
	env := []string{
		"DOMINION_MACHINE=" + s.id.Name, "DOMINION_ROLE=" + string(s.id.Role), "DOMINION_ACTION=" + s.action, "DOMINION_BY=" + s.by,
		"DOMINION_FINGERPRINT=" + s.fingerprint, "DOMINION_ADDRESS=",
	}
	if s.source.IsValid() {
		env[len(env)-1] += s.source.String()
	}
	if s.state != "" {
		env = append(env, "DOMINION_DECISION="+s.state)
	}
	return env
}

// hooked reports whether hooks are to be asked about something.
func (r *Registrar) hooked(role pki.Role, what string) bool {
	return r.cfg.Hooks != nil && role != pki.Operator && (r.cfg.Hooks.Has(what+"/pre") || r.cfg.Hooks.Has(what+"/post"))
}

// before returns why a hook is against something; empty: none is. Whoever asked may have
// gone: that must not look like a veto.
func (r *Registrar) before(ctx context.Context, what string, s subjectOf) string {
	err := r.cfg.Hooks.Run(context.WithoutCancel(ctx), what+"/pre", []string{s.id.Name}, s.env(), nil)
	if err == nil {
		return ""
	}
	return truncate.Marked(strings.Join(strings.Fields(err.Error()), " "), maxDetail)
}

// after runs what follows. It has happened, so a failure is only logged.
func (r *Registrar) after(ctx context.Context, what string, s subjectOf) {
	if err := r.cfg.Hooks.Run(context.WithoutCancel(ctx), what+"/post", []string{s.id.Name}, s.env(), nil); err != nil {
		r.cfg.Log.Warn("hook failed", "machine", s.id.Name, "error", err)
	}
}

// unheard ends a transaction that needs a hook's answer first. No hook runs while a transaction
// is open.
type unheard struct{ what, by string }

// Error implements error.
func (u *unheard) Error() string { return "hooks have to be asked first" }

// hearing is what the hooks have said about one request.
type hearing struct {
	on    bool               // there are hooks
	said  map[unheard]string // vetoes, empty ones too
	leave func()             // gives the place back; nil: it has none
}

// hear returns the veto against a step of the request; empty: there is none. With an
// error the transaction is to be given up.
func (h *hearing) hear(what, by string) (veto string, err error) {
	if !h.on {
		return "", nil
	}
	veto, ok := h.said[unheard{what, by}]
	if !ok {
		return "", &unheard{what, by}
	}
	return veto, nil
}

// heard reports whether hooks were asked about something, and had no veto.
func (h *hearing) heard(what string) bool {
	return h.says(what, func(veto string) bool { return veto == "" })
}

// against reports whether they had one.
func (h *hearing) against(what string) bool {
	return h.says(what, func(veto string) bool { return veto != "" })
}

func (h *hearing) says(what string, is func(veto string) bool) bool {
	for u, veto := range h.said {
		if u.what == what && is(veto) {
			return true
		}
	}
	return false
}

// settle decides about a request, in one transaction when there are no hooks for it, and
// otherwise in one after each answer of theirs: a decision is always made on the store as
// it is then.
func (r *Registrar) settle(ctx context.Context, a *asking) (outcome, error) {
	if role := a.Identity.Role; r.hooked(role, hookRequest) || r.hooked(role, hookSign) {
		a.hooks.on, a.hooks.said = true, make(map[unheard]string)
	}
	for range maxHookRounds {
		o, err := r.once(ctx, a)
		u, ok := errors.AsType[*unheard](err)
		if !ok {
			return o, err
		}
		if a.hooks.leave == nil && !r.enter(a) {
			return outcome{decision: Decision{State: StateWaiting, Detail: "the hooks of the overlord are busy", Retry: r.cfg.Retry}}, nil
		}
		// Whoever asked may have gone meanwhile, and asks again: the answer is then there.
		ctx = context.WithoutCancel(ctx)
		a.hooks.said[*u] = r.before(ctx, u.what, a.subject(u.what, u.by))
	}
	return outcome{}, call.Errorf(call.Busy, "what lets %s in changes all the time", a.Identity)
}

func (a *asking) subject(what, by string) subjectOf {
	return subjectOf{id: a.Identity, fingerprint: a.fingerprint, source: a.source, action: what, by: by}
}

// enter takes a place among the requests whose hooks run. One that gets none asks again
// later, and no others wait for it.
func (r *Registrar) enter(a *asking) bool {
	places := r.invited
	if a.token == "" {
		if !r.strangers.take(r.cfg.Now(), bucket(a.source)) {
			return false
		}
		places = r.strangers.places
	}
	select {
	case places <- struct{}{}:
		a.hooks.leave = func() { <-places }
		return true
	default:
		return false
	}
}

// follow runs the hooks that follow a decision.
func (r *Registrar) follow(ctx context.Context, a *asking, d Decision) {
	if d.State == StateGranted && a.hooks.heard(hookSign) {
		r.after(ctx, hookSign, a.subject(hookSign, a.by))
	}
	if a.hooks.heard(hookRequest) {
		s := a.subject(hookRequest, a.Identity.String())
		s.state = map[State]string{StateGranted: "granted", StateWaiting: "waiting"}[d.State]
		r.after(ctx, hookRequest, s)
	}
}

// mayAsk asks about a request of a key that was not known. A veto is not kept: the
// machine may ask again, and is asked about again.
func (r *Registrar) mayAsk(tx Tx, a *asking) (refusal, err error) {
	veto, err := a.hooks.hear(hookRequest, a.Identity.String())
	if veto == "" || err != nil {
		return nil, err
	}
	return call.Errorf(call.Denied, "a hook of the overlord refuses requests of %s", a.Identity.Name), r.deny(tx, a, "vetoed", veto)
}

// admit grants a request that somebody's word lets in, unless a hook is against it: then
// it is held, and the hooks are asked again once a minute. use is done first in the same transaction.
func (r *Registrar) admit(tx Tx, a *asking, p Pending, known bool, by string, use func() (*revoking, error)) (d Decision, revoked *revoking, refusal, err error) {
	if known && strings.HasPrefix(p.Conflict, vetoed) && r.cfg.Now().Sub(p.Last) < lastEvery {
		d, err = r.waiting(tx, a, p, known)
		return d, nil, nil, err
	}
	if !known {
		if refusal, err = r.mayAsk(tx, a); refusal != nil || err != nil {
			return Decision{}, nil, refusal, err
		}
	}
	veto, err := a.hooks.hear(hookSign, by)
	if err != nil {
		return Decision{}, nil, nil, err
	}
	if veto != "" {
		return r.hold(tx, a, p, known, vetoed+veto)
	}
	if use != nil {
		if revoked, err = use(); err != nil {
			return Decision{}, nil, nil, err
		}
	}
	d, err = r.granted(tx, a, by)
	return d, revoked, nil, err
}

// strangers bounds the hooks that are started for whoever has no token.
type strangers struct {
	places chan struct{}

	mu     sync.Mutex
	minute time.Time
	all    int
	from   map[netip.Prefix]int // at most strangerPace entries
}

func (s *strangers) take(now time.Time, source netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := now.Truncate(time.Minute); !m.Equal(s.minute) {
		s.minute, s.all, s.from = m, 0, make(map[netip.Prefix]int)
	}
	if s.all >= strangerPace || s.from[source] >= sourcePace {
		return false
	}
	s.all++
	s.from[source]++
	return true
}

package enrol

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// hooks runs a site's programs before and after an action; package hook implements it. Hooks run for
// minions and overlords, never for operators.
type hooks interface {
	// Has reports whether there may be programs at a point.
	Has(point string) bool
	// Run runs them. At a point that ends in "pre" its error is a veto.
	Run(ctx context.Context, point string, args, env []string, input []byte) error
}

// The hooked actions. Each has a point with "/pre" and one with "/post".
const (
	hookRequest = "request" // a key asks for the first time
	hookSign    = "sign"    // a certificate is granted, on any authority
	hookRemove  = "remove"  // an operator revokes or rejects
)

// HookPoints returns the points at which hooks run here.
func HookPoints() (points []string) {
	for _, what := range []string{hookRequest, hookSign, hookRemove} {
		points = append(points, what+"/pre", what+"/post")
	}
	return points
}

// AdmissionPoints returns the points whose hooks can keep a machine out.
func AdmissionPoints() []string { return []string{hookRequest + "/pre", hookSign + "/pre"} }

// checkAdmission returns an error while this host must give nobody a first certificate.
func (r *Registrar) checkAdmission() error {
	if r.cfg.CheckAdmission == nil {
		return nil
	}
	return r.cfg.CheckAdmission()
}

// Limits of the hooks that requests start.
const (
	maxInvited    = 8   // concurrent requests with a valid token
	maxStrangers  = 4   // concurrent requests without one
	strangerPace  = 600 // requests without a token in a minute
	sourcePace    = 60  // of them from one source
	maxHookRounds = 8   // hook rounds per request; the grounds for admitting it may change between rounds
)

// hookSubject describes a machine and an action to the hooks.
type hookSubject struct {
	id          pki.Identity
	fingerprint string
	source      netip.Addr
	action, by  string // "sign", "operator/alice"
	state       string // the decision about a request; empty: none
}

func (s hookSubject) env() []string {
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

// hooked reports whether an action has hooks for this role.
func (r *Registrar) hooked(role pki.Role, what string) bool {
	return r.cfg.Hooks != nil && role != pki.Operator && (r.cfg.Hooks.Has(what+"/pre") || r.cfg.Hooks.Has(what+"/post"))
}

// before runs the pre hooks and returns their veto, or "". It ignores the end of ctx, because a caller
// that hangs up must not look like a veto.
func (r *Registrar) before(ctx context.Context, what string, s hookSubject) string {
	err := r.cfg.Hooks.Run(context.WithoutCancel(ctx), what+"/pre", []string{s.id.Name}, s.env(), nil)
	if err == nil {
		return ""
	}
	return truncate.Marked(strings.Join(strings.Fields(err.Error()), " "), maxDetail)
}

// after runs the post hooks. The action is already done, so a failure is only logged.
func (r *Registrar) after(ctx context.Context, what string, s hookSubject) {
	if err := r.cfg.Hooks.Run(context.WithoutCancel(ctx), what+"/post", []string{s.id.Name}, s.env(), nil); err != nil {
		r.cfg.Log.Warn("hook failed", "machine", s.id.Name, "error", err)
	}
}

// hookNeededError ends a transaction that needs a hook's answer first. No hook runs while a transaction
// is open.
type hookNeededError struct{ what, by string }

// Error implements error.
func (u *hookNeededError) Error() string { return "the enrolment hooks must run first" }

// hookAnswers holds the hooks' answers about one request.
type hookAnswers struct {
	on    bool                       // there are hooks
	said  map[hookNeededError]string // vetoes; "" if the hooks agreed
	leave func()                     // releases the hook slot; nil: none is held
}

// hear returns the veto against a step of the request, or "". After an error the caller must abort the
// transaction.
func (h *hookAnswers) hear(what, by string) (veto string, err error) {
	if !h.on {
		return "", nil
	}
	veto, ok := h.said[hookNeededError{what, by}]
	if !ok {
		return "", &hookNeededError{what, by}
	}
	return veto, nil
}

// heard reports whether the hooks were asked about an action and agreed.
func (h *hookAnswers) heard(what string) bool {
	return h.says(what, func(veto string) bool { return veto == "" })
}

// against reports whether the hooks vetoed an action.
func (h *hookAnswers) against(what string) bool {
	return h.says(what, func(veto string) bool { return veto != "" })
}

func (h *hookAnswers) says(what string, is func(veto string) bool) bool {
	for u, veto := range h.said {
		if u.what == what && is(veto) {
			return true
		}
	}
	return false
}

// settle decides a request. Without hooks this takes one transaction. Otherwise a new transaction follows
// each answer of the hooks, so that the decision always rests on the current store.
func (r *Registrar) settle(ctx context.Context, a *asking) (outcome, error) {
	if role := a.Identity.Role; r.hooked(role, hookRequest) || r.hooked(role, hookSign) {
		a.hooks.on, a.hooks.said = true, make(map[hookNeededError]string)
	}
	for range maxHookRounds {
		o, err := r.once(ctx, a)
		u, ok := errors.AsType[*hookNeededError](err)
		if !ok {
			return o, err
		}
		if a.hooks.leave == nil && !r.acquireHookSlot(a) {
			return outcome{decision: Decision{
				State: StateWaiting, Detail: "the overlord's enrolment hooks are busy",
				Retry: r.cfg.Retry,
			}}, nil
		}
		// Finish even if the client has gone, so that its retry finds the decision.
		ctx = context.WithoutCancel(ctx)
		a.hooks.said[*u] = r.before(ctx, u.what, a.subject(u.what, u.by))
	}
	return outcome{}, call.Errorf(call.Busy, "the enrolment conditions for %s changed repeatedly while the hooks "+
		"were running", a.Identity)
}

func (a *asking) subject(what, by string) hookSubject {
	return hookSubject{id: a.Identity, fingerprint: a.fingerprint, source: a.source, action: what, by: by}
}

// acquireHookSlot takes a slot for running hooks, without blocking. A client that gets none retries later.
func (r *Registrar) acquireHookSlot(a *asking) bool {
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

// follow runs the post hooks of a decision.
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

// mayAsk asks the hooks about the request of an unknown key. A veto is not stored, so the hooks run again
// when the machine retries.
func (r *Registrar) mayAsk(tx Tx, a *asking) (refusal, err error) {
	veto, err := a.hooks.hear(hookRequest, a.Identity.String())
	if veto == "" || err != nil {
		return nil, err
	}
	return call.Errorf(call.Denied, "a hook on the overlord refused the request from %s",
		a.Identity.Name), r.deny(tx, a, "vetoed", veto)
}

// admit grants a request that a token or rule allows, unless a hook vetoes it. A vetoed request is held,
// and the hooks are asked again once a minute. use runs before the grant, in the same transaction.
func (r *Registrar) admit(tx Tx, a *asking, p Pending, known bool, by string, use func() (*revoking, error)) (d Decision, revoked *revoking, refusal, err error) {
	if err := r.checkAdmission(); err != nil {
		return Decision{}, nil, nil, err
	}
	if known && strings.HasPrefix(p.Conflict, errtext.Vetoed) && r.cfg.Now().Sub(p.Last) < lastEvery {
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
		return r.hold(tx, a, p, known, errtext.Vetoed+veto)
	}
	if use != nil {
		if revoked, err = use(); err != nil {
			return Decision{}, nil, nil, err
		}
	}
	d, err = r.granted(tx, a, by)
	return d, revoked, nil, err
}

// tokenlessLimiter limits the hooks that requests without a token start.
type tokenlessLimiter struct {
	places chan struct{}

	mu     sync.Mutex
	minute time.Time
	all    int
	from   map[netip.Prefix]int // at most strangerPace entries
}

func (s *tokenlessLimiter) take(now time.Time, source netip.Prefix) bool {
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

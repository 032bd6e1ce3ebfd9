// Package access checks certificates, revocations and the policy, and limits each operator's load.
package access

import (
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb/apipbconnect"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/sys/limit"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// Control authenticates peers and decides what each operator may do.
type Control struct {
	*core.Core
	Shares   shares
	LogLimit *audit.Meter // rate limit for log lines that peers can provoke
	// Roster is the newest version, or nil. Package rosters sets it.
	Roster atomic.Pointer[roster.Version]
	// EndedRequests has the reason for each request that was rejected or has ended, by its id.
	EndedRequests sync.Map

	methods     *methods.Catalogue
	uid         uint32
	policy      atomic.Pointer[policy.Policy] // nil: there is no file
	policyState policyState
	view        atomic.Pointer[View]
	above       above
	revlist     atomic.Pointer[revocations]
	unsigned    atomic.Pointer[pki.RevocationList] // see IsRevoked
	returned    atomic.Pointer[pki.RevocationList] // see AddReturned
	lostSubs    sync.Map                           // the names of sub-overlords that were turned away since a restore
	adopted     sync.Map                           // the serials that AdoptCert has looked at
	recorded    sync.Map                           // the serials that findBan has found in the store
	denials     limit.PerMinute                    // limits denial records in the audit log, by operator
	deniedTotal prometheus.Counter

	lockouts       sync.Map // lockouts is the set of each *lockout.
	lockoutVersion atomic.Uint64
}

// New returns a Control without a policy and without revocations.
func New(co *core.Core, m *methods.Catalogue) *Control {
	ac := &Control{
		Core: co, LogLimit: audit.NewMeter(time.Now), methods: m, uid: uint32(os.Getuid()),
		deniedTotal: co.Counter("dominion_denied_total", "Requests and orders refused by role or policy."),
	}
	ac.above.standing.Store(new(Standing))
	ac.above.combined.Store(new(combinedPolicy))
	ac.revlist.Store(&revocations{list: pki.NewRevocations()})
	ac.view.Store(new(View))
	return ac
}

// callerOf returns the operator behind a request, or an error for everybody else.
func (ac *Control) callerOf(r *http.Request) (caller.Caller, error) {
	if l, ok := r.Context().Value(serving.ConnKey{}).(serving.LocalConn); ok {
		if l.UID != 0 && l.UID != ac.uid {
			return caller.Caller{}, call.Errorf(call.Denied, "only root may use the socket")
		}
		id := pki.Identity{Role: pki.Operator, Name: caller.Root}
		return caller.Caller{Identity: id, Local: true, Login: l.Login, Cert: ac.Keys.Operator.Load()}, nil
	}
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return caller.Caller{}, call.Errorf(call.Denied, "an operator's certificate is needed; get one with: "+
			"dominion login")
	}
	v, err := ac.verify(r.TLS.PeerCertificates)
	if err != nil {
		return caller.Caller{}, err
	}
	id := v.Identity
	if id.Role != pki.Operator {
		return caller.Caller{}, call.Errorf(call.Denied, "%s is not an operator", id)
	}
	if ac.Policy() == nil && pki.IsSignOn(v.Leaf) {
		return caller.Caller{}, call.Errorf(call.Denied, "overlord/%s has no policy, so it refuses single sign-on",
			ac.Config.Name)
	}
	if err := ac.checkCopy(); err != nil {
		return caller.Caller{}, err
	}
	address, _, _ := net.SplitHostPort(r.RemoteAddr) // It is empty after an error.
	return caller.Caller{Identity: id, Cert: v.Leaf, Root: ac.Keys.RootCert, Address: address, Rights: ac}, nil
}

// OperatorsOnly serves h to operators only, within their shares and method limits.
func (ac *Control) OperatorsOnly(h http.Handler) http.Handler {
	h = ac.limitRoutes(h)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := ac.callerOf(r)
		if err == nil && r.URL.Path != apipbconnect.FleetServiceStatusProcedure {
			err = ac.CheckNotLockedOut(c)
		}
		if err != nil {
			ac.deniedTotal.Inc()
			if more, ok := ac.LogLimit.Take(); ok { // anybody can provoke any number of refusals
				ac.Log.Info("request refused", "from", r.RemoteAddr, "path", truncate.Bytes(r.URL.Path, 200), "error", err, "not_told_before", more)
			}
			serving.RefuseRequest(w, r, err)
			return
		}
		if !c.Local && ac.Parent == nil {
			ac.AdoptCert(r.Context(), c.Cert)
		}
		if r = r.WithContext(caller.With(r.Context(), c)); c.Local {
			h.ServeHTTP(w, r)
		} else if err := ac.serveShare(h, w, r, c); err != nil {
			serving.RefuseRequest(w, r, err)
		}
	})
}

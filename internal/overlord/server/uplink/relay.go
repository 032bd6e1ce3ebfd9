package uplink

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// The parent accepts sessiontable.AskBurst requests at once, and then a steady rate. These constants bound how
// much of the burst each kind of request may use: requests without a certificate leave room for the
// overlords below, and both leave room for this overlord's own.
const (
	passStrangers = sessiontable.AskBurst / 2
	passBelow     = sessiontable.AskBurst * 4 / 5
	passOwn       = 1 << 20          // in effect unlimited; the parent enforces its own limit
	passTime      = 25 * time.Second // timeout for the parent's answer
)

// relayLimit mirrors the parent's rate limit on this overlord's requests. The zero value is ready.
type relayLimit struct {
	mu   sync.Mutex
	asks *rate.Limiter // created on first use
}

// take counts a request and returns true, unless that would use more than most of the burst.
func (p *relayLimit) take(now time.Time, most float64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asks == nil {
		p.asks = sessiontable.NewAskLimiter()
	}
	if used := sessiontable.AskBurst - p.asks.TokensAt(now); used > most-1 {
		return false
	}
	p.asks.ReserveN(now, 1) // counts it, also beyond the burst
	return true
}

// mayRelay returns an error if a sub-overlord's request may not be relayed now. It charges that peer's own
// limit a second time, so that one peer cannot use up the share of the others.
func (l *Link) mayRelay(peer string) error {
	now := time.Now()
	if !l.Fleet.AllowRequest(peer, session.Urgent, now) || !l.relayed.take(now, passBelow) {
		return call.Errorf(call.Busy, "overlord/%s is relaying too many requests at the moment", l.Config.Name)
	}
	return nil
}

// GrantRelay returns the function that relays overlords' requests for certificates; nil without a parent.
func (l *Link) GrantRelay() func(context.Context, enrol.Request) (enrol.Decision, error) {
	if l.Parent == nil {
		return nil
	}
	return l.relay
}

// relay passes a request on to the parent. GrantBelow has already counted one that came over a session.
func (l *Link) relay(ctx context.Context, req enrol.Request) (enrol.Decision, error) {
	if len(req.Via) == 0 && !req.Renew && !l.relayed.take(time.Now(), passStrangers) {
		return enrol.Decision{}, call.Errorf(call.Busy, "too many overlords are requesting certificates through "+
			"this one at the moment")
	}
	from := req.From
	if len(req.Via) == 0 {
		from = apipb.Address(req.Source)
	}
	r := req.Overlord
	return l.askGrant(ctx, session.GrantArgs{
		CSR: req.CSR, IssuingCSR: r.IssuingCSR, LogKey: r.LogKey, LogID: r.LogID, Signature: r.Signature, Token: req.Token,
		Renew: req.Renew, From: from, Via: req.Via,
	})
}

// askGrant asks the parent for an overlord's certificates.
func (l *Link) askGrant(ctx context.Context, args session.GrantArgs) (enrol.Decision, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, passTime, call.Errorf(call.Timeout, "no answer from overlord/%s within %s", l.Parent.Name, passTime))
	defer cancel()
	var out session.GrantResult
	if err := l.Parent.Agent.Ask(ctx, session.MethodGrant, args, &out); err != nil {
		if call.CodeOf(err) == call.NoSession {
			return enrol.Decision{}, call.Errorf(call.Unavailable, "overlord/%s is not connected to its parent "+
				"overlord/%s at the moment, and issuing this certificate requires the top overlord's root key",
				l.Config.Name, l.Parent.Name)
		}
		return enrol.Decision{}, err
	}
	states := map[session.GrantState]enrol.State{
		session.GrantWaiting: enrol.StateWaiting, session.GrantGranted: enrol.StateGranted, session.GrantRejected: enrol.StateRejected,
	}
	d := enrol.Decision{
		State: states[out.State], Chain: out.Chain, Detail: out.Detail, Retry: time.Duration(min(out.RetryAfterMs, 1<<31)) * time.Millisecond,
		Revocations: out.Revocations, Fingerprint: out.Fingerprint, Issuing: out.Issuing, LogKey: out.LogKey, RootHost: out.RootHost,
	}
	if d.State == 0 {
		return d, call.Errorf(call.Internal, "overlord/%s responded with the unknown state %.40q",
			l.Parent.Name, string(out.State))
	}
	return d, nil
}

// GrantBelow decides a certificate request from a sub-overlord, or relays it to the parent.
func (l *Link) GrantBelow(ctx context.Context, s *session.Session, args []byte) (any, error) {
	peer := s.Peer()
	if peer.Role != pki.Overlord {
		return nil, call.Errorf(call.NotFound, "machines may not call %q", session.MethodGrant)
	}
	var in session.GrantArgs
	if len(args) > session.MaxGrant {
		return nil, call.Errorf(call.Invalid, "the request is too large: %d bytes (the limit is %d)",
			len(args), session.MaxGrant)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	via := append(slices.Clone(in.Via), peer.Name)
	if len(via) > session.MaxVia || slices.Contains(via, l.Config.Name) {
		return nil, call.Errorf(call.Invalid, "the request's route through %d overlords is too long or contains "+
			"a loop", len(via))
	}
	if in.Renew && len(in.Via) == 0 && ownRequest(peer, in.CSR) {
		via = nil
	}
	if l.Parent != nil {
		if err := l.mayRelay(peer.Name); err != nil {
			return nil, err
		}
	}
	var source netip.Addr
	if ap, err := netip.ParseAddrPort(s.RemoteAddr().String()); err == nil {
		source = ap.Addr()
	}
	d, err := l.Registrar.Request(ctx, enrol.Request{
		CSR: in.CSR, Role: string(pki.Overlord), Token: in.Token, Source: source, Via: via, From: truncate.Bytes(in.From, 100), Renew: in.Renew,
		Overlord: &pki.OverlordRequest{IssuingCSR: in.IssuingCSR, LogKey: in.LogKey, LogID: in.LogID, Signature: in.Signature},
	})
	if err != nil {
		return nil, err
	}
	states := map[enrol.State]session.GrantState{
		enrol.StateWaiting: session.GrantWaiting, enrol.StateGranted: session.GrantGranted, enrol.StateRejected: session.GrantRejected,
	}
	return session.GrantResult{
		State: states[d.State], Chain: d.Chain, Issuing: d.Issuing, LogKey: d.LogKey, Detail: d.Detail, RetryAfterMs: uint64(d.Retry.Milliseconds()),
		Revocations: d.Revocations, Fingerprint: d.Fingerprint, RootHost: d.RootHost,
	}, nil
}

// ownRequest reports whether a request is the peer's own.
func ownRequest(peer pki.Identity, csr []byte) bool {
	r, err := pki.ParseRequest(csr)
	return err == nil && r.Identity == peer
}

// Renew gets fresh certificates for this sub-overlord's keys.
func (l *Link) Renew(ctx context.Context) error {
	l.renewing.Lock()
	defer l.renewing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	req, err := l.subRequest()
	if err != nil {
		return err
	}
	l.relayed.take(time.Now(), passOwn)
	d, err := l.askGrant(ctx, session.GrantArgs{
		CSR: req.CSR, IssuingCSR: req.IssuingCSR, LogKey: req.LogKey, LogID: req.LogID, Signature: req.Signature, Renew: true,
	})
	if err != nil {
		return err
	}
	if d.State != enrol.StateGranted {
		return fmt.Errorf("the overlord with the root key did not renew the certificates: %s",
			truncate.Bytes(d.Detail, 300))
	}
	g, err := req.VerifyGrant(l.Trust, d.Chain, d.Issuing, d.LogKey, time.Now())
	if err != nil {
		return err
	}
	if err := l.Keys.CheckNewer(g, time.Now()); err != nil {
		return err
	}
	if err := l.Keys.SaveGrant(g); err != nil {
		return err
	}
	l.Registrar.SetIssuing(l.Keys.Issuing.Load())
	l.Log.Info("certificates of this overlord renewed", "until", g.Leaf.NotAfter, "issuing_until", g.Issuing.NotAfter)
	l.Parent.Agent.Reconnect(ctx)
	return nil
}

// onParentList adopts a revocation list from the parent in the background, because the embedded agent
// calls it and must not block. During startup it is called with the list already in force, and does
// nothing.
func (l *Link) onParentList(signed []byte, list *pki.RevocationList) {
	if l.Parent.Agent == nil { // StartAgent compares the lists itself
		return
	}
	if len(l.Parent.Agent.Revocations()) > 1 {
		l.Access.AddReturned(l.Parent.Agent.Revocations().Union())
		l.Background.Go(l.Certs.CutRevoked)
	}
	if list.Number() > l.Access.Revocations().Number() {
		l.Background.Go(func() { l.Adopt(l.Life, signed, list) })
	}
}

// Adopt puts a revocation list that the root has signed in force, and waits a few seconds until it is stored. It
// ignores a list that is not newer.
func (l *Link) Adopt(ctx context.Context, signed []byte, list *pki.RevocationList) {
	l.adopting.Lock()
	if list.Number() > l.Access.Revocations().Number() {
		l.Certs.OnRevoked(signed, list, nil)
		l.queueList()
	}
	l.adopting.Unlock()

	if err := l.lists.Await(ctx); err != nil { // The agent has a copy on disk.
		l.Log.Error("cannot store the revocation list; trying again", "number", list.Number(), "error", err)
	}
}

// queueList has the parent's list that is in force stored, if there is one.
func (l *Link) queueList() {
	signed, list := l.Access.ListInForce()
	if l.Parent == nil || signed == nil {
		return
	}

	l.Storage.Unstored.QueueStop(&l.lists, nil, func(ctx context.Context) error {
		ids, err := l.storeList(ctx, l.Keys.RootCert, signed, list, "overlord/"+l.Parent.Name)
		if err == nil {
			l.Certs.OnMarked(ids)
			l.Background.Go(func() { l.Certs.Removals.ForgetRevoked(l.Life, "overlord/"+l.Parent.Name, list, ids) })
			l.Certs.ScheduleRelist() // the clock of the list's issuer may have been wrong
		}
		return err
	})
}

// storeList stores a list from the parent, and marks the certificates issued here that it names as
// revoked. It returns their identities.
func (l *Link) storeList(ctx context.Context, root *x509.Certificate, signed []byte, list *pki.RevocationList, from string) (ids []pki.Identity, err error) {
	_, ids, err = l.Storage.StoreList(ctx, storage.ListChange{
		Root: root, Actor: from, Look: l.TrustedTime,
		Next: func(*pki.RevocationList) (pki.SignedList, error) {
			return pki.SignedList{Signed: signed, List: list}, nil
		},
	})
	return ids, err
}

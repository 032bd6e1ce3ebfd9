package tree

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
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/overlord/fleet"
	"dominion/internal/overlord/storage"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
)

// How many of what the parent takes of us (askBurst at once, and then one every
// askEvery) may be used up when something more is passed on: those who show no
// certificate leave room for the overlords below, and both for ourselves.
const (
	passStrangers = fleet.AskBurst / 2
	passBelow     = fleet.AskBurst * 4 / 5
	passOwn       = 1 << 20          // the parent says when it is too much
	passTime      = 25 * time.Second // for the answer from above
)

// relayLimit counts what the parent is asked, as the parent does. The zero value is ready.
type relayLimit struct {
	mu   sync.Mutex
	asks *rate.Limiter // nil: nothing was asked yet
}

// take reports whether one more may be asked now, of at most so many that count, and
// counts it.
func (p *relayLimit) take(now time.Time, most float64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asks == nil {
		p.asks = fleet.NewAskLimiter()
	}
	if used := fleet.AskBurst - p.asks.TokensAt(now); used > most-1 {
		return false
	}
	p.asks.ReserveN(now, 1) // counts it, also beyond the burst
	return true
}

// mayRelay says whether the request of an overlord below may be passed on. It has
// counted once already for that overlord: here it counts twice, so that one does not
// take all from the others.
func (l *Link) mayRelay(peer string) error {
	now := time.Now()
	if !l.Fleet.MayAsk(peer, now) || !l.relayed.take(now, passBelow) {
		return call.Errorf(call.Busy, "too much is passed on by overlord/%s at this moment", l.Config.Name)
	}
	return nil
}

// GrantRelay returns what passes requests of overlords on; nil where the root's key is.
func (l *Link) GrantRelay() func(context.Context, enrol.Request) (enrol.Decision, error) {
	if l.Parent == nil {
		return nil
	}
	return l.relay
}

// relay passes a request on to the parent. Whoever comes from below with a session
// was counted when he asked: see passedUp.
func (l *Link) relay(ctx context.Context, req enrol.Request) (enrol.Decision, error) {
	if len(req.Via) == 0 && !req.Renew && !l.relayed.take(time.Now(), passStrangers) {
		return enrol.Decision{}, call.Errorf(call.Busy, "too many overlords ask for certificates through this one at this moment")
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
			return enrol.Decision{}, call.Errorf(call.Unavailable, "overlord/%s has no session with its parent overlord/%s at this moment; the root's key is above it", l.Config.Name, l.Parent.Name)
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
		return d, call.Errorf(call.Internal, "overlord/%s answers with the state %.40q", l.Parent.Name, string(out.State))
	}
	return d, nil
}

// GrantBelow decides about a request that a sub-overlord passes on, or passes it on.
func (l *Link) GrantBelow(ctx context.Context, s *session.Session, args []byte) (any, error) {
	peer := s.Peer()
	if peer.Role != pki.Overlord {
		return nil, call.Errorf(call.NotFound, "minions may not call %q", session.MethodGrant)
	}
	var in session.GrantArgs
	if len(args) > session.MaxGrant {
		return nil, call.Errorf(call.Invalid, "a request of %d bytes; at most %d are allowed", len(args), session.MaxGrant)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	via := append(slices.Clone(in.Via), peer.Name)
	if len(via) > session.MaxVia || slices.Contains(via, l.Config.Name) {
		return nil, call.Errorf(call.Invalid, "the request went through %d overlords, or in a circle", len(via))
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
		return fmt.Errorf("the root's host does not renew: %s", truncate.Bytes(d.Detail, 300))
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

// onParentList puts a list that came from the parent in force here: it is what the
// embedded agent calls, which must not wait. While this overlord is made the agent is
// given the list that is in force already.
func (l *Link) onParentList(signed []byte, list *pki.RevocationList) {
	if list.Number() > l.Access.Revocations().Number() {
		l.Background.Go(func() { l.Adopt(l.Life, signed, list) })
	}
}

// Adopt puts a list in force here that the root has signed; an older one is passed over.
func (l *Link) Adopt(ctx context.Context, signed []byte, list *pki.RevocationList) {
	l.adopting.Lock()
	defer l.adopting.Unlock()
	if list.Number() > l.Access.Revocations().Number() {
		l.Certs.OnRevoked(signed, list, l.storeListOrLog(ctx, signed, list))
		l.Certs.MarkUnlisted() // the clock may have been wrong where it was made
	}
}

// storeListOrLog keeps a list that is in force, or is about to be, whether that succeeds or
// not: the agent has it on disk, too. It gives whose certificates it names.
func (l *Link) storeListOrLog(ctx context.Context, signed []byte, list *pki.RevocationList) []pki.Identity {
	ids, err := l.storeList(ctx, l.Keys.RootCert, signed, list, "overlord/"+l.Parent.Name)
	if err != nil {
		l.Log.Error("revocation list not stored; trying again", "number", list.Number(), "error", err)
	}
	l.unstored = err != nil
	return ids
}

// RetryStoreList keeps the list that is in force, if that did not succeed before.
func (l *Link) RetryStoreList(ctx context.Context) {
	l.adopting.Lock()
	defer l.adopting.Unlock()
	if signed, list := l.Access.ListInForce(); l.unstored {
		l.Certs.DropRevoked(l.storeListOrLog(ctx, signed, list))
	}
}

// storeList stores a list that came from above, and notes which of the certificates
// granted here it names. It gives whose they are.
func (l *Link) storeList(ctx context.Context, root *x509.Certificate, signed []byte, list *pki.RevocationList, from string) (ids []pki.Identity, err error) {
	k := l.Storage
	now, sure := l.TrustedTime()
	ended := now
	if !sure {
		ended = time.Time{} // by this clock they may only seem to have
	}
	certs, err := k.DB.CertsAt(ctx, ended)
	if err != nil {
		return nil, err
	}
	err = k.UpdateCerts(store.Urgent(ctx), func(t storage.EnrolTx) error {
		before, err := t.List(root)
		if err != nil || before.Number() >= list.Number() {
			return err
		}
		if err := l.withdrawListed(t, from, before, list); err != nil {
			return err
		}
		for _, c := range certs {
			leaf, err := x509.ParseCertificate(c.DER)
			if err != nil {
				return fmt.Errorf("stored certificate %s: %w", c.Serial, err)
			}
			why, named := list.Revoked(leaf)
			if !named {
				continue
			}
			c.Revoked, c.Reason = now, why
			if err := t.PutCert(c); err != nil {
				return err
			}
			ids = append(ids, c.Identity)
		}
		if err := t.PutRevocations(list.Number(), signed); err != nil {
			return err
		}
		return t.Audit(&auditpb.Record{
			TimeMs: now.UnixMilli(), Actor: from, Action: "revocations", Subject: fmt.Sprintf("list/%d", list.Number()),
			Detail: fmt.Sprintf("%d entries; %d certificates that were granted here", len(list.Entries()), len(ids)),
		})
	})
	return ids, err
}

// withdrawListed closes, at a sub-overlord, the ways back in of the operators that a list names anew.
func (l *Link) withdrawListed(tx storage.EnrolTx, actor string, before, list *pki.RevocationList) error {
	for _, e := range list.Entries() {
		id, err := pki.ParseIdentity(e.Identity)
		if err != nil || id.Role != pki.Operator || before.Names(e.Serial) {
			continue
		}
		if err := enrol.Withdraw(tx, actor, id, l.TrustedTime); err != nil {
			return err
		}
	}
	return nil
}

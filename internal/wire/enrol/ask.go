package enrol

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/errkind"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/answer"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/hosturl"
)

// Limits of the asking side.
const (
	askTime     = 30 * time.Second // of one request
	hostTime    = 5 * time.Second  // to connect to one of several hosts, and again for its handshake
	minRetry    = 200 * time.Millisecond
	maxRetry    = 5 * time.Minute
	maxResponse = 1 << 20 // bytes
	maxDetail   = 1 << 10 // bytes of the overlord's detail that are shown
)

// Options configure Ask.
type Options struct {
	Address  string        // host:port of the overlord's API, or several separated by commas; required
	Pin      string        // of the fleet's root; required
	Identity pki.Identity  // required
	Key      crypto.Signer // ECDSA P-256; required
	Token    string        // empty: wait for an operator
	Dialer   dial.Dialer
	// Overlord is required for that role, and holds what an overlord needs beside its certificate. Its CSR
	// is the one that is sent, and must be for Key.
	Overlord *pki.OverlordRequest
	// Attempts limits consecutive attempts that find the overlord unreachable or busy; zero: no limit.
	// Waiting for an operator does not count.
	Attempts int
	// Progress is called on Ask's goroutine before each wait for a retry. May be nil.
	Progress func(Progress)
	// OnRejected gets the signed revocation list that comes with a rejection, unverified. May be nil.
	OnRejected func(revocations []byte)
	// OnEphemeral is called on Ask's goroutine if the overlord says that Token is ephemeral. It may be nil.
	OnEphemeral func()
}

// Progress is one step of Ask.
type Progress struct {
	Detail      string        // the overlord's message; untrusted text
	Err         error         // why the attempt failed; nil: the request is pending
	Fingerprint string        // of the key, to compare with `dominion cert pending`
	Retry       time.Duration // until the next attempt
	Revocations []byte        // the overlord's signed list, not verified; empty: none
}

// Granted is a certificate, verified under the pin.
type Granted struct {
	Chain       []*x509.Certificate // leaf, issuing CA of a minion, root
	Root        *x509.Certificate
	Overlord    string // name of the overlord that answered
	Revocations []byte // the signed list, verified; empty: none yet

	Issuing  *x509.Certificate // overlords: the issuing CA
	LogKey   []byte            // overlords: the root's statement about the log key
	RootHost string            // overlords: the host of the root's key, according to the overlord that answered
}

// ErrRejected is wrapped when an operator or the overlord refuses a request permanently.
var ErrRejected = errors.New("the request was rejected")

// Ask asks for a certificate until it has one. It trusts only an overlord whose certificate the pinned
// root signed itself, whatever its dates. It accepts only a certificate for its own key and identity.
//
// It returns early when ctx ends, when the server is no such overlord (pki.ErrUntrusted), when the request
// is rejected (ErrRejected), and on codes that a retry cannot change: Invalid, Denied.
func Ask(ctx context.Context, o Options) (*Granted, error) {
	a, hc, err := newAsker(o)
	if err != nil {
		return nil, err
	}
	defer hc.CloseIdleConnections()
	for host := range strings.SplitSeq(o.Address, ",") {
		a.hosts = append(a.hosts, apipbconnect.NewEnrolServiceClient(hc, hosturl.HTTPS(host),
			connect.WithReadMaxBytes(maxResponse), connect.WithInterceptors(new(answer.Checker))))
	}
	if r := o.Overlord; r != nil {
		a.request.Csr = r.CSR
		a.request.Overlord = &apipb.OverlordRequest{
			IssuingCsr: r.IssuingCSR, LogKey: r.LogKey, LogId: r.LogID, Signature: r.Signature,
		}
	}
	g, err := a.run(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask %s for a certificate: %w", o.Address, err)
	}
	return g, nil
}

// newAsker makes the request, and a client that talks only to overlords under the pin.
func newAsker(o Options) (*asker, *http.Client, error) {
	trust, err := pki.TrustPin(o.Pin)
	if err != nil {
		return nil, nil, fmt.Errorf("ask %s for a certificate: %w", o.Address, err)
	}
	csr, err := pki.NewRequest(o.Identity, o.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("ask %s for a certificate: %w", o.Address, err)
	}
	a := &asker{Options: o, trust: trust, fingerprint: pki.Fingerprint(o.Key.Public())}
	if strings.Contains(o.Address, ",") { // a silent host must leave time for the others
		o.Dialer.ConnectTime, o.Dialer.HandshakeTime = hostTime, hostTime
	}
	transport := o.Dialer.Transport(a.tlsConfig(), "h2", "http/1.1")
	transport.DisableKeepAlives = true // the next request is seconds away
	transport.MaxResponseHeaderBytes = 16 << 10
	hc := &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	a.request = &apipb.EnrolRequest{Csr: csr, Role: string(o.Identity.Role), Token: o.Token}
	return a, hc, nil
}

// An enrolResponse is an overlord's answer, with the kind of a rejection from its header.
type enrolResponse struct {
	*apipb.EnrolResponse
	kind errkind.Kind
}

type asker struct {
	Options
	trust       *pki.Trust
	hosts       []apipbconnect.EnrolServiceClient
	request     *apipb.EnrolRequest
	fingerprint string
	overlord    atomic.Pointer[string] // name of the server of the newest connection
}

func (a *asker) run(ctx context.Context) (*Granted, error) {
	failures := 0
	for {
		resp, err := a.once(ctx)
		if err == nil && resp.State != apipb.EnrolResponse_PENDING {
			hasList := resp.State == apipb.EnrolResponse_REJECTED && len(resp.Revocations) > 0
			if hasList && a.OnRejected != nil {
				a.OnRejected(resp.Revocations)
			}
			granted, err := a.finish(resp.EnrolResponse)
			return granted, errkind.Mark(err, resp.kind)
		}
		p := Progress{Err: err, Fingerprint: a.fingerprint, Retry: DefaultRetry}
		if err != nil {
			failures++
			if final(err) || ctx.Err() != nil || a.Attempts > 0 && failures >= a.Attempts {
				return nil, err
			}
		} else {
			failures = 0
			p.Detail = truncate.Marked(resp.Detail, maxDetail)
			p.Retry, p.Revocations = retry(resp.RetryAfterMs), resp.Revocations
		}
		if a.Progress != nil {
			a.Progress(p)
		}
		if err := await.Sleep(ctx, p.Retry+rand.N(p.Retry/10)); err != nil {
			return nil, err
		}
	}
}

// once tries each host in turn until one answers. The others are standbys, or down.
func (a *asker) once(ctx context.Context) (resp *enrolResponse, err error) {
	for _, host := range a.hosts {
		r, herr := a.ask(ctx, host)
		if err == nil || !errors.Is(herr, pki.ErrUntrusted) { // an untrusted server may have taken over a host's address
			resp, err = r, herr
		}
		if code := call.CodeOf(herr); code != call.Unavailable && code != call.Internal || ctx.Err() != nil {
			break
		}
	}
	return resp, err
}

func (a *asker) ask(ctx context.Context, host apipbconnect.EnrolServiceClient) (*enrolResponse, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, askTime, fmt.Errorf("no answer within %s", askTime))
	defer cancel()
	ctx, info := connect.NewClientContext(ctx)
	if a.OnEphemeral != nil {
		info.RequestHeader().Set(headerEphemeral, TokenID(a.Token))
	}
	resp, err := host.Request(ctx, a.request)

	var header http.Header
	if refusal, ok := errors.AsType[*connect.Error](err); ok {
		header = refusal.Meta()
	} else if err == nil {
		header = info.ResponseHeader()
	}
	if a.OnEphemeral != nil && header.Get(headerEphemeral) != "" {
		a.OnEphemeral()
	}
	if err != nil {
		return nil, fromPeer(ctx, err)
	}
	return &enrolResponse{EnrolResponse: resp, kind: errkind.Kind(header.Get(errkind.Header))}, nil
}

// retry clamps the delay that the overlord asks for.
func retry(ms uint64) time.Duration {
	if ms == 0 {
		return DefaultRetry
	}
	return min(max(time.Duration(min(ms, 1<<31))*time.Millisecond, minRetry), maxRetry)
}

// final reports whether a retry is pointless.
func final(err error) bool {
	if errors.Is(err, pki.ErrUntrusted) {
		return true
	}
	e, ok := errors.AsType[*call.Error](err)
	return ok && (e.Code == call.Invalid || e.Code == call.Denied)
}

// fromPeer restores the code of the overlord's error. Other failures stay as they are.
func fromPeer(ctx context.Context, err error) error {
	if errors.Is(err, pki.ErrUntrusted) {
		return err
	}
	if e := apierr.FromPeer(err); e != nil {
		e.Detail = truncate.Marked(e.Detail, maxDetail)
		return e
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// finish verifies the overlord's final answer.
func (a *asker) finish(resp *apipb.EnrolResponse) (*Granted, error) {
	switch resp.State {
	case apipb.EnrolResponse_REJECTED:
		return nil, fmt.Errorf("%w: %s", ErrRejected, truncate.Marked(resp.Detail, maxDetail))
	case apipb.EnrolResponse_GRANTED:
	default:
		return nil, fmt.Errorf("the overlord responded with state %d, which this version does not support", resp.State)
	}
	v, err := a.trust.VerifyRaw(resp.Chain, time.Time{})
	if err != nil {
		return nil, fmt.Errorf("verify the issued certificate: %w", err)
	}
	if v.Identity != a.Identity {
		return nil, fmt.Errorf("%w: the certificate was issued to %s, not to %s",
			pki.ErrUntrusted, v.Identity, a.Identity)
	}
	if pki.FingerprintOf(v.Leaf) != a.fingerprint {
		return nil, fmt.Errorf("%w: the certificate was issued for a different key", pki.ErrUntrusted)
	}
	g := &Granted{Chain: []*x509.Certificate{v.Leaf}, Root: v.Root, Overlord: *a.overlord.Load(), Revocations: resp.Revocations}
	if v.Issuer != v.Root {
		g.Chain = append(g.Chain, v.Issuer)
	}
	g.Chain = append(g.Chain, v.Root)
	if a.Overlord != nil {
		og, err := a.Overlord.VerifyGrant(a.trust, resp.Chain, resp.Issuing, resp.LogKey, time.Time{})
		if err != nil {
			return nil, fmt.Errorf("verify the issued certificate: %w", err)
		}
		g.Issuing, g.LogKey = og.Issuing, og.LogKey
		if name, err := call.ParseName(resp.RootHost); err == nil {
			g.RootHost = name
		}
	}
	if len(resp.Revocations) > 0 {
		if _, err := pki.ParseRevocations(v.Root, resp.Revocations); err != nil {
			return nil, fmt.Errorf("verify the issued certificate: %w", err)
		}
	}
	return g, nil
}

// tlsConfig trusts overlords under the pin. It ignores host names, because the pin and the role prove
// more, and dates, because the clock may be wrong.
func (a *asker) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection verifies the chain under the pinned root
		VerifyConnection: func(cs tls.ConnectionState) error {
			v, err := a.trust.Verify(cs.PeerCertificates, time.Time{})
			if err == nil && v.Identity.Role != pki.Overlord {
				err = fmt.Errorf("%w: the server presented the certificate of %s", pki.ErrUntrusted, v.Identity)
			}
			if err != nil {
				return fmt.Errorf("the server is not an overlord of this fleet: %w", err)
			}
			a.overlord.Store(&v.Identity.Name)
			return nil
		},
	}
}

package enrol

import (
	"context"
	"net/http"
	"net/netip"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/text/errkind"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/pki"
)

const (
	maxRequestBody = 48 << 10 // bytes: two requests of 8 KiB in base64, a token, and room
	// maxDeciding limits concurrent requests. Callers need no certificate, and each request costs a
	// signature check and a transaction.
	maxDeciding = 64
	// maxStoring limits how many of them use the store at a time. One takes up to 13 ms there when 1,000
	// are pending (measured), and the fleet's writes queue behind all of them.
	maxStoring = 8
)

// Handler returns the path and the HTTP handler of EnrolService. Its callers need no certificate.
func (r *Registrar) Handler(options ...connect.HandlerOption) (path string, h http.Handler) {
	return apipbconnect.NewEnrolServiceHandler(
		&service{r, make(chan struct{}, maxDeciding)}, connect.WithReadMaxBytes(maxRequestBody),
		connect.WithInterceptors(apierr.Interceptor{Internal: func(_ string, err error) {
			r.cfg.Log.Error("enrolment request failed", "error", err)
		}}), connect.WithHandlerOptions(options...))
}

// headerEphemeral has the id of the token in a request. The response repeats it if that token is ephemeral.
const headerEphemeral = "Dominion-Ephemeral"

// ConfirmEphemeral tells a machine that asks whether it should keep its token. It is apart from Handler, because a
// refusal during a hold needs that answer too.
func (r *Registrar) ConfirmEphemeral(w http.ResponseWriter, req *http.Request) error {
	id := req.Header.Get(headerEphemeral)
	if !tokenIDShape().MatchString(id) {
		return nil
	}
	done, err := r.acquireStoreSlot(req.Context())
	if err != nil {
		return err
	}
	defer done()

	return r.cfg.Store.Update(req.Context(), func(tx Tx) error {
		_, isEphemeral, err := tx.EphemeralToken(id)
		if isEphemeral {
			w.Header().Set(headerEphemeral, id)
		}
		return err
	})
}

var tokenIDShape = lazyregexp.New(`^[0-9a-f]{8}$`)

type service struct {
	r        *Registrar
	deciding chan struct{}
}

// Request implements apipbconnect.EnrolServiceHandler.
func (s *service) Request(ctx context.Context, req *apipb.EnrolRequest) (*apipb.EnrolResponse, error) {
	select {
	case s.deciding <- struct{}{}:
		defer func() { <-s.deciding }()
	default:
		return nil, call.Errorf(call.Busy, "too many requests at the moment")
	}
	info, _ := connect.CallInfoForHandlerContext(ctx) // Only the HTTP handler calls this method.
	var source netip.Addr                             // invalid when the caller came by a socket without addresses
	if ap, err := netip.ParseAddrPort(info.Peer().Addr); err == nil {
		source = ap.Addr().Unmap().WithZone("")
	}
	ask := Request{CSR: req.Csr, Role: req.Role, Token: req.Token, Source: source}
	if o := req.Overlord; o != nil {
		ask.Overlord = &pki.OverlordRequest{IssuingCSR: o.IssuingCsr, LogKey: o.LogKey, LogID: o.LogId, Signature: o.Signature}
	}
	d, err := s.r.Request(ctx, ask)
	if err != nil {
		return nil, err
	}
	states := map[State]apipb.EnrolResponse_State{
		StateWaiting: apipb.EnrolResponse_PENDING, StateGranted: apipb.EnrolResponse_GRANTED, StateRejected: apipb.EnrolResponse_REJECTED,
	}
	resp := &apipb.EnrolResponse{
		State: states[d.State], Chain: d.Chain, Detail: d.Detail, RetryAfterMs: uint64(d.Retry.Milliseconds()),
		Revocations: d.Revocations, Fingerprint: d.Fingerprint, Issuing: d.Issuing, LogKey: d.LogKey, RootHost: d.RootHost,
	}
	if d.kind != "" {
		info.ResponseHeader().Set(errkind.Header, string(d.kind))
	}
	return resp, nil
}

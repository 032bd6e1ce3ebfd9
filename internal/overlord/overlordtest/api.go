package overlordtest

import (
	"context"
	"crypto/tls"
	"net/http"
	"testing"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
)

// CodeOf returns the code of an error, also of one that came over the API.
func CodeOf(err error) call.Code {
	if e := apierr.FromPeer(err); e != nil {
		return e.Code
	}
	return call.CodeOf(err)
}

// AuditRecords returns the whole audit log.
func AuditRecords(t *testing.T, conn *client.Conn) []*auditpb.Record {
	t.Helper()
	s, err := conn.Audit.List(t.Context(), &apipb.AuditListRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var out []*auditpb.Record
	for s.Receive() {
		r, err := audit.Decode(s.Msg().Body)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, r)
	}
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}

// VerifyAudit returns the end of a verification.
func VerifyAudit(t *testing.T, conn *client.Conn) *apipb.AuditVerifyEvent {
	t.Helper()
	s, err := conn.Audit.Verify(t.Context(), &apipb.AuditVerifyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var last *apipb.AuditVerifyEvent
	for s.Receive() {
		last = s.Msg()
	}
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
	return last
}

// HTTPClient asks the overlord's port as whoever holds cert; nil: nobody.
func HTTPClient(f *fleettest.Fleet, cert *tls.Certificate) *http.Client {
	cfg := &tls.Config{InsecureSkipVerify: true} // the client's side is not what is tested
	if cert != nil {
		cfg.Certificates = []tls.Certificate{*cert}
	}
	tr := &http.Transport{TLSClientConfig: cfg, ForceAttemptHTTP2: true}
	f.T.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// FleetClient returns a client of FleetService that shows cert.
func FleetClient(f *fleettest.Fleet, cert *tls.Certificate) apipbconnect.FleetServiceClient {
	return apipbconnect.NewFleetServiceClient(HTTPClient(f, cert), "https://"+f.Address)
}

// Status returns the status of an overlord.
func Status(t *testing.T, f *fleettest.Fleet) *apipb.StatusResponse {
	t.Helper()
	resp, err := f.Conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// Procedure is a unary RPC of a generated client.
type Procedure[In, Out any] = func(context.Context, *In) (*Out, error)

// Try calls a procedure and returns only its error.
func Try[In, Out any](t *testing.T, p Procedure[In, Out], in *In) error {
	_, err := p(t.Context(), in)
	return err
}

// Do calls a procedure, which must succeed, and returns its answer.
func Do[In, Out any](t *testing.T, p Procedure[In, Out], in *In) *Out {
	t.Helper()
	out, err := p(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

package funccmd

import (
	"context"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/client"
)

// certList is an overlord that lists the same certificates for each name.
type certList struct {
	apipbconnect.AdminServiceClient
	certs []*apipb.Cert
}

func (l certList) Certs(context.Context, *apipb.CertsRequest) (*apipb.CertsResponse, error) {
	return &apipb.CertsResponse{Certs: l.certs}, nil
}

func TestOnlyValidMinionsCountAsSigned(t *testing.T) {
	later := time.Now().Add(time.Hour).UnixMilli()
	conn := &client.Conn{Admin: certList{certs: []*apipb.Cert{
		{Name: "web2", Role: "minion", NotAfterMs: later},
		{Name: "web1", Role: "minion", NotAfterMs: later},
		{Name: "revoked", Role: "minion", NotAfterMs: later, RevokedMs: 1},
		{Name: "expired", Role: "minion", NotAfterMs: 1},
		{Name: "alice", Role: "operator", NotAfterMs: later},
	}}}

	got, err := ListSigned(t.Context(), conn, "web*", "*")
	if want := []string{"web1", "web2"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("ListSigned = %q, %v; want %q", got, err, want)
	}
}

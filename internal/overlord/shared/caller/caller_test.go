package caller

import (
	"testing"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func operator(name string) Caller {
	return Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}}
}

func TestAuditLogTellsTheSocketFromTheNetwork(t *testing.T) {
	t.Parallel()
	c := operator(Root)
	if got := From(With(t.Context(), c)).Actor(); got != "operator/root" {
		t.Errorf("over the network: %s", got)
	}
	if c.Local = true; c.Actor() != "local/root" {
		t.Errorf("on the socket: %s", c.Actor())
	}
	if got := From(t.Context()); got != (Caller{}) {
		t.Errorf("a context without a request has the caller %+v", got)
	}
}

func TestLimitedOperatorUsesOnlyTheRoutesOfItsMethod(t *testing.T) {
	t.Parallel()
	const order, admin = "/dominion.v1.FleetService/Call", "/dominion.v1.AdminService/CreateToken"
	const files, streams = "/files/v1/uploads/1", "/streams/v1/1"
	for _, tt := range []struct {
		limit, path string
		want        call.Code
	}{
		{"", admin, call.OK},
		{"test.ping", order, call.OK},
		{"test.ping", admin, call.Denied},
		{"test.ping", files, call.Denied},
		{"test.ping", streams, call.Denied},
		{"copy.put", files, call.OK},
		{"command.script", files, call.OK},
		{"copy.put", streams, call.Denied},
		{"tunnel.connect", streams, call.OK},
		{"tunnel.connect", files, call.Denied},
	} {
		c := operator("ci")
		if tt.limit != "" {
			c.Name = policy.LimitedName(c.Name, tt.limit)
		}
		if err := c.MayUse(tt.path); call.CodeOf(err) != tt.want || c.Limited() != (tt.limit != "") {
			t.Errorf("%s: MayUse(%s) = %v, Limited = %t; want %v", c.Name, tt.path, err, c.Limited(), tt.want)
		}
	}
}

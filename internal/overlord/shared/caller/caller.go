// Package caller carries the identity of the operator behind a request.
package caller

import (
	"context"
	"crypto/x509"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/stream"
	"dominion/internal/work/callargs"
)

// Caller is the authenticated operator behind a request.
type Caller struct {
	pki.Identity      // an operator
	Local        bool // on the socket, as root or as the daemon's own user
	Cert         *x509.Certificate
	Root         *x509.Certificate // the signer of Cert; nil on the socket
	Address      string            // the IP address that the request came from; empty on the socket
	Login        string            // Login is serving.LocalConn.Login.
	// Rights has the policy in force, which may change during a long request. It is nil on the socket.
	Rights interface{ Policy() *policy.Policy }
}

// Actor returns the caller's name in the audit log.
func (c Caller) Actor() string {
	if c.Local {
		return "local/" + c.Name
	}
	return c.Identity.String()
}

// ParseActor is the inverse of Actor. The result only names a caller, and must not be used to admit anything.
func ParseActor(actor string) Caller {
	role, name, _ := strings.Cut(actor, "/")
	if role == "local" {
		return Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}, Local: true}
	}
	return Caller{Identity: pki.Identity{Role: pki.Role(role), Name: name}}
}

type contextKey struct{}

// With returns a context that carries c.
func With(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// From returns the operator whose request ctx belongs to; the zero Caller if there is none.
func From(ctx context.Context) Caller {
	c, _ := ctx.Value(contextKey{}).(Caller)
	return c
}

// Root is the operator name under which root on the overlord's host gives orders.
const Root = "root"

// Limited reports whether the caller's key is limited to one method.
func (c Caller) Limited() bool {
	_, limited := policy.Limit(c.Name)
	return limited
}

// MayUse restricts a limited operator to the routes that orders need. These show only their own jobs.
func (c Caller) MayUse(path string) error {
	method, limited := policy.Limit(c.Name)
	if !limited {
		return nil
	}
	switch strings.TrimPrefix(path, "/dominion.v1.") {
	case "FleetService/Status", "FleetService/Resolve", "FleetService/Modules", "FleetService/Call", "FleetService/RollOut", "FleetService/Steer",
		"FleetService/Watch", "FleetService/Jobs", "FleetService/Cancel", "HistoryService/LateResults", "AdminService/RenewOperator",
		"WatcherService/Heartbeat", "AccessService/ShowPolicy", "RosterService/ReadRoster", "RosterService/RosterStates",
		"RosterService/AskApproval", "RosterService/ListRequests", "RosterService/AnswerRequest",
		"AccessService/CheckPolicy", "HistoryService/Recheck", "PreviewService/PreviewStages",
		"HistoryService/ReadOutput":
		return nil
	}
	if strings.HasPrefix(path, serving.PathFiles) && (method == callargs.MethodPut || method == callargs.MethodScript || method == upgrade.MethodUpgrade) {
		return nil
	}
	if strings.HasPrefix(path, stream.Path) && stream.Opens(method) {
		return nil
	}
	return call.Errorf(call.Denied, "operator %q may only call %s", c.Name, method)
}

// MaySeeSecretsOf reports whether the caller may see what is private or closed in an operator's work. No policy gives
// that right.
func (c Caller) MaySeeSecretsOf(operator string) bool { return c.Local || c.Name == operator }

// Subject returns the caller as the policy sees her.
func (c Caller) Subject() policy.Subject { return policy.SubjectOf(c.Name, c.Cert) }

// ViewOf returns what the operator behind ctx may read now. The overlord's own work reads everything.
func ViewOf(ctx context.Context) *policy.View {
	c := From(ctx)
	if c.Rights == nil {
		return nil
	}
	return c.Rights.Policy().ViewOf(c.Subject())
}

// ErrUnreadable names the right that the operator behind ctx lacks.
func ErrUnreadable(ctx context.Context, r policy.Reading, machines string) error {
	return call.Errorf(call.Denied, "operator %q does not have the right \"read: %s\" on %.300s; see: dominion whoami",
		From(ctx).Name, r, machines)
}

// Header returns the header of the API request that ctx belongs to. Outside a request it returns nil, which is empty.
func Header(ctx context.Context) http.Header {
	request, ok := connect.CallInfoForHandlerContext(ctx)
	if !ok {
		return nil
	}
	return request.RequestHeader()
}

// PeerAddress returns HOST:PORT of the client of the API request that ctx belongs to, or "".
func PeerAddress(ctx context.Context) string {
	request, ok := connect.CallInfoForHandlerContext(ctx)
	if !ok {
		return ""
	}
	return request.Peer().Addr
}

package overlord

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"dominion/api/apierr"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/install"
	"dominion/internal/pki"
	"dominion/internal/policy"
	"dominion/internal/provision/wire"
	"dominion/internal/truncate"
)

// caller is who asks, as the channel proves it.
type caller struct {
	pki.Identity      // an operator
	local        bool // on the socket, as root or as the daemon's own user
	cert         *x509.Certificate
	root         *x509.Certificate // which signed cert; nil on the socket
}

// actor is how the audit log names the caller.
func (c caller) actor() string {
	if c.local {
		return "local/" + c.Name
	}
	return c.Identity.String()
}

type callerKey struct{}

type connKey struct{}

// netConnKey is of the connection that a request came by; the socket's is not kept.
type netConnKey struct{}

// localConn marks requests that came over the socket.
type localConn struct{ uid uint32 }

// connContext notes the connection, and of the socket what its peer is; it is
// http.Server.ConnContext.
func connContext(ctx context.Context, c net.Conn) context.Context {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return context.WithValue(ctx, netConnKey{}, c)
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return ctx
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil || credErr != nil {
		return ctx
	}
	return context.WithValue(ctx, connKey{}, localConn{uid: cred.Uid})
}

// callerOf returns the operator behind a request, or an error for everybody else.
func (o *Overlord) callerOf(r *http.Request) (caller, error) {
	if l, ok := r.Context().Value(connKey{}).(localConn); ok {
		if l.uid != 0 && l.uid != o.uid {
			return caller{}, call.Errorf(call.Denied, "the socket is for root")
		}
		id := pki.Identity{Role: pki.Operator, Name: localOperator}
		return caller{Identity: id, local: true, cert: o.keys.opCert.Load()}, nil
	}
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return caller{}, call.Errorf(call.Denied, "an operator's certificate is needed; dominion login gives one")
	}
	v, err := o.verify(r.TLS.PeerCertificates)
	if err != nil {
		return caller{}, err
	}
	id := v.Identity
	if id.Role != pki.Operator {
		return caller{}, call.Errorf(call.Denied, "%s is not an operator", id)
	}
	return caller{Identity: id, cert: v.Leaf, root: o.keys.rootCert}, nil
}

// guard lets only operators through to h, but for enrolment, which answers
// anybody, installation, which wants a token, and provisioning, which knows its nodes itself.
func (o *Overlord) guard(h http.Handler) http.Handler {
	stranger := withReadDeadline(h, strangerBody)
	node := withReadDeadline(o.prov.handler(), strangerBody)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, "/"+apipbconnect.EnrolServiceName+"/"), r.URL.Path == install.Path, programPath().MatchString(r.URL.Path):
			stranger.ServeHTTP(w, r)
			return
		case r.URL.Path == pathKeys:
			o.giveKeys(w, r)
			return
		case strings.HasPrefix(r.URL.Path, wire.Path):
			node.ServeHTTP(w, r)
			return
		}
		c, err := o.callerOf(r)
		if err != nil {
			o.metrics.denied.Inc()
			if more, ok := o.refusals.Take(); ok { // anybody can be refused, as often as he likes
				o.log.Info("request refused", "from", r.RemoteAddr, "path", truncate.Bytes(r.URL.Path, 200), "error", err, "not_told_before", more)
			}
			refuseRequest(w, r, err)
			return
		}
		if r = r.WithContext(context.WithValue(r.Context(), callerKey{}, c)); c.local {
			h.ServeHTTP(w, r)
		} else if err := o.serveShare(h, w, r, c); err != nil {
			refuseRequest(w, r, err)
		}
	})
}

// refuseRequest answers with an error, in the protocol of the request.
func refuseRequest(w http.ResponseWriter, r *http.Request, err error) {
	if refuse := connect.NewErrorWriter(); refuse.IsSupported(r) {
		out, _ := apierr.ToPeer(err)
		_ = refuse.Write(w, r, out)
		return
	}
	http.Error(w, err.Error(), http.StatusForbidden)
}

// callerFrom returns the operator that guard let through.
func callerFrom(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// admit returns the caller if he has all rights of an administrative action.
func (o *Overlord) admit(ctx context.Context, action policy.Action, subject string) (caller, error) {
	c := callerFrom(ctx)
	for _, right := range action.Rights() {
		if !o.allows(c, right) {
			return c, o.deny(ctx, right, subject)
		}
	}
	return c, nil
}

// allows asks the policy. Root on the overlord's host could edit it, so he has every right.
func (o *Overlord) allows(c caller, right string) bool {
	return c.local || o.currentPolicy().Allow(c.Name, right, "")
}

// deny puts the lack of a right on the audit log, and returns it as an error.
func (o *Overlord) deny(ctx context.Context, right, subject string) error {
	c := callerFrom(ctx)
	o.auditDenied(ctx, c, right, subject, "policy")
	return call.Errorf(call.Denied, "operator %q may not call %s here", c.Name, right)
}

package overlord

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/deploy/install"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/readrights"
	"dominion/internal/overlord/server/overview"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/provision/wire"
	"dominion/internal/sys/limit"
	"dominion/internal/sys/sockets"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

// routeByCaller lets only operators through to h. The exceptions check their callers themselves: probes and
// enrolment, which answer anybody, installation, key sharing between hosts, and provisioning.
func (o *Overlord) routeByCaller(h http.Handler) http.Handler {
	stranger := serving.WithReadDeadline(h, serving.StrangerBody)
	node := serving.WithReadDeadline(o.nodes.Handler(), serving.StrangerBody)
	probe := serving.WithReadDeadline(http.HandlerFunc(o.answerProbe), serving.StrangerBody)
	announcing := o.rosters.WithHeader(o.hosts.WithAnnounced(o.withFlatHeader(h)))
	operator := overview.WithLevel(o.access.OperatorsOnly(readrights.Guard{Access: o.access}.Handler(announcing)))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		enrols := strings.HasPrefix(r.URL.Path, "/"+apipbconnect.EnrolServiceName+"/") ||
			strings.HasPrefix(r.URL.Path, "/"+apipbconnect.SignOnServiceName+"/")
		joins := r.URL.Path == standbyhosts.PathKeys && serving.Bearer(r) != ""
		if mayLeaveWork(r) {
			defer o.Tasks.Wake()
		}
		switch {
		case serving.IsProbe(r):
			probe.ServeHTTP(w, r)
		case enrols && o.Registrar.ConfirmEphemeral(w, r) != nil:
			serving.RefuseRequest(w, r, call.Errorf(call.Unavailable, "the overlord's store is not responding"))
		case (joins || enrols) && o.refuseNewcomerInHold(w, r, joins):
		case enrols, r.URL.Path == install.Path, standbyhosts.ProgramPath().MatchString(r.URL.Path),
			roster.PathShape().MatchString(r.URL.Path):
			stranger.ServeHTTP(w, r)
		case r.URL.Path == standbyhosts.PathKeys:
			o.hosts.ServeKeys(w, r)
		case strings.HasPrefix(r.URL.Path, wire.Path):
			node.ServeHTTP(w, r)
		default:
			operator.ServeHTTP(w, r)
		}
	})
}

// mayLeaveWork reports whether the tasks run after a request. It may have changed something in memory, or its caller may
// have edited a file.
func mayLeaveWork(r *http.Request) bool {
	switch r.URL.Path {
	case "/metrics", apipbconnect.FleetServiceAwaitChangeProcedure, apipbconnect.FleetServiceAwaitSettledProcedure:
		return false
	}
	return !serving.IsProbe(r)
}

// withFlatHeader saves the commands of a flat fleet the question of what they leave to sites.
func (o *Overlord) withFlatHeader(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(o.Fleet.Subs()) == 0 {
			w.Header().Set(apipb.FlatHeader, "1")
		}
		h.ServeHTTP(w, r)
	})
}

// answerProbe answers from memory. A hold after a restore counts as ready, because the machines must connect to return
// their revocations. So does a full disk or a damaged audit log, about which operators must be able to ask.
func (o *Overlord) answerProbe(w http.ResponseWriter, r *http.Request) {
	serving.AnswerProbe(w, r, o.Storage.DB.Away() == 0)
}

// sessions holds the state that all machines' sessions share.
type sessions struct {
	options  session.Options
	routes   session.Routes
	stats    session.Stats
	dialer   *sessiontable.Dialer
	connects limit.PerMinute     // by machine
	requests *semaphore.Weighted // limits concurrent requests from machines
}

func (o *Overlord) prepareSessions(dialer *sessiontable.Dialer) {
	fromMachines, _ := o.collectRoutes()
	o.sessions.routes = session.NewRoutes(session.Up, fromMachines...)
	o.sessions.options = session.Options{
		Hello: o.answerHello, Ready: o.sessionReady, Answer: true, Handler: handler{o}, Credit: session.NewPool(0), Heartbeat: session.NewClock(0, 0),
		Stats: &o.sessions.stats, Log: o.Log,
	}
	o.sessions.requests = semaphore.NewWeighted(256)
	o.sessions.dialer = dialer
}

// newListener shares the port between minions and the API.
func (o *Overlord) newListener(ln net.Listener) *session.Listener {
	cert := func() (*tls.Certificate, error) { return o.Keys.Server.Load(), nil }
	return session.NewListener(ln, session.ListenOptions{
		Fleet: session.TLSOptions{Certificate: cert, Verify: o.access.VerifyMinion},
		// The API checks certificates on each request instead. It can explain a refusal, whereas a TLS
		// alert may never reach the client.
		HTTP:  &session.TLSOptions{Certificate: cert, Verify: serving.LimitPeerCerts},
		Serve: func(_ context.Context, conn *tls.Conn) { o.serveSession(conn) },
		Stats: &o.sessions.stats, Log: o.Log, Balancers: o.Config.Balancers(),
		Expected: func() int {
			known, connected := o.Fleet.Count()
			return known - connected
		},
	})
}

// serveSession runs one minion's session until it ends. It uses Life as its context, because sessions outlive the
// listener by the grace period.
func (o *Overlord) serveSession(conn *tls.Conn) {
	if s := o.admitSession(conn); s != nil {
		_ = s.Serve(o.Life) // The session logs why it has ended.
	}
}

// admitSession returns nil if the connection is refused. Its large frame must not stay on the stack of the session's
// reader: answering a PING would then double that stack for good.
func (o *Overlord) admitSession(conn *tls.Conn) *session.Session {
	if id, err := pki.IdentityOf(conn.ConnectionState().PeerCertificates[0]); err == nil {
		if _, ok := o.sessions.connects.Take(time.Now(), id.Name, access.SessionsPerMinute); !ok {
			o.Log.Warn("rate-limiting a machine that connects too often", "machine", id.Name, "from",
				conn.RemoteAddr().String())
			conn.Close()
			return nil
		}
	}
	s, err := session.New(conn, &o.sessions.options)
	if err != nil {
		o.Log.Warn("connection refused", "from", conn.RemoteAddr().String(), "error", err)
	}
	return s
}

// newServer returns the API server for the port and the socket.
func (o *Overlord) newServer() *http.Server {
	reporting := connect.WithInterceptors(connect.UnaryInterceptorFunc(o.ephemeral.ReportRequests))
	opts := []connect.HandlerOption{
		connect.WithInterceptors(apierr.Interceptor{Internal: o.logInternal}, access.ShareInterceptor{}), connect.WithReadMaxBytes(serving.MaxRequest), connect.WithCompressMinBytes(4096),
		connect.WithInterceptors(readrights.Guard{Access: o.access}, connect.UnaryInterceptorFunc(o.recovery.WitnessRequests)),
		connect.WithInterceptors(connect.UnaryInterceptorFunc(o.jobs.ReviewRequests)),
		reporting, serving.CompressAnswers(),
	}
	mux := http.NewServeMux()
	mux.Handle(o.Registrar.Handler(reporting))
	for _, part := range o.AllParts {
		if part.Mount != nil {
			part.Mount(mux, connect.WithHandlerOptions(opts...))
		}
	}
	mux.HandleFunc("GET "+roster.Path, o.rosters.ServeSuccessor)
	mux.Handle("GET /metrics", o.metricsHandler(true))
	mux.Handle(serving.PathFiles, o.files.Handler())
	mux.Handle(stream.Path, o.streams.Handler())
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true) // on the socket
	d := serving.NewConnLimit(o.access.CountConn)
	mux.Handle("GET "+install.Path, o.hosts.Installer(d))
	mux.Handle("GET "+install.Path+"/", o.hosts.Installer(d))
	o.nodes.SetConnLimit(d)
	handler := serving.WithArrivals(serving.WithStallLimit(o.routeByCaller(mux), serving.StallTimeout))
	return &http.Server{
		Handler: handler, Protocols: p,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return serving.ConnContext(sockets.WithNetwork(ctx, o.Config.Network), c) // Some requests dial.
		},
		ConnState:         func(c net.Conn, s http.ConnState) { d.State(c, s); o.access.Shares.ConnState(c, s) },
		HTTP2:             serving.HTTP2(),
		ReadHeaderTimeout: serving.HeaderTimeout, IdleTimeout: serving.IdleTimeout, MaxHeaderBytes: serving.MaxHeaderBytes, ErrorLog: serving.QuietLog(o.Log),
	}
}

func (o *Overlord) logInternal(procedure string, err error) {
	o.Log.Error("request failed", "procedure", procedure, "error", err)
}

// serveMetrics serves /metrics on loopback without authentication.
func (o *Overlord) serveMetrics(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", o.metricsHandler(false))
	s := &http.Server{Addr: o.Config.MetricsListen, Handler: mux, ReadHeaderTimeout: serving.HeaderTimeout, ErrorLog: serving.QuietLog(o.Log)}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()
	return serving.IgnoreClosed(s.ListenAndServe())
}

package client

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/sys/hostroot"
	"dominion/internal/sys/sockets"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/sshagent"
	"dominion/internal/wire/answer"
	records "dominion/internal/wire/batch"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/hosturl"
	"dominion/module"
)

const (
	// DefaultState is an overlord's default state directory.
	DefaultState = "/var/lib/dominion/overlord"
	// Socket is the name of the overlord's socket in its state directory.
	Socket = "overlord.sock"

	maxMessage = 64 << 20 // bytes of one message from the overlord; a million names fold to less
	maxURL     = 8 << 10  // bytes of a GET request's URL; a longer request uses POST
	dialWait   = 10 * time.Second
	alertWait  = 2 * time.Second // for the TLS alert of a server that refuses us

	pingAfter = 20 * time.Second // idle time before an HTTP/2 ping
	pingWait  = 15 * time.Second // for the ping's reply
)

// Endpoint locates an overlord. State selects one on this host. Overlord or Context selects one through an
// operator's context. With none of them, Dial chooses as the dominion command does: by [EndpointFromEnv], or else the
// socket in DefaultState if this user can see it, or else the current context.
type Endpoint struct {
	State    string // state directory of an overlord on this host
	Overlord string // host:port; also selects the context, unless Context is set
	Context  string // name of an operator's context
	Contexts string // directory of the contexts; empty: ContextsDir()
}

// EndpointFromEnv returns the overlord that the dominion command uses if it gets no flag: the one whose state directory
// is in DOMINION_STATE, or else the one of the context in DOMINION_CONTEXT. If that context does not exist, [Dial]
// fails. With neither variable, the Endpoint is zero.
func EndpointFromEnv() Endpoint {
	state, name := input.ChooseFleet(os.Getenv)
	return Endpoint{State: state, Context: name}
}

// Conn is a connection to an overlord's API. The services return *call.Error. It is safe for concurrent
// use.
//
// The names, ids and addresses in each answer are validated. An invalid row of a list is left out and reported to the
// function of OnNotice. If the result would be wrong without that row, or there is none, the request fails.
//
// If the overlord runs a release before 0.7.0, every request fails with the code Denied, and changes nothing.
type Conn struct {
	Fleet apipbconnect.FleetServiceClient
	Admin apipbconnect.AdminServiceClient
	Audit apipbconnect.AuditServiceClient
	Maps  apipbconnect.MapServiceClient
	Tree  apipbconnect.TreeServiceClient
	// Cluster changes the data from which candidates answer confd queries. ImportCluster, ExportCluster
	// and ClusterKey wrap some of its methods.
	Cluster apipbconnect.ClusterServiceClient
	Nodes   apipbconnect.NodeServiceClient

	NodeControl apipbconnect.NodeControlServiceClient
	Power       apipbconnect.PowerServiceClient
	Events      apipbconnect.EventServiceClient
	Rules       apipbconnect.RuleServiceClient
	History     apipbconnect.HistoryServiceClient
	Recovery    apipbconnect.RecoveryServiceClient
	Backups     apipbconnect.BackupServiceClient
	Alerts      apipbconnect.AlertServiceClient
	Labels      apipbconnect.LabelServiceClient
	Maintenance apipbconnect.MaintenanceServiceClient
	Inventory   apipbconnect.InventoryServiceClient
	Moves       apipbconnect.MoveServiceClient
	Access      apipbconnect.AccessServiceClient
	Rosters     apipbconnect.RosterServiceClient

	ScheduleControl apipbconnect.ScheduleControlServiceClient
	scheduler       apipbconnect.ScheduleServiceClient
	Proofs          apipbconnect.ProofServiceClient

	RosterPreview apipbconnect.RosterPreviewServiceClient
	Cleanup       apipbconnect.CleanupServiceClient
	Removal       apipbconnect.RemovalServiceClient

	Groups   apipbconnect.GroupServiceClient
	Previews apipbconnect.PreviewServiceClient
	Owners   apipbconnect.OwnerServiceClient
	Health   apipbconnect.HealthServiceClient

	where   string
	state   string     // set if connected through the socket in this directory
	context *Context   // set if connected with an operator's context
	trust   *pki.Trust // of the context
	renewal renewal    // of the context's certificate

	transports *transports
	client     *http.Client // for plain HTTP requests
	base       string       // base URL of those requests
	// dialHTTP1 opens another connection, which a stream can take over.
	dialHTTP1 func(context.Context) (io.ReadWriteCloser, error)
	spare     atomic.Pointer[spare] // spare is such a connection for the next stream, or nil.

	timeouts *timeouts // not changed once the connection is used

	warning atomic.Value // a string. Not under mu: a request that holds mu may renew the certificate

	mu         sync.Mutex
	prefetched *prefetched                // may be nil
	learnt     map[string]bool            // modules and methods whose schemas were requested
	schemas    map[string]module.Schema   // by method
	versions   map[string][]module.Schema // of site methods, the most common version first

	known           knownRoster
	believedSchemas atomic.Bool // Some came while no roster was known.
	onNotice        func(string)

	watchers apipbconnect.WatcherServiceClient
}

// Dial finds the overlord and prepares a connection. With an operator's context, it renews the certificate
// once a sixth of its life is over, now and until Close. Unless a renewal is due, Dial sends nothing,
// so only the first request shows whether the overlord answers.
func Dial(ctx context.Context, e Endpoint) (*Conn, error) {
	c, err := open(ctx, e)
	if err != nil {
		return nil, err
	}
	if c.context != nil {
		if err := c.renewIfDue(ctx); err != nil {
			_ = c.Close() // nothing was sent but the renewal
			return nil, err
		}
		c.startRenewalChecks(ctx)
	}
	return c, nil
}

// open chooses between the socket and a context.
func open(ctx context.Context, e Endpoint) (*Conn, error) {
	network, usual := sockets.From(ctx), hostroot.Path(ctx, DefaultState)
	if e.State == "" && e.Overlord == "" && e.Context == "" {
		e.State, e.Context = input.ChooseFleet(os.Getenv)
	}
	if e.State != "" && (e.Overlord != "" || e.Context != "") {
		return nil, call.Errorf(call.Invalid, "specify either a state directory or an overlord's address, not both")
	}
	if e.State != "" {
		return openSocket(e.State, network), nil
	}
	dir, err := e.contexts()
	if err != nil {
		return nil, err
	}
	if e.Overlord == "" && e.Context == "" {
		if _, err := os.Stat(filepath.Join(usual, Socket)); err == nil {
			return openSocket(usual, network), nil
		}
	}
	oc, err := FindContext(dir, e.Context, e.Overlord)
	switch {
	case errors.Is(err, fs.ErrNotExist) && e.Overlord == "" && e.Context == "":
		return openSocket(usual, network), nil // its error names the missing socket
	case err != nil:
		return nil, err
	}
	return openContext(oc)
}

func (e Endpoint) contexts() (string, error) {
	if e.Contexts != "" {
		return e.Contexts, nil
	}
	return ContextsDir()
}

// openSocket uses HTTP/1.1 over the overlord's socket. That is enough, because only responses stream, and
// each stream gets its own connection.
func openSocket(state string, network sockets.Network) *Conn {
	path := filepath.Join(state, Socket)
	tr := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialWait)
			defer cancel()
			conn, err := network.Dial(ctx, new(net.Dialer), "unix", path)
			if err != nil {
				return nil, socketError(path, err)
			}
			return conn, nil
		},
		DisableCompression: true,
	}
	return newConn(tr, "http://overlord", errorMapper{where: path}, func(c *Conn) {
		c.state = state
		c.dialHTTP1 = func(ctx context.Context) (io.ReadWriteCloser, error) { return tr.DialContext(ctx, "", "") }
	})
}

func socketError(path string, err error) error {
	start := "dominion overlord"
	if filepath.Dir(path) == DefaultState { // Setup has made a service for this one.
		start = "sudo systemctl start dominion-overlord"
	}
	_, noRoot := os.Stat(filepath.Join(filepath.Dir(path), "ca", "root.crt"))
	switch {
	case errors.Is(err, fs.ErrNotExist) && noRoot == nil:
		return call.Errorf(call.Unavailable, "no overlord socket found at %s: this host's overlord is stopping, "+
			"starting or stopped; if it is stopped, start it with: %s", path, start)
	case errors.Is(err, fs.ErrNotExist):
		return call.Errorf(call.Unavailable, "no overlord socket found at %s; for a remote overlord, run dominion "+
			"login first; for a local one, start it with: %s, or specify its state directory with --state DIR",
			path, start)
	case errors.Is(err, fs.ErrPermission):
		return call.Errorf(call.Denied, "only root and the overlord's user may use %s; from another account use "+
			"sudo, or run dominion login and specify --overlord ADDR", path)
	}
	return call.Errorf(call.Unavailable, "no overlord answers at %s (%v); start it with: %s", path, err, start)
}

// openContext uses TLS 1.3 with the operator's certificate. It ignores host names: the server must be an
// overlord under the pinned root.
func openContext(oc *Context) (*Conn, error) {
	trust, err := oc.load()
	if err != nil {
		return nil, err
	}
	if key, inAgent := oc.certificate().PrivateKey.(*sshagent.Key); inAgent {
		if err := key.CheckLoaded(); err != nil {
			return nil, call.Errorf(call.Denied, "context %s: %v", oc.Name, err)
		}
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert := oc.certificate()
			return &cert, nil
		},
		InsecureSkipVerify:     true, //nolint:gosec // VerifyConnection does it, stricter: role, root and signer
		VerifyConnection:       trust.VerifyOverlord(""),
		SessionTicketsDisabled: true,
	}
	d := dial.Dialer{Proxy: oc.proxy}
	forAnswers, forUploads := d, d
	forAnswers.Wrap = func(tcp net.Conn) net.Conn { return &records.Ahead{Conn: tcp} }
	forUploads.Wrap = func(tcp net.Conn) net.Conn { return &records.Conn{Conn: tcp} }
	tr := forAnswers.Transport(cfg, "h2", "http/1.1")
	tr.DisableCompression = true
	// The connections of a stopped process stay open, so only a ping detects it.
	tr.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingWait, MaxReadFrameSize: maxFrame}
	addresses := oc.Addresses()
	first, _, several := strings.Cut(addresses, ",")
	active := func() string { return first }
	if several {
		h := newHosts(forAnswers, addresses, cfg)
		tr.DialTLSContext, active = h.dial, func() string { return h.addrs[h.good.Load()] }
	}
	uploads := newUploads(func(ctx context.Context) (net.Conn, error) {
		return forUploads.HTTP(ctx, active(), cfg, "http/1.1")
	})
	alert := func(ctx context.Context) error { return readAlert(ctx, d, active(), cfg) }
	return newConn(tr, hosturl.HTTPS(first), errorMapper{where: addresses, alert: alert}, func(c *Conn) {
		c.context, c.trust, c.transports.fresh = oc, trust, c.renewIfDue
		c.transports.uploads = uploads
		c.transports.distance.timeDials(tr)
		c.shelveRosters(oc)
		if oc.Overlord == oc.home {
			c.transports.onAnnounced = func(announced string) { learnAddresses(oc.dir, oc.home, addresses, active(), announced) }
		}
		c.dialHTTP1 = func(ctx context.Context) (io.ReadWriteCloser, error) { return dialLink(ctx, d, active(), cfg) }
	}), nil
}

// maxFrame is the largest HTTP/2 frame that the overlord may send. It holds a whole event of live output.
const maxFrame = 512 << 10

// readAlert connects and sends nothing, so that the server's TLS alert about our certificate is not lost.
// In HTTP/2 the server speaks first. It returns nil if the server accepts us, or is slow.
func readAlert(ctx context.Context, d dial.Dialer, addr string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, alertWait)
	defer cancel()
	conn, err := d.HTTP(ctx, addr, cfg, "h2")
	if err != nil {
		return err
	}
	defer conn.Close() // nothing was sent
	if err := conn.SetReadDeadline(time.Now().Add(alertWait)); err != nil {
		return err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

func newConn(tr *http.Transport, base string, mapper errorMapper, set func(*Conn)) *Conn {
	c := &Conn{where: mapper.where, transports: &transports{newest: tr}, timeouts: defaultTimeouts()}
	c.OnUnconfirmed(func(sites string) { c.notify("%s", DescribeUnconfirmed(sites)) })
	c.renewal.clock = time.Now
	mapper.timeouts = c.timeouts
	set(c)
	hc := &http.Client{
		Transport:     &levelGuard{conn: c, next: c.transports},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.client, c.base = hc, base
	checker := &answer.Checker{Report: func(line string) { c.notify("%s", line) }}
	opts := []connect.ClientOption{
		connect.WithReadMaxBytes(maxMessage), connect.WithInterceptors(checker, mapper),
		connect.WithHTTPGet(), connect.WithHTTPGetMaxURLSize(maxURL, true),
		connect.WithAcceptCompression("gzip", nil, nil), // It is slower than most links.
	}
	if !c.Local() {
		opts = append(opts, acceptCompressedAnswers())
	}
	c.Fleet = apipbconnect.NewFleetServiceClient(hc, base, opts...)
	c.Admin = apipbconnect.NewAdminServiceClient(hc, base, opts...)
	c.Audit = apipbconnect.NewAuditServiceClient(hc, base, opts...)
	c.Maps = apipbconnect.NewMapServiceClient(hc, base, opts...)
	c.Tree = apipbconnect.NewTreeServiceClient(hc, base, opts...)
	c.Cluster = apipbconnect.NewClusterServiceClient(hc, base, opts...)
	c.Events = apipbconnect.NewEventServiceClient(hc, base, opts...)
	c.Rules = apipbconnect.NewRuleServiceClient(hc, base, opts...)
	c.Proofs = apipbconnect.NewProofServiceClient(hc, base, opts...)
	c.Backups = apipbconnect.NewBackupServiceClient(hc, base, opts...)
	c.watchers = apipbconnect.NewWatcherServiceClient(hc, base, opts...)
	c.Labels = apipbconnect.NewLabelServiceClient(hc, base, opts...)
	c.Groups = apipbconnect.NewGroupServiceClient(hc, base, opts...)
	c.Previews = apipbconnect.NewPreviewServiceClient(hc, base, opts...)
	c.Owners = apipbconnect.NewOwnerServiceClient(hc, base, opts...)
	c.Health = apipbconnect.NewHealthServiceClient(hc, base, opts...)
	c.Maintenance = apipbconnect.NewMaintenanceServiceClient(hc, base, opts...)
	c.Inventory = apipbconnect.NewInventoryServiceClient(hc, base, opts...)
	c.ScheduleControl = apipbconnect.NewScheduleControlServiceClient(hc, base, opts...)
	c.scheduler = apipbconnect.NewScheduleServiceClient(hc, base, opts...)
	c.Access = apipbconnect.NewAccessServiceClient(hc, base, opts...)
	c.Rosters = apipbconnect.NewRosterServiceClient(hc, base, opts...)
	c.Cleanup = apipbconnect.NewCleanupServiceClient(hc, base, opts...)
	c.RosterPreview = apipbconnect.NewRosterPreviewServiceClient(hc, base, opts...)
	c.Removal = apipbconnect.NewRemovalServiceClient(hc, base, opts...)
	c.Moves = apipbconnect.NewMoveServiceClient(hc, base, opts...)
	c.Alerts = apipbconnect.NewAlertServiceClient(hc, base, opts...)
	c.History = apipbconnect.NewHistoryServiceClient(hc, base, opts...)
	c.Recovery = apipbconnect.NewRecoveryServiceClient(hc, base, opts...)
	c.NodeControl = apipbconnect.NewNodeControlServiceClient(hc, base, opts...)
	c.Power = apipbconnect.NewPowerServiceClient(hc, base, opts...)
	c.Nodes = apipbconnect.NewNodeServiceClient(hc, base, opts...)
	return c
}

// Where returns the overlord's socket path or address, for messages.
func (c *Conn) Where() string { return c.where }

// ContextName returns the name of the operator's context, or "" on the overlord's socket.
func (c *Conn) ContextName() string {
	if c.context == nil {
		return ""
	}
	return c.context.Name
}

// HasOtherFleets reports whether the connection uses a context, and the user also has one for another fleet.
func (c *Conn) HasOtherFleets() bool {
	if c.context == nil {
		return false
	}
	dir := filepath.Dir(c.context.dir)
	names, _ := Contexts(dir) // A context that cannot be read is no alternative.
	return slices.ContainsFunc(names, func(name string) bool {
		other, err := readContext(dir, name)
		return err == nil && other.Pin != c.context.Pin
	})
}

// Local reports whether the overlord is on this host and reached by its socket.
func (c *Conn) Local() bool { return c.state != "" }

// Close ends the connection. Streams being read end with an error.
func (c *Conn) Close() error {
	if c.renewal.stop != nil {
		c.renewal.stop()
	}
	c.dropSpare()
	c.transports.CloseIdleConnections()
	return nil
}

// Warning describes a failure that is not urgent, such as that of renewing a certificate that is still
// valid. It is empty if there is none.
func (c *Conn) Warning() string {
	text, _ := c.warning.Load().(string)
	return text
}

// Signer returns the operator's key and certificate (DER) for orders. Use the key through crypto.SignMessage, since
// one in ssh-agent signs no digests.
func (c *Conn) Signer() (crypto.Signer, []byte, error) {
	if c.context != nil {
		cert := c.context.certificate()
		key, ok := cert.PrivateKey.(crypto.Signer)
		if !ok {
			return nil, nil, fmt.Errorf("the key of context %s cannot be used for signing", c.context.Name)
		}
		return key, cert.Certificate[0], nil
	}
	for try := 1; ; try++ {
		key, cert, err := c.localOperator()
		if err != nil {
			return nil, nil, err
		}
		if key.PublicKey.Equal(cert.PublicKey) {
			return key, cert.Raw, nil
		}
		if try == lockTries {
			return nil, nil, fmt.Errorf("the local operator's key in %s does not match its certificate", c.state)
		}
		time.Sleep(lockWait) // a renewal writes the two files one after the other
	}
}

// localOperator reads the key and the certificate of root on the overlord's host.
func (c *Conn) localOperator() (*ecdsa.PrivateKey, *x509.Certificate, error) {
	keyPEM, err := os.ReadFile(filepath.Join(c.state, "operator.key"))
	if err != nil {
		return nil, nil, localOperatorError(err)
	}
	certPEM, err := os.ReadFile(filepath.Join(c.state, "operator.crt"))
	if err != nil {
		return nil, nil, localOperatorError(err)
	}
	key, err := pki.ParseKey(keyPEM)
	if err != nil {
		return nil, nil, fmt.Errorf("read the local operator's key in %s: %w", c.state, err)
	}
	certs, err := pki.ParseCerts(certPEM)
	if err != nil {
		return nil, nil, fmt.Errorf("read the local operator's certificate in %s: %w", c.state, err)
	}
	return key, certs[0], nil
}

func localOperatorError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return call.Errorf(call.Denied,
			"no operator's key on this host (%v); run dominion login, then use --overlord ADDR", err)
	}
	return fmt.Errorf("read the local operator's key: %w", err)
}

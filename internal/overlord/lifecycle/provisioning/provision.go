package provisioning

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision"
	"dominion/internal/provision/nodescript"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// fileBootAddress holds the address of /boot while the overlord runs.
const fileBootAddress = "boot_address"

// Limits of the port for firmware.
const (
	bootWrite      = 15 * time.Minute
	bootHeaders    = 8 << 10
	joinTokenLife  = time.Hour
	noProvisioning = "provisioning is not enabled on this overlord; set provision: {enabled: true} in its configuration"
)

// provisioning holds the state of provisioning while it is enabled.
type provisioning struct {
	cfg      settings.ProvisionConfig
	service  *provision.Service
	port     string // of sessions and the API
	boot     string // host:port of /boot
	bootPort string
	conns    *serving.ConnLimit // of the port for sessions and the API
}

// Open prepares provisioning if it is enabled, and creates its directory if that is missing.
func (ns *Service) Open() error {
	c := ns.Config.Provision
	if !c.Enabled {
		return nil
	}
	// Check again: a path may have become a symbolic link since the configuration was read.
	if err := settings.CheckOutsideState(c.Statedir, ns.Dir.Path()); err != nil {
		return err
	}
	if err := os.MkdirAll(c.Statedir, 0o700); err != nil {
		return fmt.Errorf("create the directory for node scripts: %w", err)
	}
	rules, err := nodescript.ParseRules(c.Rules)
	if err != nil {
		return err
	}
	onFailure, err := nodescript.ParseOnFailure(c.OnFailure)
	if err != nil {
		return err
	}
	scripts, err := nodescript.New(nodescript.Config{
		Statedir: c.Statedir, Rules: rules, OnFailure: onFailure, Shell: c.Shell, OverlordState: ns.Dir.Path(),
		Transfer: nodescript.Transfer{Method: c.VNFS.Method, Master: c.VNFS.Master, Prefix: c.VNFS.Prefix}, Log: ns.Log,
	})
	if err != nil {
		return fmt.Errorf("provision: %w", err)
	}
	approve, err := c.ApprovalRules()
	if err != nil {
		return err
	}
	p := &provisioning{cfg: c}
	var above provision.Above
	if ns.Parent != nil {
		above = ns.above.look
	}
	var legacy *provision.Legacy
	if c.LegacyListen != "" {
		legacy = &provision.Legacy{
			Rules: rules, Prefix: c.VNFS.Prefix, Neighbour: neighbour(arpTable),
			Enrolled: func(name string) bool { _, is := ns.Fleet.State(name); return is },
		}
	}
	p.service, err = provision.New(provision.Config{
		Above: above, Labels: ns.listLabels, KernelArgs: c.KernelArgs,
		HasFileServer: c.VNFS.Master != "", LastConnect: ns.findLastConnect,
		Store: provStore{ns}, Scripts: scripts, Statedir: c.Statedir, States: c.States, Approve: approve, Names: c.Pattern(),
		Peer: ns.nodePeer, Proven: p.proven, Token: ns.nodeToken, IPXE: writeIPXE, At: p.at, Pin: ns.Keys.Pin(),
		Legacy: legacy, Log: ns.Log,
		Sealer: ns.Storage.DB.SealKey(), Roster: ns.findRosterDigest, Overlords: ns.listAddresses,
	})
	if err != nil {
		return err
	}
	ns.prov = p
	return nil
}

// listLabels implements provision.Config.Labels.
func (ns *Service) listLabels(node string) map[string]string {
	labels := maps.Clone(ns.Storage.Labels.Of(node))
	maps.DeleteFunc(labels, func(key, _ string) bool { return !slices.Contains(ns.prov.cfg.Labels, key) })
	return labels
}

// findLastConnect implements provision.Config.LastConnect.
func (ns *Service) findLastConnect(node string) time.Time {
	state, _ := ns.Fleet.State(node)
	return state.Began
}

// at returns the addresses of the API and of /boot on the IP address at which this host was reached.
func (p *provisioning) at(reached netip.Addr) (server, boot string) {
	return net.JoinHostPort(reached.String(), p.port), net.JoinHostPort(reached.String(), p.bootPort)
}

// proven marks a connection as a node's, so that strangers cannot evict it.
func (p *provisioning) proven(r *http.Request) {
	if c, ok := r.Context().Value(serving.NetConnKey{}).(net.Conn); ok {
		p.conns.MarkNode(c)
	}
}

// nodePeer verifies a connection's certificate and returns the name of our minion that it belongs to.
func (ns *Service) nodePeer(r *http.Request) (string, error) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return "", errors.New("without a certificate")
	}
	id, err := pki.IdentityOf(r.TLS.PeerCertificates[0])
	if err != nil {
		return "", err
	}
	if id.Role != pki.Minion {
		return "", fmt.Errorf("the certificate of %s is not a machine certificate", id)
	}
	if err := ns.access.VerifyMinion(*r.TLS); err != nil {
		return "", err
	}
	return id.Name, nil
}

// nodeToken makes the join token of a node's minion.
func (ns *Service) nodeToken(ctx context.Context, node string) (text, id string, err error) {
	if err := ns.checkApproval(ctx, node); err != nil {
		return "", "", err
	}
	text, t, err := ns.Registrar.CreateToken(ctx, "node/"+node, enrol.TokenSpec{Name: node, Role: pki.Minion, Uses: 1, Life: joinTokenLife, Replace: true})
	return text, t.ID, err
}

// checkApproval holds a node that has not enrolled since its approval, if the person who gave that has lost the right.
func (ns *Service) checkApproval(ctx context.Context, name string) error {
	n, err := ns.Storage.DB.Node(ctx, name)
	if err != nil {
		return err
	}
	lost, err := ns.access.JudgeApproval(ctx, n.ApprovedBy, n.Approved)
	if lost == "" {
		return err
	}
	certs, err := ns.Storage.DB.CertsOf(ctx, string(pki.Minion), name)
	hasEnrolled := len(certs) > 0 && certs[0].NotBefore.Add(pki.Backdate+time.Second).After(n.Approved)
	if hasEnrolled || err != nil {
		return err
	}

	why := fmt.Errorf("its approver %s; approve it again with: dominion node approve %s", lost, name)
	return errors.Join(why, ns.Storage.Enrolment().Update(ctx, func(tx enrol.Tx) error { return tx.HoldNode(name) }))
}

// findRosterDigest returns "" in a fleet without a roster.
func (ns *Service) findRosterDigest() string {
	if v := ns.access.Roster.Load(); v != nil {
		return v.Digest
	}
	return ""
}

// ListenBoot opens the port for firmware. The listener is nil if provisioning is off.
func (ns *Service) ListenBoot(main net.Listener) (net.Listener, error) {
	if ns.prov == nil {
		return nil, nil
	}
	_, port, err := net.SplitHostPort(main.Addr().String())
	if err != nil {
		return nil, err
	}
	ln, err := ns.Config.Network.Listen("tcp", ns.prov.cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for booting nodes: %w", err)
	}
	ns.prov.port, ns.prov.boot = port, ln.Addr().String()
	if _, ns.prov.bootPort, err = net.SplitHostPort(ns.prov.boot); err != nil {
		ln.Close()
		return nil, err
	}
	if err := ns.Dir.UpdateFile(fileBootAddress, []byte(ns.prov.boot+"\n")); err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// ServeBoot answers firmware until ctx ends. Running requests then get the grace period.
func (ns *Service) ServeBoot(ctx context.Context, ln net.Listener) error {
	p := ns.prov.service
	s := &http.Server{
		Handler: p.CountBootFiles(p.BootHandler()), ReadHeaderTimeout: serving.HeaderTimeout, ReadTimeout: serving.HeaderTimeout, WriteTimeout: bootWrite, IdleTimeout: serving.IdleTimeout,
		MaxHeaderBytes: bootHeaders, ErrorLog: serving.QuietLog(ns.Log),
	}
	ns.Log.Info("listening for booting nodes", "address", ln.Addr().String(), "statedir",
		ns.prov.cfg.Statedir, "rules", ns.prov.cfg.Rules)
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return serving.IgnoreClosed(s.Serve(serving.NewListenerLimit(ln, ns.Log))) })
	g.Go(func() error {
		<-gctx.Done()
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(ns.Config.Grace))
		defer cancel()
		if err := s.Shutdown(last); err != nil {
			return s.Close()
		}
		return nil
	})
	return g.Wait()
}

// service returns the provisioning service, or an error if provisioning is off.
func (ns *Service) service() (*provision.Service, error) {
	if ns.prov == nil {
		return nil, call.Errorf(call.Unavailable, "%s", noProvisioning)
	}
	return ns.prov.service, nil
}

// Counts returns the numbers of nodes, or nil if provisioning is off.
func (ns *Service) Counts(ctx context.Context) (*apipb.NodeCounts, error) {
	if ns.prov == nil {
		return nil, nil
	}
	c, err := ns.Storage.DB.NodeCounts(ctx)
	return &apipb.NodeCounts{All: uint64(c.All), Held: uint64(c.Held), Claimed: uint64(c.Claimed)}, err
}

// SetConnLimit sets the ConnLimit in which the connections of proven nodes are marked.
func (ns *Service) SetConnLimit(conns *serving.ConnLimit) {
	if ns.prov != nil {
		ns.prov.conns = conns
	}
}

// Handler serves provision/1.
func (ns *Service) Handler() http.Handler {
	if ns.prov == nil {
		return http.NotFoundHandler()
	}
	return ns.prov.service.Handler()
}

// SetApprovalRules applies the approval rules of c to the nodes that register from now on.
func (ns *Service) SetApprovalRules(c settings.ProvisionConfig) error {
	if ns.prov == nil {
		return nil
	}
	rules, err := c.ApprovalRules()
	if err != nil {
		return err
	}
	return ns.prov.service.SetApprove(rules)
}

// Close releases the provisioning service, if there is one.
func (ns *Service) Close() error {
	if ns.prov == nil {
		return nil
	}
	return ns.prov.service.Close()
}

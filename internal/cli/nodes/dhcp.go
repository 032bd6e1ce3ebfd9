package nodes

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/provision/boot"
	"dominion/internal/provision/mac"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

// dhcpFlags are the flags of boot dhcp-config.
type dhcpFlags struct {
	server, domain, tftpRoot                                       string
	networks, ranges, files, interfaces, routers, tftp, dns, hosts []string
	serveDNS                                                       bool
}

func (a *app) bootDHCPCmd() *cobra.Command {
	var f dhcpFlags
	cmd := &cobra.Command{
		Use:   "dhcp-config --network NET --range FIRST-LAST",
		Short: "Print the configuration of a DHCP server",
		Long: `Dhcp-config prints a configuration for dnsmasq, ISC dhcpd or Kea that makes
machines boot from an overlord. Approved nodes get their names and fixed addresses.

A machine that already runs iPXE is sent straight to the overlord's boot script.
Other firmware first loads iPXE, either by TFTP from --tftp-root (undionly.kpxe
for BIOS, ipxe.efi for UEFI x64, ipxe-arm64.efi for UEFI ARM64), or by UEFI HTTP
boot from the overlord's STATEDIR/boot. Firmware of an unknown type is offered
no boot file. Network boot works over IPv4 only.

For several subnets, repeat --network, --range and --router. Each range and
router is assigned to the network that contains its address. So are the values
of --files and --tftp, if you repeat those flags.

With --hosts, the machines come from a file instead of the overlord's list of
nodes. The file has lines of MAC[,MAC] NAME [ADDRESS], or any format that
dominion node import reads.

An address outside all networks is left out, with a warning. dnsmasq's DNS is
off by default, so that it can start beside another resolver. It does not
resolve names such as 1001, 12h or ignore, which it would read as a lease time
or a keyword.

Kea moves a shared address to a node's second card only when the first card's
lease has expired, which takes up to an hour. With Kea, put InfiniBand ports
into a network of their own. In a mixed network, a node loses its fixed address
if its system sends another client id than iPXE did. Kea 2.6 does not understand
the keys of kea3.`,
		Example: `  # dnsmasq, for BIOS and UEFI machines
  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199 \
    --tftp-root /srv/tftp
  # Kea, with a second subnet behind a relay
  dominion boot dhcp-config --server kea --files 10.1.0.1:51237 \
    --network 10.1.0.0/24 --range 10.1.0.100-10.1.0.199 \
    --network 10.2.0.0/24 --range 10.2.0.100-10.2.0.199 --router 10.2.0.1`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, _ []string) error { return a.printDHCP(ctx, cmd, &f) })
	f.on(cmd)
	return cmd
}

func (f *dhcpFlags) on(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&f.server, "server", boot.Dnsmasq, "the DHCP `SERVER`: dnsmasq, isc, kea, or kea3 for Kea 3")
	fl.StringArrayVar(&f.networks, "network", nil, "the network `NET`, such as 192.0.2.0/24; may be repeated")
	fl.StringArrayVar(&f.ranges, "range", nil, "addresses to hand out, `FIRST-LAST`; may be repeated")
	fl.StringArrayVar(&f.files, "files", nil, "`HOST:PORT` of the overlord's boot files (default: provision.listen, if that has an address)")
	fl.StringArrayVar(&f.interfaces, "interface", nil, "`NAME` of a network interface to listen on; may be repeated")
	fl.StringArrayVar(&f.routers, "router", nil, "`ADDR` of a network's router; may be repeated")
	fl.StringSliceVar(&f.dns, "dns", nil, "`ADDR` of a name server; may be repeated")
	fl.BoolVar(&f.serveDNS, "serve-dns", false,
		"let dnsmasq answer DNS too (default: on if dnsmasq already answers DNS on this host, or if --files needs it)")
	fl.StringVar(&f.domain, "domain", "", "the `DOMAIN` of the machines")
	fl.StringVar(&f.tftpRoot, "tftp-root", "", "`DIR` with builds of iPXE, for PXE firmware")
	fl.StringArrayVar(&f.tftp, "tftp", nil, "`ADDR` of the TFTP server (default: the DHCP server; for kea the host of --files)")
	fl.StringArrayVar(&f.hosts, "hosts", nil, "`FILE` with machines, or - for standard input (default: the overlord's nodes)")
	names := []string{boot.Dnsmasq, boot.ISC, boot.Kea, boot.Kea3}
	servers := cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("server", servers); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

func (a *app) printDHCP(ctx context.Context, cmd *cobra.Command, f *dhcpFlags) error {
	d, err := f.read()
	if err != nil {
		return err
	}
	if files := slices.DeleteFunc(f.hosts, func(name string) bool { return name == "" }); len(files) > 0 {
		err = a.hostsOfFiles(files, &d)
	} else {
		err = a.hostsOfOverlord(ctx, &d)
	}
	if err != nil {
		return err
	}
	server, chosen := input.Lower(f.server), cmd.Flags().Changed("serve-dns")
	d.ServeDNS = f.serveDNS || !chosen && server == boot.Dnsmasq && (d.NeedsDNS() || boot.DnsmasqServesDNS())
	if f.serveDNS && server != boot.Dnsmasq {
		return cli.Usagef("--serve-dns works only with dnsmasq; specify the DNS servers with --dns")
	}
	text, warnings, err := d.Config(server)
	if errors.Is(err, boot.ErrText) {
		return cli.Usagef("%v", err)
	}
	if err != nil {
		return err
	}
	for _, w := range warnings {
		a.Note("warning: %s", w)
	}
	if server == boot.Dnsmasq && !d.ServeDNS && !chosen {
		a.Note("this configuration disables dnsmasq's DNS server; use --serve-dns to enable it")
	}
	if a.Output != cli.OutText {
		return a.Document(map[string]string{"for": server, "config": string(text)})
	}
	return a.Write(text)
}

func (f *dhcpFlags) read() (boot.DHCP, error) {
	list := func(values []string) []string { return input.List(strings.Join(values, ",")) }
	d := boot.DHCP{Files: list(f.files), Interfaces: list(f.interfaces), Domain: f.domain, TFTPRoot: f.tftpRoot}
	var bad error
	addrs := func(flag string, words []string) (all []netip.Addr) {
		for _, w := range words {
			x, err := netip.ParseAddr(w)
			if all = append(all, x); err != nil && bad == nil {
				bad = cli.Usagef("--%s %+q is not an IP address such as 192.0.2.1", flag, w)
			}
		}
		return all
	}
	if len(list(f.networks)) == 0 {
		return d, cli.Usagef("a network is required, such as --network 192.0.2.0/24")
	}
	for _, text := range list(f.networks) {
		network, err := boot.ParseNetwork(text)
		if err != nil {
			return d, cli.Usagef("--network %v", err)
		}
		d.Networks = append(d.Networks, network)
	}
	if len(f.ranges) == 0 {
		return d, cli.Usagef("an address range is required, such as --range 192.0.2.100-192.0.2.199")
	}
	for _, text := range f.ranges {
		ends := input.List(strings.ReplaceAll(text, "-", " "))
		if len(ends) == 0 || len(ends)%2 != 0 {
			return d, cli.Usagef("--range %+q: expected FIRST-LAST, such as 192.0.2.100-192.0.2.199", text)
		}
		for pair := range slices.Chunk(addrs("range", ends), 2) {
			d.Ranges = append(d.Ranges, boot.Range{First: pair[0], Last: pair[1]})
		}
	}
	d.Routers, d.TFTP, d.DNS = addrs("router", list(f.routers)), addrs("tftp", list(f.tftp)), addrs("dns", list(f.dns))
	return d, bad
}

// hostsOfOverlord fills d with the overlord's approved nodes and the address of its boot files.
func (a *app) hostsOfOverlord(ctx context.Context, d *boot.DHCP) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
	if err != nil {
		a.Note("to run without an overlord, list the machines in a file and use --hosts FILE")
		return err
	}
	if err := a.addNodeHosts(d, resp.GetNodes()); err != nil {
		return err
	}
	if len(d.Files) > 0 {
		return nil
	}
	listen := resp.GetProvision().GetBootAddress()
	host, _, _ := net.SplitHostPort(listen) // on an error host is empty, which fails below
	if ip, err := netip.ParseAddr(host); err != nil || ip.IsUnspecified() {
		return cli.Usagef("--files HOST:PORT is required: the overlord listens on %q, which is not a specific IP "+
			"address that machines can use", listen)
	}
	d.Files = []string{listen}
	return nil
}

// addNodeHosts adds the cards of the approved nodes to d. It leaves out the addresses in other networks, which
// another DHCP server may have.
func (a *app) addNodeHosts(d *boot.DHCP, nodes []*apipb.Node) error {
	var elsewhere, cardElsewhere []string
	for _, n := range nodes {
		if n.GetApprovedMs() == 0 {
			continue
		}
		own := make(map[string]string)
		for _, pair := range n.GetCardIps() {
			hw, ip, _ := strings.Cut(pair, "=")
			own[hw] = ip
		}
		for _, text := range append([]string{n.GetHwaddr()}, n.GetOtherMacs()...) {
			hw, err := mac.ParseCard(text)
			if err != nil {
				return err
			}
			ip, unserved := own[text], &cardElsewhere
			if ip == "" && !mac.IsInfiniBand(hw) {
				ip, unserved = n.GetIp(), &elsewhere
			}
			addr, _ := netip.ParseAddr(ip) // zero if the card has none
			if addr.IsValid() && !d.Serves(addr) {
				addr = netip.Addr{}
				if last := len(*unserved) - 1; last < 0 || (*unserved)[last] != n.GetName() {
					*unserved = append(*unserved, n.GetName())
				}
			}
			d.Hosts = append(d.Hosts, boot.Host{MAC: hw, Name: n.GetName(), Addr: addr})
		}
	}
	if len(elsewhere) > 0 {
		a.Note("warning: skipping the fixed address of %s, because it is not in any of the networks",
			phrase.FoldedNames(elsewhere))
	}
	if len(cardElsewhere) > 0 {
		a.Note("warning: skipping a second address of %s, because it is not in any of the networks",
			phrase.FoldedNames(cardElsewhere))
	}
	return nil
}

// hostsOfFiles fills d with the machines of --hosts.
func (a *app) hostsOfFiles(files []string, d *boot.DHCP) error {
	if len(d.Files) == 0 {
		return cli.Usagef("--hosts also requires the overlord's address, such as --files 192.0.2.1:51237")
	}
	list, err := a.readNodeFiles(files, "")
	if err != nil {
		return err
	}
	for _, n := range list.Nodes {
		if len(n.Cards) == 0 {
			return cli.Usagef("%s: %s has no MAC address", n.Origin, n.Name)
		}
		for _, c := range n.Cards {
			if c.Addr.IsValid() && !d.Serves(c.Addr) && c.Addr != n.Addr { // such as a storage network
				a.Note("warning: %s: skipping the second address of %s (%s), because it is not in any of the "+
					"networks", n.Origin, cmp.Or(n.Name, c.MAC.String()), c.Addr)
				c.Addr = netip.Addr{}
			}
			if n.Name != "" || c.Addr.IsValid() {
				d.Hosts = append(d.Hosts, boot.Host{MAC: c.MAC, Name: n.Name, Addr: c.Addr})
			}
		}
	}
	return nil
}

package nodes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/input"
	"dominion/internal/provision/boot"
)

func (a *app) bootCmd() *cobra.Command {
	return cli.ParentCommand("boot", "Prepare the network boot of nodes",
		`Nodes boot with iPXE. Your DHCP server points them at the overlord, which sends
a kernel and an initramfs. The initramfs then runs the node scripts.

These commands build the two files and the configuration of the DHCP server.`,
		`  # Let all nodes boot the kernel that is unpacked in /srv/kernel.
  dominion boot build-initramfs --root /srv/kernel

  # Print a configuration for dnsmasq.
  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199`,
		a.bootInitramfsCmd(), a.bootDHCPCmd())
}

// dhcpFlags are the flags of boot dhcp-config.
type dhcpFlags struct {
	server, network, pool, files, iface, router, domain, tftpRoot, tftp, hosts string
	dns                                                                        []string
}

func (a *app) bootDHCPCmd() *cobra.Command {
	var f dhcpFlags
	cmd := &cobra.Command{
		Use:   "dhcp-config --network NET --range FIRST-LAST",
		Short: "Print the configuration of a DHCP server",
		Long: `Dhcp-config prints what dnsmasq, ISC dhcpd or Kea needs so that machines boot
from an overlord: by iPXE if they have it, and with --tftp-root by loading iPXE
first. The overlord's approved nodes get their names. Instead of them --hosts
gives machines that are to have fixed names and perhaps addresses, one on a line:
MAC-ADDRESS NAME [ADDRESS]; the overlord is not asked then.`,
		Example: `  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199 --files 192.0.2.1:51237
  dominion boot dhcp-config --for kea --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199 --files dc1:51237 --hosts machines`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		d, err := f.read(ctx, a)
		if err != nil {
			return err
		}
		text, err := d.Config(f.server)
		if errors.Is(err, boot.ErrText) {
			return cli.Usagef("%v", err)
		}
		if err != nil {
			return err
		}
		if a.Output != cli.OutText {
			return a.Document(map[string]string{"for": f.server, "config": string(text)})
		}
		return a.Write(text)
	})
	fl := cmd.Flags()
	fl.StringVar(&f.server, "for", boot.Dnsmasq, "the `SERVER`: dnsmasq, isc, kea")
	fl.StringVar(&f.network, "network", "", "the `NET`work, such as 192.0.2.0/24")
	fl.StringVar(&f.pool, "range", "", "the addresses to give, `FIRST-LAST`")
	fl.StringVar(&f.files, "files", "", "`HOST:PORT` of the overlord's boot files (default: what provision.listen names, if that is an address)")
	fl.StringVar(&f.iface, "interface", "", "`NAME` of the network interface to listen on")
	fl.StringVar(&f.router, "router", "", "`ADDR` of the router")
	fl.StringSliceVar(&f.dns, "dns", nil, "`ADDR` of a name server; may be repeated")
	fl.StringVar(&f.domain, "domain", "", "the `DOMAIN` of the machines")
	fl.StringVar(&f.tftpRoot, "tftp-root", "", "`DIR` with undionly.kpxe and ipxe.efi, for machines without iPXE")
	fl.StringVar(&f.tftp, "tftp", "", "`ADDR` of the TFTP server, for isc (default: its own host) and kea")
	fl.StringVar(&f.hosts, "hosts", "", "`FILE` with machines, or - for standard input (default: the overlord's nodes)")
	if err := cmd.RegisterFlagCompletionFunc("for", cobra.FixedCompletions([]string{boot.Dnsmasq, boot.ISC, boot.Kea}, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	return cmd
}

func (f *dhcpFlags) read(ctx context.Context, a *app) (boot.DHCP, error) {
	d := boot.DHCP{Files: f.files, Interface: f.iface, Domain: f.domain, TFTPRoot: f.tftpRoot}
	var bad error
	addr := func(flag, text string) netip.Addr {
		x, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil && bad == nil {
			bad = cli.Usagef("--%s %q is not an IP address such as 192.0.2.1", flag, text)
		}
		return x
	}
	network, err := boot.ParseNetwork(f.network)
	if err != nil {
		return d, cli.Usagef("--network %v", err)
	}
	ends := input.List(strings.ReplaceAll(f.pool, "-", " "))
	if len(ends) != 2 {
		return d, cli.Usagef("--range %+q: write the first and the last address, such as 192.0.2.100-192.0.2.199", f.pool)
	}
	d.Network, d.First, d.Last = network, addr("range", ends[0]), addr("range", ends[1])
	if f.router != "" {
		d.Router = addr("router", f.router)
	}
	if f.tftp != "" {
		d.TFTP = addr("tftp", f.tftp)
	}
	for _, s := range input.List(strings.Join(f.dns, ",")) {
		d.DNS = append(d.DNS, addr("dns", s))
	}
	if bad != nil {
		return d, bad
	}
	if f.hosts == "" {
		return d, f.nodes(ctx, a, &d)
	}
	if d.Hosts, err = f.machines(a); errors.Is(err, boot.ErrText) {
		return d, cli.Usagef("--hosts: %v", err)
	}
	return d, err
}

// nodes fills d with the overlord's approved nodes and the address of its boot files.
func (f *dhcpFlags) nodes(ctx context.Context, a *app, d *boot.DHCP) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	resp, err := conn.Nodes.Nodes(ctx, connect.NewRequest(&apipb.NodesRequest{}))
	if err != nil {
		a.Note("without an overlord --hosts FILE names the machines")
		return err
	}
	for _, n := range resp.Msg.GetNodes() {
		if n.GetApprovedMs() != 0 {
			d.Hosts = append(d.Hosts, boot.Host{HWAddr: n.GetHwaddr(), Name: n.GetName()})
		}
	}
	if d.Files == "" {
		d.Files = resp.Msg.GetProvision().GetBootAddress()
		host, _, _ := net.SplitHostPort(d.Files) // on an error host is empty, which fails below
		if ip, err := netip.ParseAddr(host); err != nil || ip.IsUnspecified() {
			return cli.Usagef("give --files: the overlord serves at %q, and machines need an address", d.Files)
		}
	}
	return nil
}

func (f *dhcpFlags) machines(a *app) ([]boot.Host, error) {
	text, err := cli.ReadText(a.Stdin, f.hosts, boot.MaxHosts)
	if err != nil {
		return nil, fmt.Errorf("read the machines: %w", err)
	}
	return boot.ParseHosts(text)
}

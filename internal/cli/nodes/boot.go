package nodes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/input"
	"dominion/internal/provision/boot"
)

func (a *app) bootCmd() *cobra.Command {
	return cli.ParentCommand("boot", "Make what machines boot with",
		`Machines boot by iPXE: the DHCP server of the site names the overlord's script,
which loads a kernel and an initramfs, whose provisiond asks for the node's
script. These commands make the initramfs, without an overlord, and the
configuration of the DHCP server.`,
		`  dominion boot build-initramfs initramfs --root /srv/kernel --copy-kernel kernel
  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199 --files 192.0.2.1:51237`,
		a.bootInitramfsCmd(), a.bootDHCPCmd())
}

// initramfsFlags choose the contents of an initramfs.
type initramfsFlags struct {
	root, version, busybox, provisiond, pin, kernel string
	modules                                         []string
}

func (a *app) bootInitramfsCmd() *cobra.Command {
	var f initramfsFlags
	var statedir StatedirFlag
	cmd := &cobra.Command{
		Use:   "build-initramfs [FILE]",
		Short: "Build the initial file system that provisions a machine",
		Long: `Build-initramfs writes FILE: busybox, provisiond, and the modules of network
cards that a stock Debian kernel has. --root is where that kernel is, "/" or a
folder into which its package was unpacked:

  apt-get download linux-image-… && dpkg-deb -x linux-image-*.deb DIR

Without FILE it is what all nodes boot, STATEDIR/boot/initramfs, and the kernel is
copied beside it, to STATEDIR/boot/kernel. The two belong together.

With --pin the root's pin is in the initramfs, and the kernel's command line
cannot say another.`,
		Example: `  dominion boot build-initramfs --root DIR
  dominion boot build-initramfs initramfs --root DIR --copy-kernel kernel --pin "$(dominion pin)"
  dominion boot build-initramfs --root DIR --module bnxt_en --module nvme`,
		Args: cli.Args(0, 1, "the file to write, at most"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if len(words) == 1 {
			return a.buildInitramfs(ctx, words[0], &f)
		}
		return a.buildForAll(ctx, &statedir, &f)
	})
	statedir.on(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.root, "root", "/", "`DIR` with lib/modules/VERSION and boot/vmlinuz-VERSION")
	fl.StringVar(&f.version, "kernel-version", "", "`VERSION` of the kernel, when there are several below --root")
	fl.StringVar(&f.busybox, "busybox", "/bin/busybox", "static busybox `FILE` (Debian: busybox-static)")
	fl.StringVar(&f.provisiond, "provisiond", "", "provisiond's `FILE` (default: beside this program; else this program, which is larger)")
	fl.StringArrayVar(&f.modules, "module", nil, "one `NAME` more of a module; may be repeated")
	fl.StringVar(&f.pin, "pin", "", "`PIN` of the fleet's root, sha256:…")
	fl.StringVar(&f.kernel, "copy-kernel", "", "copy the kernel to `FILE`")
	return cmd
}

// buildForAll writes the initramfs and the kernel that all nodes share.
func (a *app) buildForAll(ctx context.Context, statedir *StatedirFlag, f *initramfsFlags) error {
	dir, err := statedir.Find(ctx, a.App)
	if err != nil {
		return err
	}
	s, err := OpenCapsules(a.App, dir) // checks that the directory exists
	if err != nil {
		return err
	}
	defer s.Close()
	dir = filepath.Join(dir, "boot")
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) { //nolint:gosec // nodes may read all of it
		return fmt.Errorf("make the folder of what nodes boot: %w", err)
	}
	f.kernel = cmp.Or(f.kernel, filepath.Join(dir, "kernel"))
	return a.buildInitramfs(ctx, filepath.Join(dir, "initramfs"), f)
}

func (a *app) buildInitramfs(ctx context.Context, out string, f *initramfsFlags) error {
	version, err := f.kernelVersion()
	if err != nil {
		return err
	}
	i := boot.Initramfs{Version: version, Extra: f.modules, Pin: f.pin, Modules: os.DirFS(filepath.Join(f.root, "lib/modules", version))}
	if i.Busybox, err = os.ReadFile(f.busybox); err != nil {
		return fmt.Errorf("read busybox: %w; Debian has it in busybox-static", err)
	}
	if i.Provisiond, err = f.program(); err != nil {
		return err
	}
	var b bytes.Buffer
	built, err := i.Write(ctx, &b)
	if err != nil {
		return err
	}
	if err := cli.ReplaceFile(out, b.Bytes()); err != nil {
		return err
	}
	if f.kernel != "" {
		kernel, err := os.ReadFile(filepath.Join(f.root, "boot", "vmlinuz-"+version))
		if err == nil {
			err = cli.ReplaceFile(f.kernel, kernel)
		}
		if err != nil {
			return fmt.Errorf("copy the kernel: %w", err)
		}
	}
	if a.Output != cli.OutText {
		return a.Document(struct {
			File    string   `json:"file"`
			Kernel  string   `json:"kernel_version"`
			Bytes   int      `json:"bytes"`
			Modules []string `json:"modules"`
		}{out, version, b.Len(), built.Modules})
	}
	return a.Text("%s: kernel %s, %d modules, %.1f MB\n", out, version, len(built.Modules), float64(b.Len())/1e6)
}

// kernelVersion returns the version that the flag names, or else the only one below the root.
func (f *initramfsFlags) kernelVersion() (string, error) {
	dir := filepath.Join(f.root, "lib/modules")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("find the kernel: %w", err)
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() && (f.version == "" || e.Name() == f.version) {
			names = append(names, e.Name())
		}
	}
	switch {
	case len(names) == 0:
		return "", cli.Usagef("there is no kernel %q in %s", f.version, dir)
	case len(names) > 1:
		return "", cli.Usagef("there are several kernels in %s; name one: --kernel-version %s", dir, strings.Join(names, "|"))
	}
	return names[0], nil
}

func (f *initramfsFlags) program() ([]byte, error) {
	names := []string{f.provisiond}
	if f.provisiond == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find provisiond: %w", err)
		}
		names = []string{filepath.Join(filepath.Dir(self), "provisiond"), self}
	}
	for i, name := range names {
		b, err := os.ReadFile(name)
		if err == nil {
			return b, nil
		}
		if i == len(names)-1 || !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read provisiond: %w", err)
		}
	}
	return nil, errors.New("find provisiond: it is nowhere")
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

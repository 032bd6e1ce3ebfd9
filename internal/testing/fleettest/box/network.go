package box

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// Network joins freshly installed machines. It has no way to the host, or beyond.
type Network struct {
	Shared   []string // folders of the host that later machines have too, at the same paths
	Disabled []string // services that later machines do not start by themselves

	t     testing.TB
	image string
	boxes []*Box // the first one has the bridge
}

// NewNetwork prepares machines with a release of Debian, such as bookworm. They have systemd, curl,
// sudo and the given packages.
func NewNetwork(t testing.TB, suite string, packages ...string) *Network {
	t.Helper()
	if _, err := exec.LookPath("debootstrap"); err != nil || os.Getuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root and debootstrap", t.Name())
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(program.Source(t), "tools/fresh-root.sh"), append([]string{suite}, packages...)...)
	cmd.Stderr = t.Output()
	image, err := cmd.Output()
	if err != nil {
		t.Fatalf("make a root with %s: %v", suite, err)
	}
	return &Network{t: t, image: strings.TrimSpace(string(image))}
}

// EachDebian runs a subtest on a fresh Debian 12 and, at night, on Debian 13.
func EachDebian(t *testing.T, test func(*testing.T, *Box)) {
	t.Helper()
	for _, suite := range night.Or([]string{"bookworm"}, []string{"bookworm", "trixie"}) {
		t.Run(suite, func(t *testing.T) { test(t, NewNetwork(t, suite).Add(suite)) })
	}
}

// Add boots a machine. The first one is 192.0.2.1, the second 192.0.2.2, and so on.
func (n *Network) Add(hostname string) *Box {
	n.t.Helper()
	b := prepare(n.t, freshRoot)
	b.ownNet = "--net"
	dir := filepath.Dir(b.Run)
	err := os.Symlink(n.image, dir+"/image")
	for file, lines := range map[string][]string{"hostname": {hostname}, "shared": n.Shared, "disabled": n.Disabled} {
		err = errors.Join(err, os.WriteFile(dir+"/"+file, []byte(strings.Join(append(slices.Clone(lines), ""), "\n")), 0o644))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.boxes = append(n.boxes, b)
	n.Boot(b)
	return b
}

// Boot starts a machine, and plugs it in. Each one but the first can be started again after its end.
func (n *Network) Boot(b *Box) {
	n.t.Helper()
	b.Boot()
	if first := n.boxes[0]; b == first {
		b.ip("link add eth0 address 02:00:00:00:00:01 type bridge")
	} else {
		first.ip("link add to%d master eth0 up type veth peer name eth0 netns %[1]d", b.cmd.Process.Pid)
	}
	b.ip("address add 192.0.2.%d/24 dev eth0", slices.Index(n.boxes, b)+1)
	b.ip("link set eth0 up")
}

// MoveAddress gives the address of a machine that has ended to another one, beside its own.
func (n *Network) MoveAddress(from, to *Box) {
	n.t.Helper()
	to.ip("address add 192.0.2.%d/24 dev eth0", slices.Index(n.boxes, from)+1)
	for _, b := range n.boxes {
		if b != from {
			b.ip("neighbour flush dev eth0")
		}
	}
}

// Plug adds a tap device to the network, and returns a command of the host that finds it, such as QEMU.
func (n *Network) Plug(ctx context.Context, tap string, argv ...string) *exec.Cmd {
	n.t.Helper()
	first := n.boxes[0]
	first.ip("tuntap add %s mode tap", tap)
	first.ip("link set %s master eth0 up", tap)
	return exec.CommandContext(ctx, "nsenter", append([]string{"-t", strconv.Itoa(first.cmd.Process.Pid), "--net"}, argv...)...)
}

// DropPackets gives a machine of a Network a firewall that silently drops all that arrives.
func (b *Box) DropPackets() {
	b.t.Helper()
	b.runInNetwork("nft", "table inet test { chain input { type filter hook input priority 0; policy drop; }; }")
}

// DropNewConnections drops the first packet of each TCP connection that the machine begins.
func (b *Box) DropNewConnections() {
	b.t.Helper()
	b.runInNetwork("nft", "table inet test { chain output { type filter hook output priority 0; tcp flags == syn drop; }; }")
}

func (b *Box) ip(format string, args ...any) {
	b.t.Helper()
	b.runInNetwork(strings.Fields("ip " + fmt.Sprintf(format, args...))...)
}

// runInNetwork runs a program of the host in the machine's network.
func (b *Box) runInNetwork(argv ...string) {
	b.t.Helper()
	if b.ownNet == "" {
		b.t.Fatal("the machine has no network of its own")
	}

	words := append([]string{"-t", strconv.Itoa(b.cmd.Process.Pid), "--net"}, argv...)
	if out, err := exec.Command("nsenter", words...).CombinedOutput(); err != nil {
		b.t.Fatalf("nsenter %q: %v\n%s", words, err, out)
	}
}

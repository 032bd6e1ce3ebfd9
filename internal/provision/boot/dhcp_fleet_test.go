//go:build fleet

package boot

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"dominion/internal/fleettest/wait"
)

// A real dnsmasq offers each machine its name, its address and the usual lease, whatever the name looks like.
func TestFleetDnsmasqNames(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	d := site()
	d.Interface, d.TFTPRoot, d.Hosts = "server", "", nil
	for i, name := range []string{
		"web1", "1001", "0", "007", "45s", "45m", "12h", "2d", "1w", "infinite", "ignore", "192.0.2.50", "10.0.0.1",
		"s", "5x", "1h30m", "id", "set", "tag", "net", "known", "static", "aa-bb-cc-dd-ee-ff", "1-2",
	} {
		h := Host{HWAddr: fmt.Sprintf("52:54:00:00:00:%02x", i), Name: name}
		if i%2 == 0 {
			h.Addr = netip.AddrFrom4([4]byte{192, 0, 2, byte(10 + i)})
		}
		d.Hosts = append(d.Hosts, h)
	}
	startDnsmasq(t, d)
	conn := dhcpClient(t)
	for _, h := range d.Hosts {
		addr, options := discover(t, conn, h)
		inRange := !addr.Less(d.First) && !d.Last.Less(addr)
		if string(options[12]) != h.Name || binary.BigEndian.Uint32(options[51]) != 3600 || h.Addr.IsValid() && addr != h.Addr || !h.Addr.IsValid() && !inRange {
			t.Errorf("%s is offered the name %q, the address %s and the lease %x", h.Name, options[12], addr, options[51])
		}
	}
}

// inOwnNetwork runs the test again in a new network namespace, and reports whether this process is that run.
func inOwnNetwork(t *testing.T) bool {
	const inside = "DOMINION_TEST_OWN_NETWORK"
	if os.Getenv(inside) != "" {
		return true
	}
	for _, program := range []string{"dnsmasq", "ip"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIPPED: %s is missing; tools/setup.sh installs it", program)
		}
	}
	if err := exec.Command("unshare", "--net", "true").Run(); err != nil {
		t.Skipf("SKIPPED: a network namespace needs root: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inside+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// startDnsmasq serves d on the interface "server". The client uses the same interface and hears its broadcasts.
func startDnsmasq(t *testing.T, d DHCP) {
	const link = "ip link add server type veth peer name other; ip addr add 192.0.2.1/24 dev server; ip link set other up; ip link set server up"
	if out, err := exec.Command("sh", "-ec", link).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := d.Config(Dnsmasq)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "conf")
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "dnsmasq", "--no-daemon", "--port=0", "--no-ping", "--leasefile-ro", "--quiet-dhcp", "-C", file)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
}

func dhcpClient(t *testing.T) net.PacketConn {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { syscall.BindToDevice(int(fd), "server") })
	}}
	conn, err := lc.ListenPacket(t.Context(), "udp4", ":68")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// discover sends DHCPDISCOVER (RFC 2131) for h until an offer comes, and returns its address and options.
func discover(t *testing.T, conn net.PacketConn, h Host) (netip.Addr, map[byte][]byte) {
	hw, _ := net.ParseMAC(h.HWAddr)
	request := make([]byte, 300)
	copy(request, []byte{1, 1, 6, 0, 0, 0, 1, hw[5], 0, 0, 0x80}) // from Ethernet, its id, answer by broadcast
	copy(request[28:], hw)
	copy(request[236:], []byte{99, 130, 83, 99, 53, 1, 1, 55, 1, 12, 255}) // discover, and ask for the host name
	for end := time.Now().Add(wait.Patience); time.Now().Before(end); {
		conn.WriteTo(request, &net.UDPAddr{IP: net.IPv4bcast, Port: 67}) // fails until the link is up
		conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		for offer := make([]byte, 1500); ; {
			n, _, err := conn.ReadFrom(offer)
			if err != nil {
				break
			}
			if n < 240 || !bytes.Equal(offer[28:34], hw) {
				continue
			}
			options := make(map[byte][]byte)
			for rest := offer[240:n]; rest[0] != 255; rest = rest[2+rest[1]:] {
				options[rest[0]] = rest[2 : 2+rest[1]]
			}
			return netip.AddrFrom4([4]byte(offer[16:20])), options
		}
	}
	t.Fatalf("%s gets no offer", h.Name)
	return netip.Addr{}, nil
}

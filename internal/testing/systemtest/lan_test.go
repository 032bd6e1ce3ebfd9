//go:build system

package systemtest_test

import (
	"fmt"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// hubAddress is where the processes of a test are that run on no host of their own.
const hubAddress = "192.0.2.10"

// lan is a network of namespaces, in which the manual's addresses and ports can be used as they are.
type lan struct {
	t   *testing.T
	hub int // hub is the id of the test's thread.
}

// enterLAN moves the calling goroutine, and so each process that it starts, into a new network with its own /etc/hosts.
func enterLAN(t *testing.T, hostsFile string) lan {
	t.Helper()
	needPrograms(t, "ip", "/usr/sbin/nft")
	runtime.LockOSThread() // The thread and its namespaces disappear with the goroutine.
	noError(t, unix.Unshare(unix.CLONE_NEWNET|unix.CLONE_NEWNS))
	noError(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	noError(t, unix.Mount(hostsFile, "/etc/hosts", "", unix.MS_BIND, ""))

	n := lan{t: t, hub: unix.Gettid()}
	noError(t, n.runScript(`ip link set lo up; ip link add hub address 02:00:00:00:00:10 up type bridge
		ip address add %s/24 dev hub`, hubAddress))
	return n
}

func (n lan) runScript(format string, args ...any) error {
	script := fmt.Sprintf(format, args...)
	if out, err := exec.CommandContext(n.t.Context(), "sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// addHost gives the daemons of a site the address 192.0.2.number.
func (n lan) addHost(s *site, number int) {
	n.t.Helper()
	s.address, s.onThread = fmt.Sprintf("192.0.2.%d:51235", number), reserveThread()
	noError(n.t, s.onThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		return n.runScript(`ip link set lo up; ip link add eth0 up type veth peer name port%[1]d netns %[2]d
			ip address add 192.0.2.%[1]d/24 dev eth0`, number, n.hub)
	}))
	n.plugHost(number)
}

func (n lan) plugHost(number int) {
	noError(n.t, n.runScript("ip link set port%d up master hub", number))
}

func (n lan) unplugHost(number int) {
	noError(n.t, n.runScript("ip link set port%d down", number))
}

// dropPorts makes the hub lose each TCP packet from or to one of the ports, until repair is called.
func (n lan) dropPorts(ports string) (repair func()) {
	noError(n.t, n.runScript(`for hook in input output; do
			/usr/sbin/nft "table ip broken { chain $hook { type filter hook $hook priority 0
				tcp sport { %[1]s } drop; tcp dport { %[1]s } drop; }; }"
		done`, ports))
	return func() { noError(n.t, n.runScript("/usr/sbin/nft delete table ip broken")) }
}

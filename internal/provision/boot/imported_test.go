//go:build system

package boot_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

func TestBootAfterAnImport(t *testing.T) {
	night.Only(t)
	for name, run := range map[string]func(*lab){
		"installed": bootInstalledServers, "diskless": bootDisklessNode, "Perceus": bootByPerceusProtocol,
	} {
		t.Run(name, func(t *testing.T) {
			if inside(t) {
				run(newLab(t))
			}
		})
	}
}

// writeHost returns a dhcpd.conf with one host, whose MAC address is macOf(n).
func (l *lab) writeHost(name string, n int) string {
	l.t.Helper()
	return l.write(l.dir+"/dhcpd.conf", fmt.Sprintf("host %s { hardware ethernet %s; }\n", name, macOf(n)), 0o600)
}

// writeAgentConfig returns the settings of an agent whose token replaces its key twice. The token is in tokenDir.
func (l *lab) writeAgentConfig(name, tokenDir string) string {
	l.t.Helper()
	l.run("sh", "-c", `"$@" >"$0"`, l.dir+"/"+name+".token", l.binary, "--state", l.state,
		"token", "create", "--name", name, "--replace", "--uses", "2")
	text := fmt.Sprintf("name: %s\noverlords: [%s]\npin: %s\ntoken_file: %s/%[1]s.token\nmodules_dir: %[4]s/none\n",
		name, master, strings.TrimSpace(l.dominion("pin")), tokenDir)
	return l.write(l.dir+"/"+name+".yaml", text, 0o600)
}

// enrolHere runs the agent of a server whose disk has no kernel.
func (l *lab) enrolHere(name string) {
	l.t.Helper()
	l.start(name, exec.CommandContext(l.t.Context(), l.binary, "minion", "--config", l.writeAgentConfig(name, l.dir),
		"--state", l.dir+"/"+name))
	l.awaitPing(name)
}

func (l *lab) awaitPing(name string) {
	l.t.Helper()
	wait.Within(l.t, bootTime, name+" answers", func() bool {
		time.Sleep(200 * time.Millisecond) // The machine needs the processor.
		_, err := l.try(l.binary, "--state", l.state, "ping", name)
		return err == nil
	})
}

// The installer overwrites the disk of each server that is provisioned.
func bootInstalledServers(l *lab) {
	const oldSystem, newSystem = "the old system boots", "the new system boots"
	l.provisioning(kernelRoot(l.t), "--module", "ata_piix,sd_mod")
	l.run("mv", l.disk(newSystem+"\n"), l.files+"/disk")
	l.write(l.files+"/nodescripts/init/all/70-install", installScript, 0o755)
	l.overlord()
	l.dnsmasq()

	l.says(2, "node import "+l.writeHost("plain", 1), "--boot local")
	l.says(0, "node import --boot local "+l.writeHost("plain", 1))
	l.says(0, "node import --boot provision "+l.writeHost("plain", 1), "unchanged")
	l.enrolHere("enrolled")
	table := l.write(l.dir+"/nodes.csv", "name,mac,boot\nenrolled,"+macOf(2)+",provision\n", 0o600)
	l.says(2, "node import "+table, "--boot local")
	l.says(0, "node import --boot local "+table)
	l.says(0, "node add "+macOf(3)+" late")
	l.enrolHere("late")
	l.enrolHere("typed")
	l.says(0, "node import --boot provision "+l.writeHost("typed", 4))

	for i, want := range []string{oldSystem, oldSystem, oldSystem, newSystem} {
		m := l.machine(fmt.Sprint("tap", i+1), macOf(i+1), l.disk(oldSystem+"\n"))
		l.prints(m, "system boots")
		m.off()
		if !m.printed(want) {
			l.t.Errorf("server %d does not print %q", i+1, want)
		}
	}
	l.says(0, "ping enrolled,late")
}

// bootTwice wants a new system to enrol at each of two boots.
func (l *lab) bootTwice(name string, switchOn func(tap string) vm) {
	l.t.Helper()
	for i := range 2 {
		m := switchOn(fmt.Sprint("tap", i+1))
		wait.Within(l.t, bootTime, name+" enrols", func() bool {
			time.Sleep(200 * time.Millisecond)
			return strings.Count(l.dominion("audit", "list", "--action", "enrolled", "-o", "jsonl"), "\n") > i
		})
		l.awaitPing(name)
		m.off()
	}
}

func bootDisklessNode(l *lab) {
	l.provisioning(kernelRoot(l.t))
	l.capsule("deb")
	l.overlord()
	l.dnsmasq()
	l.says(0, "node import --boot provision --vnfs deb "+l.writeHost("n1", 1))
	l.bootTwice("n1", func(tap string) vm { return l.machine(tap, macOf(1), "") })
}

// oldInit does what the initramfs of Perceus does: it asks for a script in plain text, and runs it.
const oldInit = `#!/bin/busybox sh
export PATH=/bin:/sbin:/usr/bin:/usr/sbin
/bin/busybox mkdir -p /proc /sys /dev /sbin /usr/bin /usr/sbin
/bin/busybox mount -t proc proc /proc
/bin/busybox --install -s
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
say() { echo "$*"; }
. /etc/network.sh
modprobe -q af_packet
patience=180
find_cards %[1]s && get_address ""
{ echo init nodeid=%[1]s; sleep 5; } | nc %[2]s 987 | sh
`

func bootByPerceusProtocol(l *lab) {
	l.write(l.files+"/nodescripts/init/all/10-agent", "#!/bin/sh\necho /dominion minion --config /p1.yaml\n", 0o755)
	l.dominion("boot", "build-initramfs", "--statedir", l.files, "--root", kernelRoot(l.t))
	l.moreSettings = "legacy_listen: " + master + ":987"
	l.overlord()
	l.dnsmasq()
	l.says(0, "node import --boot provision "+l.writeHost("p1", 1))

	l.writeAgentConfig("p1", "/")
	l.write(l.dir+"/init", fmt.Sprintf(oldInit, macOf(1), master), 0o755)
	l.run("env", "-C", l.dir, "sh", "-ec", `cp "$0" dominion; gzip -dc files/boot/initramfs >initramfs
		ls init dominion p1.yaml p1.token | busybox cpio -o -H newc >>initramfs`, l.binary)
	l.bootTwice("p1", func(tap string) vm {
		return l.machine(tap, macOf(1), "", "-kernel", l.files+"/boot/kernel", "-initrd", l.dir+"/initramfs",
			"-append", "console=ttyS0")
	})
}

//go:build system

package boot_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

// bootTime is how long a machine may take from its power button to its answer,
// in software emulation on a machine that does other things.
const bootTime = 10 * time.Minute

// failsOnce is a node script that ends the first boot of its node with a failure.
const failsOnce = `#!/bin/sh
if [ ! -e "${STATEDIR}failed-$NODENAME" ]; then
	touch "${STATEDIR}failed-$NODENAME"
	echo 'fail "on purpose"'
fi
`

const readyScript = `#!/bin/sh
echo 'cd /tmp && getfile greeting && cat greeting'
`

// provisioning prepares the overlord's files as docs/provision/first-boot.md does, with the kernel below root.
func (l *lab) provisioning(root string, flags ...string) {
	l.t.Helper()
	l.write(filepath.Join(l.files, "greeting"), "hello\n", 0o644)
	l.t.Log(l.run(l.binary, append([]string{"boot", "build-initramfs", "--statedir", l.files, "--root", root}, flags...)...))
	l.installScripts()
}

func (l *lab) installScripts() {
	l.t.Helper()
	l.run(l.binary, "nodescript", "install", "--statedir", l.files)
	if err := os.CopyFS(filepath.Join(l.files, "nodescripts/init"), os.DirFS("../../../examples/nodescripts/init")); err != nil {
		l.t.Fatal(err)
	}
}

// A bare machine boots by iPXE from a real overlord, fetches a capsule and becomes that system. Its minion
// enrols and answers.
func TestBoot(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newLab(t)
	l.provisioning(kernelRoot(t))
	l.capsule("deb")
	l.write(filepath.Join(l.files, "nodescripts/ready/all/10-file"), readyScript, 0o755)
	l.overlord()
	l.dominion("node", "add", "52:54:00:00:00:01", "n0001", "--vnfs", "deb")
	l.dnsmasq()

	began := time.Now()
	m := l.machine("tap1", "52:54:00:00:00:01", "")
	l.answers("n0001", began)
	if !m.printed(" console=ttyS0 panic=5 memmap=4K$0x100000000") {
		t.Error("the kernel's command line lacks provision.kernel_args")
	}
	if got := l.on("n0001", "cat", "/proc/net/if_inet6"); !strings.Contains(got, "fe80") {
		t.Errorf("the card has lost its link-local address of IPv6:\n%s", got)
	}
	if got := l.dominion("call", "n0001", "reboot.status"); !strings.Contains(got, "wanted: false") {
		t.Errorf("a node wants a restart for the kernel in its image:\n%s", got)
	}
	l.ready("n0001")
	l.audited("n0001")
}

// An unknown machine waits, and continues by itself when it is approved. Its script fails once, so it
// restarts.
func TestBootAfterApproval(t *testing.T) {
	night.Only(t)
	if !inside(t) {
		return
	}
	l := newLab(t)
	l.provisioning(kernelRoot(t))
	l.capsule("deb")
	l.write(filepath.Join(l.files, "nodescripts/init/group/clumsy/10-fails"), failsOnce, 0o755)
	l.overlord()
	l.dnsmasq()

	began, held := time.Now(), ""
	l.machine("tap2", "52:54:00:00:00:02", "")
	wait.Within(l.t, bootTime, "the unknown machine is held", func() bool {
		for _, n := range l.nodes() {
			if strings.EqualFold(n.HWAddr, "52:54:00:00:00:02") && n.Approved == nil {
				held = n.Name
			}
		}
		return held != ""
	})
	l.dominion("node", "set", held, "vnfs=deb", "group=clumsy")
	l.dominion("node", "approve", held)
	l.answers(held, began)
	l.audited(held)
}

// installScript writes a boot sector to the first disk, and reports the installation.
const installScript = `#!/bin/sh
cat <<'EOF'
cd /tmp && getfile disk && retry 30 test -b /dev/sda && dd if=disk of=/dev/sda bs=512 count=1 || fail "cannot write the disk"
installed
EOF
`

// A machine that tries the network first is installed once, and then comes up from its disk twice.
func TestBootInstallsOnce(t *testing.T) {
	night.Only(t)
	if !inside(t) {
		return
	}
	const mac, greeting = "52:54:00:00:00:03", "the local disk boots"
	l := newLab(t)
	l.provisioning(kernelRoot(t), "--module", "ata_piix,sd_mod")
	l.run("mv", l.disk(greeting+"\n"), filepath.Join(l.files, "disk"))
	l.write(filepath.Join(l.files, "nodescripts/init/all/70-install"), installScript, 0o755)
	l.overlord()
	l.dominion("node", "add", mac, "n0003")
	l.dnsmasq()

	disk := l.write(filepath.Join(l.dir, "empty"), strings.Repeat("\x00", 1<<20), 0o600)
	for _, tap := range []string{"tap1", "tap2"} {
		m := l.machine(tap, mac, disk)
		l.prints(m, greeting)
		m.off()
	}
	log := l.dominion("audit", "list", "--limit", "1000", "-o", "jsonl")
	for _, action := range []string{"node.script", "node.installed"} {
		if n := strings.Count(log, `"action":"`+action+`"`); n != 1 {
			t.Errorf("the audit log has %s %d times; want once:\n%s", action, n, log)
		}
	}
}

// node is what the overlord says of one.
type node struct {
	Name     string     `json:"name"`
	HWAddr   string     `json:"hwaddr"`
	Approved *time.Time `json:"approved"`
	Running  string     `json:"running_vnfs"`
}

func (l *lab) nodes() []node {
	l.t.Helper()
	var nodes []node
	for line := range strings.Lines(l.dominion("node", "show", "-o", "jsonl")) {
		var n node
		if err := json.Unmarshal([]byte(line), &n); err != nil {
			l.t.Fatalf("%v: %s", err, line)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// ready has a machine ask for its script in state ready, with the certificate of
// its minion.
func (l *lab) ready(name string) {
	l.t.Helper()
	out := l.dominion("run", "-o", "jsonl", name, "--", "dominion", "provisiond", "-v", master, "ready")
	if !strings.Contains(out, `"exit":0`) || !strings.Contains(out, `"stdout":"hello\n"`) {
		l.t.Errorf("in state ready %s gives %s", name, out)
	}
}

// answers waits until a machine's minion answers a call, and says how long that took.
func (l *lab) answers(name string, began time.Time) {
	l.t.Helper()
	wait.Within(l.t, bootTime, name+" answers a call", func() bool {
		_, err := l.try(l.binary, "--state", l.state, "call", name, "test.ping")
		return err == nil
	})
	took := time.Since(began)
	if got := strings.TrimSpace(l.dominion("run", "-o", "jsonl", name, "--", "hostname")); !strings.Contains(got, `"stdout":"`+name+`\n"`) {
		l.t.Errorf("hostname on %s gives %s", name, got)
	}
	l.t.Logf("figure: %s answers a call %.1f s after its power button", name, took.Seconds())
}

// step is a record of the audit log.
type step struct {
	Time    time.Time `json:"time"`
	Action  string    `json:"action"`
	Subject string    `json:"subject"`
	Detail  string    `json:"detail"`
}

// audited looks for each step of a boot in the audit log, and prints when it was.
func (l *lab) audited(nodes ...string) {
	l.t.Helper()
	var steps []step
	for line := range strings.Lines(l.dominion("audit", "list", "--limit", "1000", "-o", "jsonl")) {
		var r step
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			l.t.Fatalf("%v: %s", err, line)
		}
		steps = append(steps, r)
	}
	slices.SortStableFunc(steps, func(a, b step) int { return a.Time.Compare(b.Time) })
	for _, node := range nodes {
		var booted time.Time
		var seen []string
		for _, r := range steps {
			if r.Subject != node && !strings.HasSuffix(r.Subject, "/"+node) {
				continue
			}
			if r.Action == "node.boot" {
				booted = r.Time
			}
			seen = append(seen, r.Action)
			if !booted.IsZero() {
				l.t.Logf("%s %+5.1f s %-12s %.100s", node, r.Time.Sub(booted).Seconds(), r.Action, r.Detail)
			}
		}
		for _, want := range []string{"node.boot", "node.script", "node.join", "node.file", "node.result"} {
			if !slices.Contains(seen, want) {
				l.t.Errorf("the audit log has no %s of %s; it has %v", want, node, seen)
			}
		}
	}
}

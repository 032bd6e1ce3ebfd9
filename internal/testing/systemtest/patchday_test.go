//go:build system

package systemtest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/packaging"
)

// publishScript puts packages into a machine's own mirror: publish SUITE VERSION POSTINST NAME….
const publishScript = `#!/bin/sh -e
suite=$1 version=$2 script=$3; shift 3
mkdir -p /srv/mirror/$suite /tmp/deb/DEBIAN; cd /srv/mirror/$suite
echo "deb [trusted=yes] file:$PWD ./" >/etc/apt/sources.list.d/$suite.list; : >/etc/apt/sources.list
for name; do
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: x <x@example.org>\nDescription: a test\n' $name $version >/tmp/deb/DEBIAN/control
	printf '#!/bin/sh -e\n%s\n' "$script" >/tmp/deb/DEBIAN/postinst; chmod 755 /tmp/deb/DEBIAN/postinst
	deb=${name}_$version.deb; dpkg-deb -Znone -b /tmp/deb $deb >/dev/null
	{ cat /tmp/deb/DEBIAN/control; printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $deb $(wc -c <$deb) "$(sha256sum $deb)"; } >>Packages
done
printf 'Label: %s\nDate: %s\nSHA256:\n %.64s %s Packages\n' $suite "$(date -Ru)" "$(sha256sum Packages)" $(wc -c <Packages) >Release
`

// slowScript waits for the test, and writes after that: a closed pipe would end it.
const slowScript = `touch /srv/begun; while [ ! -e /srv/go ]; do sleep 0.1; done; echo done; echo done >&2`

// inBox runs a shell script on a machine.
func inBox(b *box.Box, script string, args ...string) string {
	return b.Do(append([]string{"env", "-C/", "sh", "-ec", script}, args...)...)
}

// debianFleet is an overlord and machines, each a fresh Debian with the shipped unit.
type debianFleet struct {
	t        *testing.T
	network  *box.Network
	server   *box.Box
	unit     string           // It starts the agent.
	machines []*box.Box       // m1, m2, …
	upgrades map[*box.Box]int // of the slow packages, which begin at version 1
}

func newDebianFleet(t *testing.T, suite string, n int) *debianFleet {
	return startDebianFleet(t, box.NewNetwork(t, suite), n)
}

func startDebianFleet(t *testing.T, network *box.Network, n int) *debianFleet {
	f := &debianFleet{t: t, network: network, upgrades: map[*box.Box]int{}}
	f.server = f.network.Add("server")
	f.server.Copy(program.Today(t), "dominion")
	f.startOverlord()
	var status struct{ Pin string }
	wait.Until(t, "the overlord answers", func() bool {
		out, _ := f.server.Command(t.Context(), "env", "-C/", "HOME=/root", "/srv/dominion", "status", "-o", "json").Output()
		return json.Unmarshal(out, &status) == nil && status.Pin != ""
	})
	unit, err := packaging.Files.ReadFile("systemd/dominion-minion.service")
	if err != nil {
		t.Fatal(err)
	}
	unit = regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteral(unit, []byte("ExecStart=/srv/dominion minion --overlord 192.0.2.1 --pin "+status.Pin))
	f.unit = string(unit)
	for i := range n {
		b := f.network.Add(fmt.Sprint("m", i+1))
		b.Copy(program.Today(t), "dominion")
		inBox(b, `printf %s "$0" >/etc/systemd/system/dominion-minion.service; printf %s "$1" >/srv/publish; chmod +x /srv/publish
systemctl enable --now dominion-minion; rm -f /var/lib/apt/lists/*_*
/srv/publish main 1 : slow-a slow-b kernel; dpkg -i /srv/mirror/main/slow*.deb`, f.unit, publishScript)
		f.machines = append(f.machines, b)
	}
	f.awaitAll()
	return f
}

func (f *debianFleet) startOverlord() {
	inBox(f.server, "systemd-run --collect --unit overlord /srv/dominion overlord --name server --autosign 'm*'")
}

func (f *debianFleet) awaitAll() {
	wait.Until(f.t, "all machines answer", func() bool {
		return f.server.Command(f.t.Context(), "env", "-C/", "HOME=/root", "/srv/dominion", "ping", fmt.Sprintf("m[1-%d]", len(f.machines))).Run() == nil
	})
}

// start begins a call on the server. The function waits for its end, and returns the output.
func (f *debianFleet) start(args ...string) func() string {
	return f.startCommand(append([]string{"call"}, args...)...)
}

func (f *debianFleet) startCommand(args ...string) func() string {
	var out bytes.Buffer
	cmd := f.server.Command(f.t.Context(),
		append([]string{"env", "-C/", "HOME=/root", "sh", "-c", `echo $$ >/srv/pid; exec /srv/dominion "$@"`, "sh"},
			args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	return func() string {
		_ = cmd.Wait()
		f.t.Logf("dominion %s\n%s", strings.Join(args, " "), &out)
		return fmt.Sprintf("%sexit status %d", &out, cmd.ProcessState.ExitCode())
	}
}

func (f *debianFleet) says(out string, texts ...string) {
	f.t.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			f.t.Errorf("no %q in:\n%s", text, out)
		}
	}
}

// upgradeSlowly returns when the first n machines are in the first of two slow scripts.
func (f *debianFleet) upgradeSlowly(n int, more ...string) func() string {
	for _, b := range f.machines[:n] {
		f.upgrades[b]++
		inBox(b, `rm -f /srv/go /srv/begun; /srv/publish main $0 "$1" slow-a slow-b`, fmt.Sprint(1+f.upgrades[b]), slowScript)
	}
	answer := f.start(append([]string{fmt.Sprintf("m[1-%d]", n), "package.upgrade", "refresh=true"}, more...)...)
	for _, b := range f.machines[:n] {
		wait.Until(f.t, "the script has begun", func() bool { _, err := os.Stat(b.Files + "/begun"); return err == nil })
	}
	return answer
}

func (f *debianFleet) release(b *box.Box) {
	if err := os.WriteFile(b.Files+"/go", nil, 0o644); err != nil {
		f.t.Fatal(err)
	}
}

// whole waits until dpkg has nothing left to do on a machine.
func (f *debianFleet) whole(b *box.Box) {
	f.t.Helper()
	want := strings.Repeat(fmt.Sprintf("ii %d\n", 1+f.upgrades[b]), 2)
	wait.Until(f.t, "the package database is whole", func() bool {
		return inBox(b, `dpkg --audit || :; ls /var/lib/dpkg/updates; dpkg-query -Wf '${db:Status-Abbrev}${Version}\n' 'slow-*'`) == want
	})
}

func (f *debianFleet) bootAgain(b *box.Box) {
	f.t.Helper()
	f.awaitDown(b)
	f.network.Boot(b)
}

func (f *debianFleet) awaitDown(b *box.Box) {
	f.t.Helper()
	select {
	case <-b.Ended():
	case <-time.After(wait.Patience):
		const state = "systemctl list-jobs; ps axf; journalctl -n 40 -o cat -u dominion-minion"
		f.t.Fatalf("the machine does not go down:\n%s\n%s",
			f.startCommand("job", "list")(), inBox(b, "set +e; "+state))
	}
}

func TestFleetPatchDay(t *testing.T) {
	t.Parallel()
	for _, suite := range []string{"bookworm", "trixie"}[:night.Or(1, 2)] {
		t.Run(suite, func(t *testing.T) {
			f := newDebianFleet(t, suite, night.Or(2, 5))
			f.cancelledUpgrade()
			if night.On() {
				f.otherEnds()
			}
			f.patchDay(night.Or(2, 4))
		})
	}
}

func (f *debianFleet) cancelledUpgrade() {
	n := len(f.machines)
	answer := f.upgradeSlowly(n)
	inBox(f.server, "kill -INT $(cat /srv/pid)")
	f.says(answer(), fmt.Sprintf("(%d)", n), "cancelled", "apt is still running", "slow-a", "slow-b", "exit status 130")
	f.says(f.start("m1", "package.installed", "slow-a")(), "busy: apt-get", "installed: false")
	inBox(f.machines[0], "kill -KILL $(systemctl show -P MainPID dominion-minion); systemctl restart dominion-minion")
	f.machines[1].Do("systemctl", "restart", "dominion-minion")
	for _, b := range f.machines {
		f.release(b)
	}
	for _, b := range f.machines {
		f.whole(b)
	}
	f.awaitAll()
}

// otherEnds ends an upgrade of m1 in each other way.
func (f *debianFleet) otherEnds() {
	b := f.machines[0]
	f.says(f.upgradeSlowly(1, "--timeout", "15s")(), "not done within 15s", "apt is still running", "exit status 3")
	f.says(f.start("m1", "reboot.now", "force=true", "--yes-count=1")(), "exit status 0") // apt has an inhibitor
	wait.Until(f.t, "the shutdown waits", func() bool {
		out, _ := b.Command(f.t.Context(), "systemctl", "list-units", "--state=deactivating", "dominion-apt-get-*").Output()
		return strings.Contains(string(out), "Wait for apt-get")
	})
	f.release(b)
	f.bootAgain(b)
	f.whole(b)
	f.awaitAll()

	answer := f.upgradeSlowly(1)
	inBox(b, "kill -KILL $(systemctl show -P MainPID dominion-minion)")
	f.says(answer(), "unknown")
	f.release(b)
	f.whole(b)

	answer = f.upgradeSlowly(1)
	b.Kill() // a power cut
	f.bootAgain(b)
	answer()
	f.release(b)
	f.awaitAll()
	f.says(f.start("m1", "package.upgrade")(), "half-configured", "exit status 0")
	f.whole(b)
}

// patchDay restarts those of n machines that got a security fix for their kernel: each second one.
func (f *debianFleet) patchDay(n int) {
	all := fmt.Sprintf("m[1-%d]", n)
	for i, b := range f.machines[:n] {
		inBox(b, `/srv/publish main 99 : slow-a; /srv/publish Debian-Security 2 'echo kernel >/run/reboot-required.pkgs; touch /run/reboot-required' kernel
[ $0 = 0 ] || dpkg -i /srv/mirror/main/kernel_1.deb`, fmt.Sprint(i%2))
	}
	f.inventoryFollowsRefresh()
	f.says(f.start(all, "package.upgrade", "security=true", "refresh=true")(), "kernel", "changed: false", "exit status 0")
	answer := f.start(all, "reboot.now", "if_wanted=true", "wait=true", "--yes-count", fmt.Sprint(n))
	for i := 1; i < n; i += 2 {
		f.bootAgain(f.machines[i])
	}
	f.says(answer(), "changed: false", "back: true", "exit status 0")
	for _, b := range f.machines {
		f.whole(b) // it is up, and slow-a has stayed as it was
	}
	f.says(f.start(all, "reboot.now", "if_wanted=true", "--yes-count", fmt.Sprint(n))(), fmt.Sprintf("(%d): changed: false", n))
}

// inventoryFollowsRefresh needs version 99 of slow-a on the mirror of m1. A regular scan would come minutes later.
func (f *debianFleet) inventoryFollowsRefresh() {
	f.says(f.start("m1", "package.pending", "refresh=true")(), "slow-a", "exit status 0")
	wait.Until(f.t, "the inventory has the update", func() bool {
		return strings.Contains(f.startCommand("inventory", "m1", "updates", "slow-a", "-o", "csv")(), "slow-a,99")
	})
	f.says(f.startCommand("inventory", "m1", "updates", "slow-b")(), "no updates, according to package lists from 20",
		"exit status 0")
}

func TestFleetScheduleFromTheHelpInstallsANewSecurityUpdate(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 1)
	inBox(f.machines[0], "apt-get update; /srv/publish Debian-Security 2 : slow-a")

	example := regexp.MustCompile(`dominion schedule set up (.*\\\n)*.*`).
		FindString(f.startCommand("schedule", "set", "--help")())
	inBox(f.server, "export HOME=/root PATH=/srv:$PATH; "+example+"; dominion schedule run up")
	f.says(inBox(f.machines[0], "dpkg-query -W slow-a"), "slow-a\t2")

	f.unfinishedIsUnknown()
}

// unfinishedIsUnknown upgrades slow-b on m1 to a version whose script fails.
func (f *debianFleet) unfinishedIsUnknown() {
	inBox(f.machines[0], "/srv/publish main 2 false slow-b")
	f.says(f.start("m1", "package.upgrade", "slow-b")(), "slow-b is half-configured")
	f.says(f.start("m1", "agent.inventory")(), "exit status 0")

	for _, condition := range []string{`pkg("slow-b") < version("2")`, `source("slow-b") >= version("2")`} {
		answer := f.startCommand("machines", "--where", condition)
		f.says(answer(), "slow-b is only partly installed on m1", "exit status 3")
	}
	f.says(f.startCommand("inventory", "m1", "packages", "slow-b", "-o", "json")(), "2(unfinished)")
	f.says(f.startCommand("changes", "m1")(), "slow-b 1 -> 2(unfinished)")
}

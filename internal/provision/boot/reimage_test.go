//go:build system

package boot_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

const (
	rollThree = "call c* reboot.now wait=true --canary 1 --batch 1 --yes-count 3"
	rebootOne = "call c001 reboot.now wait=true --yes-count 1"
)

// rollForwardAndBack takes three nodes from v1 to v2, tries a broken v3, and goes back. On a node, check must print
// wantOfV2 only under the kernel of v2.
func (l *lab) rollForwardAndBack(check, wantOfV2 string) {
	l.t.Helper()
	wantV2 := func(names ...string) (starts string) {
		for _, name := range names {
			got := l.on(name, "sh", "-c", "cat /etc/image /proc/cmdline; "+check)
			if !strings.HasPrefix(got, "v2\n") || !strings.Contains(got, " capsule=v2\n"+wantOfV2) {
				l.t.Fatalf("%s does not run v2 with %q:\n%s", name, wantOfV2, got)
			}
			starts += got // Each boot has another nonce.
		}
		return starts
	}

	l.says(0, "node set c* vnfs=v2")
	l.says(0, "node show c001", "c001: vnfs=v2\nc001: running_vnfs=v1\n")
	l.says(0, rollThree, "c[001-003] (3)", "back: true", "vnfs: v2")
	l.t.Log(wantV2("c001"))
	before := wantV2("c002", "c003")

	l.write(l.files+"/nodescripts/init/vnfs/v3/80-no-init", "#!/bin/sh\necho rm /newroot/sbin/init\n", 0o755)
	l.dominion("vnfs", "import", filepath.Join(l.dir, "v2"), "v3")
	l.says(0, "node set c* vnfs=v3")
	l.says(3, rollThree, "c001", "the node's boot failed: the script put no system into /newroot", "c[002-003]")
	l.goBack("v2")
	l.awaitRunning("v2", "v2", "v2")
	wantV2("c001")
	if wantV2("c002", "c003") != before {
		l.t.Error("a node has restarted after the canary failed")
	}
	l.says(0, "audit verify --fleet")
}

func TestBootRollsImagesOverVirtualMachines(t *testing.T) {
	night.Only(t)
	second := debianRoot(t, "debian13")
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	for name, root := range map[string]string{"v1": kernelRoot(t), "v2": second} {
		image := l.makeImage(name, strings.TrimSpace(l.run("realpath", root)), l.binary)
		l.says(0, "vnfs import "+image+" --kernel-args capsule="+name, "the capsule's own kernel")
	}
	l.dnsmasq()
	l.bootNodes(3, func(n int) { l.machine(fmt.Sprint("tap", n), macOf(n), "") })

	const load = "insmod /lib/modules/$(uname -r)/kernel/drivers/net/dummy.ko; uname -r; grep -o ^dummy /proc/modules"
	l.rollForwardAndBack(load, l.run("ls", filepath.Join(l.dir, "v2/lib/modules"))+"dummy\n")
}

func TestBootOutlivesTwoKernelsAWrongClockAndAPanic(t *testing.T) {
	night.Only(t)
	newer := debianRoot(t, "debian13")
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	l.killOverlord()
	l.panicArg = ""
	l.overlord()

	image := l.makeImage("v1", strings.TrimSpace(l.run("realpath", newer)), l.binary)
	newest := l.run("ls", image+"/lib/modules")
	older := l.makeImage("older", strings.TrimSpace(l.run("realpath", kernelRoot(t))), l.binary)
	l.run("cp", "-a", older+"/boot", older+"/usr", image)
	l.says(0, "vnfs import "+image, "the capsule's own kernel, "+newest)
	l.write(older+"/sbin/init", "#!/bin/busybox sh\nexit 1\n", 0o755)
	l.run("rm", older+"/usr/bin/dominion")
	l.says(0, "vnfs import "+older+" panics")

	l.dnsmasq()
	var m vm
	l.bootNodes(1, func(n int) {
		slow := time.Now().UTC().Add(-5 * time.Hour).Format("2006-01-02T15:04:05")
		m = l.machine("tap1", macOf(n), "", "-rtc", "base="+slow)
	})
	l.prints(m, "s wrong; setting it")
	l.says(0, "run c001 -- uname -r", newest) // An agent with a wrong clock would refuse the order.

	l.says(0, "node set c001 vnfs=panics")
	l.says(3, rebootOne, "the node's boot failed", "restarted before its agent enrolled")
	l.prints(m, "Kernel panic")
	l.prints(m, "Rebooting in 30 seconds")
	l.awaitStopped("c001")
	l.goBack("v1")
	l.awaitRunning("v1")
	l.says(0, "run c001 -- uname -r", newest)
}

func TestBootRefusesARestartThatCannotWork(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	l.importImages("v1", "v2")
	l.bootNodes(1, l.switchOn)
	list := l.write(l.dir+"/steps.yaml", "[{call: reboot.now, with: {wait: true}}]", 0o600)
	wantRefusal := func(reason string) {
		t.Helper()
		for _, line := range []string{rebootOne, rebootOne + " --dry-run", "steps " + list + " c001 --yes-count 1"} {
			l.says(3, line, "not restarted", reason)
		}
	}

	l.says(0, "node set c001 vnfs=typo")
	wantRefusal(`capsule "typo" does not exist`)
	l.says(0, "node set c001 vnfs=v2 boot=hold")
	wantRefusal("has boot=hold")
	l.says(0, "node set c001 boot=provision")
	l.says(0, rebootOne+" --dry-run")
	l.run("rm", l.files+"/vnfs/v2/kernel")
	wantRefusal("kernel for the node's capsule")
	l.says(0, "call c001 reboot.now wait=true force=true --dry-run")
	l.wantStarts(1, 1)
}

func TestBootThatCrashesStopsAndIsRescued(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	l.importImages("v1")
	l.bootNodes(1, l.switchOn)
	l.write(l.dir+"/v1/sbin/init", "#!/bin/busybox sh\nexit 1\n", 0o755)
	l.says(0, "vnfs import "+l.dir+"/v1 crashes")

	l.says(0, "node set c001 vnfs=crashes")
	l.says(3, rebootOne, "restarted before its agent enrolled")
	l.awaitStopped("c001")
	l.wantStarts(1, 4)

	// The boot of the rescue fulfils an order that has waited for the node.
	job := l.startJob(rebootOne + " --wait-for 10m")
	l.goBack("v1")
	l.says(0, "job watch "+job, "back: true", "vnfs: v1")
	l.wantStarts(1, 5)
	l.says(0, "audit verify --fleet")
}

func TestBootRollsImagesOverNamespaces(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	l.importImages("v1", "v2")
	l.bootNodes(3, l.switchOn)
	l.rollForwardAndBack("cat /proc/sys/kernel/osrelease", "6.1.0-v2\n")
	l.wantStarts(3, 2)

	l.says(0, "node set c001 vnfs=v1")
	listStale := strings.Replace(l.readGuideLine("node list -o"), ">stale", ">"+l.dir+"/stale", 1)
	l.run("sh", "-c", `"$0" --state "$1" `+listStale, l.binary, l.state)
	restart := strings.NewReplacer("'n*'", "c*", "-for 2m", "-for 1s").Replace(l.readGuideLine("reboot.now"))
	l.says(0, restart+" --yes-count 1 --hosts-from "+l.dir+"/stale", "c001", "vnfs: v1")
	l.says(0, "run c001 -- cat /proc/sys/kernel/osrelease", "6.1.0-v1")

	// This system starts no agent.
	l.write(filepath.Join(l.dir, "v2/sbin/init"), "#!/bin/busybox sh\n/bin/busybox sleep 1d\n", 0o755)
	l.dominion("vnfs", "import", filepath.Join(l.dir, "v2"), "silent")
	l.says(0, "node set c* vnfs=silent")
	l.says(3, rollThree+" --timeout 10s", "not back in time", "c[002-003]")
	l.awaitRunning("", "v2", "v2")

	l.write(filepath.Join(l.files, "vnfs/silent/kernel_args"), "a || b", 0o644)
	l.says(3, "call c002 reboot.now wait=true --yes-count 1", "not restarted", `kernel argument "||"`)
	l.says(3, "call c002 reboot.now wait=true force=true --yes-count 1", "the node's boot failed", `kernel argument "||"`)

	l.says(0, "boot build-initramfs --root "+l.dir+"/v1", "are not changed", "vnfs/v2/initramfs")
	l.says(0, "vnfs import --shared-kernel "+l.dir+"/v2 unfit")
	l.says(0, "node set c003 vnfs=unfit")
	l.says(3, "call c003 reboot.now wait=true --yes-count 1",
		"6.1.0-v1 runs, but the capsule has the modules of 6.1.0-v2")
}

func TestBootRolloutOutlastsTheOverlord(t *testing.T) {
	if !inside(t) {
		return
	}
	l, count := newNodeLab(t), night.Or(4, 100)
	l.importImages("v1", "v2")
	l.bootNodes(count, l.switchOn)

	l.says(0, "node set c* vnfs=v2")
	job := l.startJob(fmt.Sprint("call c* reboot.now wait=true --canary 1 --batch ", night.Or(2, 10),
		" --yes-count ", count))
	l.awaitConsole(2, "call will finish after the agent restarts")
	l.killOverlord()
	l.awaitConsole(2, "wget: ") // Its firmware finds no overlord.
	l.overlord()

	l.says(0, "job watch "+job, fmt.Sprintf("c[001-%03d]", count), "vnfs: v2")
	l.awaitRunning(slices.Repeat([]string{"v2"}, count)...)
	for n := 1; n <= count; n++ {
		l.wantStarts(n, 2)
	}
	l.says(0, "audit verify --fleet", fmt.Sprint(count, " machines"))
}

func TestBootEndsAListOfSteps(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	l.importImages("v1")
	l.bootNodes(1, l.switchOn)
	steps := func(list string) string {
		list = strings.ReplaceAll(list, "REBOOT", "call: reboot.now, with: {wait: true}")
		return "steps " + l.write(filepath.Join(l.dir, "steps.yaml"), list, 0o600) + " c001 --yes-count 1"
	}

	l.says(3, steps("[{run: touch /drained}, {REBOOT}, {run: rm /drained, always: true}]"),
		"diskless", "no step has run")
	l.says(0, "run c001 -- test ! -e /drained")
	l.says(3, steps(`[{REBOOT, if: "name == 'c001'"}, {run: touch /cleaned, always: true}]`), "not restarted")
	l.says(0, "run c001 -- test -e /cleaned")
	if got := l.says(0, "call c001 reboot.status"); strings.Contains(got, "planned") {
		t.Error("a restart is planned")
	}

	l.says(0, steps("[{run: expr 40 + 2}, {REBOOT}]")+" -o jsonl", `"stdout":"42\n"`, `"vnfs":"v1"`)
	l.says(0, "events --open", "no ")
	l.says(3, steps("[{run: exit 7}, {REBOOT, always: true}]"), "step 1")
	l.wantStarts(1, 3)

	// A crash during the drain is no success, although a good boot follows.
	l.says(3, steps("[{run: killall -9 logind dominion}, {REBOOT}]"), "journal was lost")
	l.wantStarts(1, 4)

	// The drain finishes while the overlord is down, so the node waits for it.
	job := l.startJob(steps("[{run: 'echo drain$? >>/proc/1/fd/1; while nc -w 1 " + master + " 51237 -e true; " +
		"do sleep 0.2; done; echo alone$? >>/proc/1/fd/1'}, {REBOOT}]"))
	l.awaitConsole(1, "drain0")
	l.killOverlord()
	l.awaitConsole(1, "alone0")
	l.overlord()
	l.says(0, "job watch "+job, "vnfs: v1")
	l.wantStarts(1, 5)
	l.says(0, "audit verify --fleet")

	l.says(0, "node set c001 vnfs=missing")
	l.says(3, steps("[{run: 'true', timeout: 12h}, {call: reboot.now, with: {wait: true, force: true}, timeout: 5s}]"),
		"step 2", "not back in time")
}

func TestBootAtASiteWithARosterAndAlone(t *testing.T) {
	if !inside(t) {
		return
	}
	top, site := newNodeLab(t), newHost(t)
	top.importImages("v1", "v2")
	pin := strings.TrimSpace(top.dominion("pin"))
	top.says(0, "token create --role overlord --name site --to "+site.dir+"/token")
	site.name, site.port = "site", 52235
	site.installScripts()
	flags := []string{"--parent", master, "--pin", pin, "--token-file", site.dir + "/token"}
	site.overlord(flags...)
	site.bootNodes(2, site.switchOn)
	top.says(0, "map build")

	key := top.dir + "/.ssh/id_ed25519"
	top.run("mkdir", filepath.Dir(key))
	for _, file := range []string{key, key + "2"} {
		top.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file)
	}
	const addAnn = `"$0" --state "$1" operator add ann -o json | jq -r .token >"$2"/token`
	top.run("sh", "-c", addAnn, top.binary, top.state, top.dir)
	top.says(0, "login --context ann ann --overlord "+master+" --pin "+pin+" --token-file "+top.dir+"/token")
	top.says(0, "roster init --context ann --quorum 1 --keeper ann="+key+".pub --keeper safe="+key+"2.pub")
	top.says(0, "roster adopt --context ann --delegate c* --yes-count 2")

	site.says(0, "node set c* vnfs=typo")
	top.says(3, "call --context ann --delegate c* reboot.now wait=true --dry-run", `capsule "typo" does not exist`)
	site.says(0, "node set c* vnfs=v2") // The site has none of its files yet.
	job := top.startJob("call --context ann --delegate c* reboot.now wait=true --canary 1 --confirm --yes-count 2")
	top.says(0, "call --context ann --delegate c002 reboot.now --yes-count 1") // It boots before its stage.
	site.awaitRunning("v2", "v2")
	wait.Within(t, bootTime, "the second stage begins", func() bool {
		_, err := top.try(top.binary, "--state", top.state, "job", "resume", job)
		return err == nil
	})
	top.says(0, "job watch --context ann "+job, "c[001-002]", "vnfs: v2")
	site.wantStarts(2, 2)
	top.says(0, "run --context ann --delegate c* -- grep roster: /etc/dominion/minion.yaml")

	top.killOverlord()
	site.killOverlord()
	site.overlord(flags...)
	site.awaitRunning("v2", "v2")
	atSite := fmt.Sprintf(" --context ann --overlord %s:%d", master, site.port)
	site.says(0, "node set c001 vnfs=v1")
	top.says(0, rebootOne+atSite, "vnfs: v1")
	top.says(0, "run c001"+atSite+" -- cat /proc/cmdline /proc/sys/kernel/osrelease", "capsule=v1", "6.1.0-v1")
	site.says(0, "status", "only this overlord refuses: 1")
	top.says(0, "audit verify --fleet"+atSite)

	top.overlord()
	wait.Within(t, bootTime, "the old key is on the list", func() bool {
		return !strings.Contains(site.dominion("status"), "only this overlord refuses")
	})
	top.write(top.files+"/vnfs/v2/nodescripts/init/40-own", "#!/bin/sh\n", 0o755)
	top.says(3, "call --context ann --delegate c002 reboot.now wait=true --yes-count 1", "dominion vnfs export v2")
}

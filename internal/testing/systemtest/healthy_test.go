//go:build system

package systemtest_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// The simulated fleets have the guides' own flags and 20 machines. Here systemd, the firewall and the reboot are real.
// All bad changes run at once, each on a canary of its own and then on m6.
func TestFleetRolloutWatchesRealMachines(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 6)
	start := func(machines, script string, flags ...string) func() string {
		words := append([]string{"run", machines, "--canary", "1,100%"}, flags...)
		return f.startCommand(append(words, "--shell", "--", "echo ran | tee -a /srv/changed; "+script)...)
	}
	readJob := func(output func() string) string { return strings.Fields(output())[0] }
	watch := func(job string) string { return f.startCommand("job", "watch", job)() }
	awaitStep := func(job, text string) {
		wait.Until(t, text, func() bool { return strings.Contains(f.startCommand("job", "show", job)(), text) })
	}
	hasChanged := func(machine int) bool { return fleettest.Exists(f.machines[machine].Files + "/changed") }

	inBox(f.machines[0], "systemd-run --wait --unit old false || systemctl is-failed old")
	good := start("m1,m2", "systemd-run --unit good sleep 1000", "--healthy-for", "3s")
	wait.Until(t, "the canary runs the change", func() bool { return hasChanged(0) })
	f.server.Do("systemctl", "kill", "--signal=KILL", "overlord")
	wait.Until(t, "systemd has forgotten the overlord", func() bool {
		return inBox(f.server, "systemctl show -P LoadState overlord") == "not-found\n"
	})
	f.startOverlord()
	out := good()
	if f.says(out, "exit status 0"); strings.Contains(out, "warning") {
		t.Errorf("the good change warns:\n%s", out)
	}
	f.awaitAll()

	check := []string{"--healthy-for", "13s", "--ignore-unreachable"}
	dying := start("m1,m6", "systemd-run sh -c 'sleep 10; systemctl stop dominion-minion'", check...)
	failing := start("m2,m6", "systemd-run --unit web sh -c 'sleep 10; exit 1'", check...)
	looping := start("m3,m6", "systemd-run --unit web -p Restart=always sh -c 'sleep 10; exit 1'; "+
		"systemd-run --unit idle -p Restart=always -p RestartSec=1h sh -c 'sleep 1; exit 1'", check...)
	dropping := readJob(start("m4,m6", "true", append(check, "--async", "--quiet")...))
	awaitStep(dropping, "its health is checked")
	f.machines[3].DropPackets()

	rebooting := readJob(f.start(strings.Fields("m5,m6 reboot.now wait=true --batch 1 --confirm --yes-count 2 " +
		"--async --quiet")...))
	f.bootAgain(f.machines[4])
	awaitStep(rebooting, "waits for confirmation")
	f.machines[4].Do("systemctl", "stop", "dominion-minion")
	f.says(f.startCommand("job", "resume", rebooting)(), "exit status 0")

	const stopped = "1 failed and 1 skipped"
	f.says(failing(), "m2: ran, but then web.service failed", stopped, "exit status 3")
	f.says(looping(), "m3: ran, but then idle.service, web.service kept being restarted", stopped, "exit status 3")
	f.says(dying(), "m1: ran, but then the machine did not respond", stopped, "exit status 3")
	f.says(watch(dropping), "m4: ran, but then the machine did not respond", stopped, "exit status 3")
	f.says(watch(rebooting), "back: true", "m5: ran, but then the machine did not respond", "exit status 3")
	f.says(f.startCommand("job", "show", rebooting)(), "1 failed, 0 tolerated", "failed: m5")
	if hasChanged(5) {
		t.Error("a bad change has reached m6")
	}
	f.says(f.startCommand("ping", "m6")(), "exit status 0")
}

const (
	failingUnits = `printf '[Socket]\nListenStream=192.0.2.99:7003\n' >/etc/systemd/system/hs.socket
printf '[Service]\nExecStart=/bin/true\n' >/etc/systemd/system/hs.service
printf '[Mount]\nWhat=none\nWhere=/mnt/hm\nType=unknown\n' >/etc/systemd/system/mnt-hm.mount
systemctl --no-block start hs.socket mnt-hm.mount`

	// incidentalFailures lets a timer's job, a connection's service and a transient unit fail.
	incidentalFailures = `cd /etc/systemd/system
printf '[Timer]\nOnActiveSec=1ms\nAccuracySec=1ms\n' >job.timer
printf '[Socket]\nListenStream=127.0.0.1:7004\nAccept=yes\n' >login.socket
printf '[Service]\nExecStart=/bin/false\n' | tee job.service >login@.service
systemctl start job.timer login.socket
bash -c ': >/dev/tcp/127.0.0.1/7004'
systemd-run --unit once false
until [ "$(systemctl --failed | grep -cE ' (job|login@.*|once).service')" = 3 ]; do sleep 0.1; done`
)

// All rollouts run at once, each on a canary of its own and then on m5. None has an option for health.
func TestFleetRolloutLooksBackAtRealMachines(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 5)
	start := func(canary, script string, flags ...string) func() string {
		words := append([]string{"run", canary + ",m5", "--canary", "1", "--shell"}, flags...)
		return f.startCommand(append(words, "--", "echo "+canary+" >>/srv/changed; "+script)...)
	}

	dying := start("m1", "systemd-run sh -c 'sleep 1; systemctl stop dominion-minion'")
	failing := start("m2", failingUnits)
	harmless := start("m3", incidentalFailures)
	blocked := strings.Fields(start("m4", "true", "--confirm", "--async", "--quiet")())[0]
	wait.Until(t, "m4 has answered", func() bool {
		return strings.Contains(f.startCommand("job", "show", blocked)(), "waits for confirmation")
	})
	f.machines[3].DropNewConnections()
	f.says(f.startCommand("job", "resume", blocked)(), "exit status 0")

	f.says(harmless(), "exit status 0")
	f.says(failing(), "m2: ran, but then hs.socket, mnt-hm.mount failed", "exit status 3")
	f.says(dying(), "m1: ran, but then the machine did not respond", "exit status 3")
	f.says(f.startCommand("job", "watch", blocked)(), "m4: ran, but then a new connection failed", "exit status 3")
	if got := inBox(f.machines[4], "cat /srv/changed"); got != "m3\n" {
		t.Errorf("m5 has had the changes of %q; want only that of m3", got)
	}
}

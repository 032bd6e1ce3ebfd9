//go:build system

package systemtest_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
	"dominion/internal/testing/fleettest/wait"
)

// These scripts run in a folder with the service's files in app, and what it has loaded in the file loaded.
const (
	oldAppScript = `rm -rf app; mkdir -p app/gone; cd app; seq 3000 >main; echo old | tee gone/f kind mode >/dev/null
chown daemon:adm main; chmod 640 main; ln -s main link; cd ..; `
	newAppScript = `for v in good bad; do mkdir -p $v/kind; seq 2000 >$v/main; echo $v >$v/kind/f; echo old >$v/mode
chmod 600 $v/mode; ln -s mode $v/link; done`
	loadAppScript     = `grep -r . app | sort | cksum >loaded; ! grep -rq bad app`
	describeAppScript = `find app -mindepth 1 -printf '%p %y %m %u:%g %l\n' | sort; grep -r . app | sort | cksum; cat loaded`

	appUnit = "[Service]\nType=oneshot\nRemainAfterExit=yes\nWorkingDirectory=/srv\nExecStart=/bin/sh /srv/load\n" +
		"ExecReload=/bin/sh /srv/load\n[Install]\nWantedBy=multi-user.target\n"
)

// wholeJudge compares what a disturbed change has left with its result.
type wholeJudge struct {
	t        *testing.T
	old, new string
	outcomes map[string]int
}

func (j *wholeJudge) judge(when, said, state string) {
	j.t.Helper()
	outcome, want := "refused", j.old
	switch {
	case !strings.Contains(said, `"status":`):
		j.t.Fatalf("%s, there is no result: %s", when, said)
	case strings.Contains(said, `"status":"answered"`):
		outcome, want = "done", j.new
	case strings.Contains(said, `"undone":true`):
		outcome = "undone"
	case strings.Contains(said, `"status":"unknown"`):
		outcome = "unknown" // The agent died before the method had begun.
	}
	if j.outcomes == nil {
		j.outcomes = make(map[string]int)
		j.t.Cleanup(func() { j.t.Logf("outcomes: %v", j.outcomes) })
	}
	j.outcomes[outcome]++
	if state != want || strings.Contains(said, "old_files") {
		j.t.Errorf("%s, the result is %s\nand the machine has\n%s\nwant\n%s", when, said, state, want)
	}
}

func (j *wholeJudge) wantSeen(outcomes ...string) {
	j.t.Helper()
	for _, outcome := range outcomes {
		if j.outcomes[outcome] == 0 {
			j.t.Errorf("no change was %s", outcome)
		}
	}
}

func TestFleetGuardedChangeIsWhole(t *testing.T) {
	t.Parallel()
	t.Run("kill", killGuardedChanges)
	t.Run("full", fillDiskOfGuardedChanges)
	t.Run("power", cutPowerOfGuardedChanges)
	t.Run("host", closeHostOfOverlord)
}

// killAfterScript kills the agent after $0 of its changes to the disk. Each waits a moment, so that the kill is first.
const killAfterScript = `pid=$(systemctl show -P MainPID m01)
calls=fsync,fdatasync,renameat,renameat2,linkat,unlinkat,mkdirat,symlinkat,fchown,fchownat,fchmod,utimensat
strace -f -b execve -qq -z -e signal=none -e trace=$calls -e inject=$calls:delay_enter=5000 -p $pid 2>&1 |
	{ n=0; while read -r line; do n=$((n+1)); if [ $n = $0 ]; then kill -9 $pid; echo killed; fi; done; }`

func killGuardedChanges(t *testing.T) {
	t.Parallel()
	needPrograms(t, "strace")
	s := startSite(t, program.Today(t), 0)
	b := box.New(t, map[string]string{
		"app.service": appUnit,
		"m01.service": "[Unit]\nStartLimitIntervalSec=0\n[Service]\nRestart=always\nRestartSec=0\n" +
			"ExecStart=/srv/dominion minion --config /srv/m01.yaml --state /srv/m01 --name m01 --pin " + s.pin +
			" --overlord " + s.address,
	})
	b.Copy(program.Today(t), "dominion")
	inBox(b, `cd /srv; echo "$0" >load; echo 'inventory: false' >m01.yaml; `+oldAppScript+"systemctl start app m01", loadAppScript)
	s.await(1)
	s.shell(newAppScript)
	for _, version := range []string{"good", "bad"} {
		s.write(version+".yaml", "- {copy: "+version+"/, to: /srv/app, with: {delete: true, max_delete: '9', mode: source, reload: [app]}}")
	}
	describe := func() string { return inBox(b, "cd /srv; systemctl is-active app; "+describeAppScript) }
	j := &wholeJudge{t: t, old: describe()}
	s.root.do("steps good.yaml m01")
	j.new = describe()

	for _, order := range []string{
		"copy good/ m01:/srv/app --delete --yes --mode source --reload app", "steps bad.yaml m01",
		"copy bad/ m01:/srv/app --delete --yes --mode source --reload app", "steps good.yaml m01",
	}[:night.Or(2, 4)] {
		for point, isKilled := 1, true; isKilled; point += night.Or(11, 1) {
			inBox(b, "cd /srv; "+oldAppScript+"systemctl reload app")
			var trace output
			tracer := b.Command(t.Context(), "sh", "-c", killAfterScript, strconv.Itoa(point))
			tracer.Stdout = &trace
			if err := tracer.Start(); err != nil {
				t.Fatal(err)
			}
			inBox(b, `until grep -q 'TracerPid:.[1-9]' /proc/$(systemctl show -P MainPID m01)/status; do sleep 0.01; done`)

			c := s.root.run(strings.Fields(order + " -o jsonl")...)
			when := fmt.Sprintf("after a kill at point %d of %s", point, order)
			j.judge(when, c.out.String(), describe())

			inBox(b, "systemctl restart m01") // The outcome must outlast another start.
			_ = tracer.Wait()
			isKilled = trace.String() != ""
			s.root.sees("call m01 file.mkdir /srv", "changed: false")
			j.judge(when+" and a restart", c.out.String(), describe())
			if !isKilled {
				t.Logf("%s has fewer than %d points", order, point)
			}
		}
	}
	j.wantSeen("refused", "undone", "done")
	if left := inBox(b, "ls -A /srv/m01/guarded"); left != "" {
		t.Errorf("these records are left: %s", left)
	}
}

// The disk has the files, and in one round also the agent's state. It fills before the change, or in its action.
func fillDiskOfGuardedChanges(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.shell(newAppScript)
	for i, hasState := range []bool{true, false} {
		name, disk := fmt.Sprint("m0", i+1), smalldisk.New(t, "16m")
		if hasState {
			s.minion(name, "--state", disk+"/state")
		} else {
			s.minion(name)
		}
		s.await(i + 1)
		const fill = "cat /dev/zero >>ballast 2>/dev/null || :; "
		here := "cd " + disk + "; "
		s.shell(here + "ln -s " + s.dir + "/" + name + ".loaded loaded")
		reset := func() { s.shell(here + "rm -f ballast; " + oldAppScript + loadAppScript) }
		describe := func() string {
			s.shell(here + "{ " + describeAppScript + "; } >" + s.dir + "/described")
			text, _ := os.ReadFile(s.dir + "/described")
			return string(text)
		}
		change := func(version, apply string) string {
			order := strings.Fields("copy -o jsonl --delete --yes --mode source " + version + "/ " + name + ":" + disk + "/app")
			c := s.root.run(append(order, "--apply", here+apply+loadAppScript)...)
			return c.out.String() + c.err.String()
		}
		reset()
		j := &wholeJudge{t: t, old: describe()}
		said := change("good", "")
		j.new = describe()
		if j.judge("with room", said, j.new); j.outcomes["done"] == 0 {
			t.Fatal(said)
		}

		for pages := 0; pages <= 20; pages += night.Or(4, 1) {
			for _, version := range []string{"good", "bad"} {
				reset()
				s.shell(here + fill + fmt.Sprintf("truncate -s -%d ballast", pages*4096))
				j.judge(fmt.Sprintf("with %d free pages for %s", pages, name), change(version, ""), describe())
			}
		}
		for _, version := range []string{"good", "bad"} {
			reset()
			j.judge("on a disk that the action has filled", change(version, fill), describe())
		}
		j.wantSeen("refused", "undone", "done")
	}
}

// cutPowerScript resets the machine without a sync, some time after a change has begun.
const cutPowerScript = `until [ -e /var/lib/dominion/minion/guarded/*/begun ]; do sleep 0.01; done
sleep $1; echo b >/proc/sysrq-trigger`

func cutPowerOfGuardedChanges(t *testing.T) {
	night.Only(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	f := newDebianFleet(t, "bookworm", 1)
	f.network.AddVirtual("m2", program.Today(t), f.unit)
	inBox(f.server, "cd /srv; "+newAppScript)
	inGuest := func(script string, args ...string) (said string) {
		wait.Within(t, 15*time.Minute, "the virtual machine answers", func() bool {
			said = f.startCommand(append([]string{"run", "m2", "--", "sh", "-ec", "cd /srv; " + script}, args...)...)()
			if strings.HasSuffix(said, "exit status 0") {
				return true
			}
			time.Sleep(5 * time.Second) // It needs the processor.
			return false
		})
		return said
	}
	change := func(version string) string {
		return f.startCommand(strings.Fields("copy -o jsonl --delete --yes --mode source --reload app /srv/" + version + "/ m2:/srv/app")...)()
	}
	describe := func() string {
		return inGuest("systemctl is-system-running --wait >/dev/null || :; systemctl is-active app || :; " + describeAppScript)
	}

	inGuest(`echo "$0" >load; echo "$1" >/etc/systemd/system/app.service; `+oldAppScript+"systemctl enable --now app",
		loadAppScript, appUnit)
	j := &wholeJudge{t: t, old: describe()}
	change("good")
	if j.new = describe(); j.new == j.old {
		t.Fatalf("the change leaves no trace: %s", j.new)
	}

	takes := time.Second
	for round := range 10 {
		delay := fmt.Sprintf("%.3f", random.Float64()*takes.Seconds())
		boot := inGuest(oldAppScript + "systemctl restart app; sync; cat /proc/sys/kernel/random/boot_id")
		inGuest(`echo "$0" >/run/cut; systemd-run sh /run/cut $1`, cutPowerScript, delay)
		said := change([]string{"good", "bad"}[round%2])
		wait.Within(t, 15*time.Minute, "the power is cut", func() bool {
			return inGuest("cat /proc/sys/kernel/random/boot_id") != boot
		})
		j.judge("after a power cut at "+delay+" s", said, describe())
		if !strings.Contains(said, "went down") { // The cut came too late.
			takes /= 2
		}
	}
	j.wantSeen("undone")
}

// The agent on the overlord's host reaches it through any firewall, so another machine has to try.
func closeHostOfOverlord(t *testing.T) {
	night.Only(t)
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 1)
	inBox(f.server, `echo "$0" | sed 's/^ExecStart=.*/& --name m2/' >/etc/systemd/system/dominion-minion.service
systemctl start dominion-minion`, f.unit)
	wait.Until(t, "the host answers", func() bool { return strings.HasSuffix(f.startCommand("ping", "m2")(), "exit status 0") })
	write := func(content string) func() string {
		return f.start("m2", "file.write", "/srv/conf", content, "must_reconnect=true",
			"apply=touch /srv/applied; while [ -e /srv/held ]; do sleep 0.1; done")
	}
	f.says(write("open")(), "exit status 0")

	inBox(f.server, "mv /srv/applied /srv/held")
	answer := write("closed")
	inBox(f.server, "until [ -e /srv/applied ]; do sleep 0.1; done")
	f.machines[0].DropNewConnections()
	inBox(f.server, "rm /srv/held")
	f.says(answer(), "no machine can connect to the overlord on this host", "the undo failed") // The block stays.
	inBox(f.server, "grep -q open /srv/conf")
}

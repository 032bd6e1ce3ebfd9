//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/sys/process"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// hideCgroups starts a program that sees no cgroups.
var hideCgroups = []string{"unshare", "--mount", "sh", "-c", `mount -t tmpfs tmpfs /sys/fs/cgroup && exec "$@"`, "sh"}

// machineNaps returns a command that sleeps, and how to count its processes on a machine whose name is m and a number.
func machineNaps(t *testing.T, seconds int) (nap string, count func(machine string) int) {
	argument, _ := naps(t, seconds)
	find := func(number string) []int {
		return processes(t, func(line string) bool { return strings.HasPrefix(line, "sleep "+argument+" "+number) })
	}
	t.Cleanup(func() {
		for _, pid := range find("") {
			_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited.
		}
	})
	return "sleep " + argument + " ${DOMINION_MACHINE#m}", func(machine string) int { return len(find(machine[1:])) }
}

// enterNewCgroup returns the words that start a program in a new cgroup.
func enterNewCgroup(t *testing.T) []string {
	home, err := process.Cgroup()
	if err != nil {
		t.Skipf("SKIPPED: this machine has no cgroup of version 2: %v", err)
	}
	dir, err := os.MkdirTemp(home, "agent-") //nolint:usetesting // It is a cgroup.
	noError(t, err)
	t.Cleanup(func() {
		noError(t, os.WriteFile(dir+"/cgroup.kill", []byte("1"), 0))
		wait.Until(t, "the cgroup is removed", func() bool {
			return exec.Command("find", dir, "-type", "d", "-delete").Run() == nil
		})
	})
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}

func (s *site) listAgentWords(name string) []string {
	return []string{
		s.binary, "minion", "--state", filepath.Join(s.dir, name), "--name", name, "--config", s.config,
		"--pin", s.pin, "--overlord", s.address,
	}
}

func TestFleetRestartedAgentKillsInterruptedCommands(t *testing.T) {
	t.Parallel()
	needPrograms(t, "unshare", "setpriv", "pgrep")
	s := startSite(t, program.Today(t), 0)
	// The user nobody may be unable to enter the checkout.
	s.shell("chmod a+rx ..; chmod 1777 .; mkdir -m 755 modules checks; cp '" + s.binary + "' dominion")
	s.binary = s.dir + "/dominion"
	s.config = s.write("minion.yaml", fmt.Sprintf("modules_dir: %s/modules\nchecks_dir: %[1]s/checks\n", s.dir))

	nap, countNaps := machineNaps(t, 600)
	server, countServers := machineNaps(t, 601)
	// Without a cgroup, these are found by the mark, by the process group, by the parent, and as the leader.
	work := fmt.Sprintf("(setsid %s &); (env -i %[1]s &); env -i setsid %[1]s & exec env -i %[1]s", nap)
	const napsOfWork, calls = 4, 6
	s.module(s.dir+"/modules", "hangs", strings.Replace(shellModule("hangs", "", work), "30s", "10m", 1))
	s.module(s.dir+"/checks", "check_hangs", // A check is not told the machine's name.
		"#!/bin/sh\nDOMINION_MACHINE=$(ps -ww -o args= $PPID | grep -o 'name m..' | cut -c6-)\n"+work)
	s.shell("chmod 755 modules/* checks/*; chmod 644 minion.yaml")

	asNobody := []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL"}
	start := func(name string) *daemon {
		before := map[string][]string{"m02": hideCgroups, "m03": asNobody}[name]
		if before == nil {
			before = enterNewCgroup(t)
		}
		return s.process(name, slices.Concat(before, s.listAgentWords(name))...)
	}
	agents := map[string]*daemon{"m01": start("m01"), "m02": start("m02"), "m03": start("m03")}
	start("m04") // It runs the same jobs, and is never killed.
	s.await(4)
	s.calls("hangs.do")

	// The interrupted step must not write its line. The cleanup writes how many processes are left.
	listSteps := func(ledger string) string {
		return s.write(ledger+".yaml", fmt.Sprintf(`
- run: %q
- {timeout: 1h, run: %q}
- {always: true, run: %q}
`, server+" &", "("+work+"); echo end >>"+s.dir+"/"+ledger+".$DOMINION_MACHINE",
			fmt.Sprintf(`echo left=$(pgrep -cxf "%s") >>%s/%s.$DOMINION_MACHINE`, nap, s.dir, ledger)))
	}
	s.root.do("run m* --shell --", server+" & setsid "+server+" &")
	jobs := []string{
		s.root.do("run m* --async --timeout 1h --shell --", work).word(),
		s.root.do("script --async --timeout 1h --user nobody", s.write("work.sh", work), "m*").word(),
		s.root.do("call m* --async --timeout 1h hangs.do").word(),
		s.root.do("call m* --async --timeout 1h check.run plugin=check_hangs").word(),
		s.root.do("steps --async", listSteps("order"), "m*").word(),
	}
	s.root.do("schedule set x m* --every 10s --steps", listSteps("slot"))
	for _, name := range []string{"m01", "m02", "m03", "m04"} {
		s.until("all calls run on "+name, func() bool { return countNaps(name) == calls*napsOfWork })
	}
	s.root.do("schedule pause x")

	for name, agent := range agents {
		agent.kill()
		if n := countNaps(name); n != calls*napsOfWork {
			t.Fatalf("%s: the crash itself has left only %d processes", name, n)
		}
		start(name)
	}
	for _, job := range jobs {
		s.until("three results are unknown", func() bool {
			var a account
			_ = json.Unmarshal(s.root.run("job", "results", job, "-o", "json").out.Bytes(), &a) // It is tried again.
			isKnown := func(r row) bool { return !strings.HasPrefix(r.Reason, "unknown") }
			return len(slices.DeleteFunc(a.Results, isKnown)) == 3
		})
	}
	for name := range agents {
		if naps, servers := countNaps(name), countServers(name); naps != 0 || servers != 4 {
			t.Errorf("%s has %d interrupted processes and %d daemons; want 0 and 4", name, naps, servers)
		}
		for _, list := range []string{"order", "slot"} {
			l := s.ledger(list + "." + name)
			s.until("the cleanup has run", func() bool { return len(l.lines()) > 0 })
			if got := l.lines(); !slices.Equal(got, []string{"left=0"}) {
				t.Errorf("%s: the ledger of the %s has %q; want left=0", name, list, got)
			}
		}
	}
	if n := countNaps("m04"); n != calls*napsOfWork {
		t.Errorf("the neighbour m04 has %d processes; want %d", n, calls*napsOfWork)
	}
}

func TestFleetAgentSurvivesTheCommandThatRestartsIt(t *testing.T) {
	t.Parallel()
	needPrograms(t, "unshare")
	s := startSite(t, program.Today(t), 0)
	nap, countNaps := machineNaps(t, 602)
	findAgent := func(name string) []int {
		return processes(t, func(line string) bool { return line == strings.Join(s.listAgentWords(name), " ") })
	}
	signalAgent := func(name string, sig syscall.Signal) {
		for _, pid := range findAgent(name) {
			_ = syscall.Kill(pid, sig) // It may have exited.
		}
	}
	names := []string{"m01", "m02"}
	for i, before := range [][]string{enterNewCgroup(t), hideCgroups} {
		s.process(names[i], slices.Concat(before, s.listAgentWords(names[i]))...)
		t.Cleanup(func() { signalAgent(names[i], syscall.SIGKILL) })
	}
	s.await(2)

	// Like an init script, the command stays the agent's ancestor, and pipes the log through another program.
	script := fmt.Sprintf(`%s & kill -KILL $PPID; while [ -e /proc/$PPID ]; do sleep 0.1; done
		setsid sh -c '%s 2>&1 | cat >>%s/$DOMINION_MACHINE.log'; echo end >>%[3]s/ended`,
		nap, strings.Join(s.listAgentWords("$DOMINION_MACHINE"), " "), s.dir)
	s.root.run("run", "m*", "--timeout", "1h", "--shell", "--", "exec 2>&-; "+script).exits(3).tells("unknown")
	s.root.do("run m* -- true")
	for _, name := range names {
		if n := countNaps(name); n != 0 {
			t.Errorf("%s has %d processes of the interrupted command; want none", name, n)
		}
	}
	s.ledger("ended").once(0)

	// An orderly stop kills a command that ignores SIGTERM, with its daemon.
	nap, countNaps = machineNaps(t, 603)
	s.root.do("run m* --async --timeout 1h --shell --", fmt.Sprintf("trap '' TERM; (setsid %s &); %[1]s", nap))
	for _, name := range names {
		s.until("the command runs", func() bool { return countNaps(name) == 2 })
		signalAgent(name, syscall.SIGTERM)
	}
	for _, name := range names {
		s.until("the agent has stopped", func() bool { return len(findAgent(name)) == 0 })
		if n := countNaps(name); n != 0 {
			t.Errorf("%s has %d processes after the agent's stop; want none", name, n)
		}
	}
	s.until("both scripts have gone on", func() bool { return len(s.ledger("ended").lines()) == 2 })
}

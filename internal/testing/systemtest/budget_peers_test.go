//go:build system && bench

package systemtest_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

// peers does the same work by Dominion and by other tools. One sshd stands for all machines. With the configuration
// file warm, ssh keeps a connection open to each of them.
type peers struct {
	t        *testing.T
	site     *site
	machines int
	operator *user
	sh       *user // sh is the operator's shell.
}

func startPeers(t *testing.T, machines int, env ...string) peers {
	t.Helper()
	needPrograms(t, "clush", "rsync", "scp")
	s := newSite(t, program.Today(t), env...)
	s.up("--autosign", "m*")
	if machines > 1 { // They share one host, where each would ask apt for the same updates.
		s.config = s.write("minion.yaml", "inventory_skip: [updates]")
	}
	for i := range machines {
		s.minion(fmt.Sprintf("m%02d", i+1))
	}
	s.await(machines)

	alice := s.login("alice")
	p := peers{t: t, site: s, machines: machines, operator: alice, sh: alice.shell()}
	p.sh.hang = 10 * time.Minute
	login := s.sshd() + " HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n"
	s.write("cold", login)
	s.write("warm", login+" ControlMaster auto\n ControlPath "+s.dir+"/%n.ssh\n ControlPersist 10m\n")
	t.Cleanup(func() { p.sh.run("-c", `for c in *.ssh; do ssh -F warm -O exit "${c%.ssh}"; done`) })
	p.run("ssh -F warm m01 true")
	return p
}

func (p peers) run(line string) time.Duration { return p.sh.run("-c", line).exits(0).took }

// comparison has the shell lines that do the same work. In them, ROUND stands for the number of the round, and TO for
// a path that only one way uses in that round.
type comparison struct {
	rounds         int
	prepare, check string // The first runs before each round, and the second after each way.
	ways           []string
}

// compare returns the median time of each way. The ways take turns, because the machine's speed drifts.
func (p peers) compare(w comparison) (medians []time.Duration) {
	took := make([][]time.Duration, len(w.ways))
	for round := range budget.Rounds(w.rounds) {
		for i, way := range w.ways {
			fill := strings.NewReplacer("ROUND", fmt.Sprint(round), "TO", fmt.Sprintf("$PWD/to%d.%d", round, i)).Replace
			if i == 0 {
				p.run(fill(w.prepare))
			}
			if w.check != "" {
				p.run("sync") // No way pays for what an earlier one has left unwritten.
			}
			took[i] = append(took[i], p.run("exec "+fill(way)))
			p.run(fill(w.check))
		}
	}

	for _, times := range took {
		medians = append(medians, budget.Median(times))
	}
	return medians
}

const warmRsync = "rsync -e 'ssh -F warm' "

func makeTreeLine(name string, files int) string {
	return fmt.Sprintf("mkdir %[1]s && head -c %[2]d /dev/urandom | split -b 600 -a 4 - %[1]s/", name, 600*files)
}

func TestBenchBesideSSH(t *testing.T) {
	const work = "`run -- true` on one machine"
	p := startPeers(t, 1)
	took := p.compare(comparison{rounds: 41, ways: []string{"dominion run m01 -- true", "ssh -F warm m01 true"}})
	budget.Peers.Compare(t, work, took[0], "`ssh`", took[1], 1)

	cold := p.compare(comparison{rounds: 3, ways: []string{"ssh -F cold m01 true"}})
	budget.Peers.Compare(t, work, took[0], "`ssh`, new connection", cold[0], budget.NoGoal)
}

func TestBenchManyAgents(t *testing.T) { measureManyAgents(t, 200) }
func TestScaleManyAgents(t *testing.T) { measureManyAgents(t, 500) }

func measureManyAgents(t *testing.T, machines int) {
	machines = budget.Size(machines, 3)
	p := startPeers(t, machines)
	clush := func(width int) string {
		return fmt.Sprintf("clush -S -b -f %d -w $(seq -s, -f m%%02g %d) -o '-F warm' echo ok", width, machines)
	}
	p.run(clush(32)) // This opens the connections.
	p.operator.do(fmt.Sprint("call m* agent.inventory --yes-count ", machines))

	took := p.compare(comparison{rounds: 5, ways: []string{
		fmt.Sprintf("dominion run 'm*' --yes-count %d -- echo ok", machines), clush(64), clush(200),
	}})
	work := fmt.Sprintf("`run -- echo ok` on %d machines", machines)
	budget.Peers.Compare(t, work, took[0], "`clush`", min(took[1], took[2]), 0.25)

	p.compareSteps("file.write", `{"path":"`+p.site.write("empty", "")+`","content":""}`)
	p.compareSteps("command.run", `{"argv":["true"]}`)
}

func TestBenchBesideScp(t *testing.T) { compareWithScp(t, 200e6) }
func TestScaleBesideScp(t *testing.T) { compareWithScp(t, 500e6) }

// makeFileLine gives each round another size, so that no tool can reuse a file that it has sent.
func makeFileLine(name string, size int64) string {
	return fmt.Sprintf("head -c $((%d + ROUND)) /dev/urandom >%s", size, name)
}

func compareWithScp(t *testing.T, size int64) {
	size = budget.Size(size, 1e6)
	work := "`copy` of a new file of " + budget.FormatBytes(size)
	compare := func(t *testing.T, work string, goal float64, env ...string) {
		took := startPeers(t, 1, env...).compare(comparison{
			rounds: 3, prepare: makeFileLine("large", size), check: "cmp large TO && rm TO",
			ways: []string{"dominion copy large m01:TO", "scp -F warm large m01:TO"},
		})
		budget.Peers.Compare(t, work, took[0], "`scp`", took[1], goal)
	}

	const goalWithSHA, goalWithoutSHA = 1.3, 2.3
	processor, err := os.ReadFile("/proc/cpuinfo")
	noError(t, err)
	if !regexp.MustCompile(`\b(sha_ni|sha2)\b`).Match(processor) {
		compare(t, work, goalWithoutSHA)
		return
	}
	compare(t, work, goalWithSHA)
	off := "GODEBUG=cpu.sha=off"
	if runtime.GOARCH == "arm64" {
		off = "GODEBUG=cpu.sha2=off"
	}
	compare(t, "`copy` of "+budget.FormatBytes(size)+" without SHA instructions", goalWithoutSHA, off)
}

// The processor time is that of the command, the overlord and the agent together.
func TestBenchLargeOutput(t *testing.T) {
	size := budget.Size[int64](200e6, 1e6)
	var ways []func(line, check string) time.Duration
	for _, binary := range []string{program.Today(t), program.LastRelease(t)} {
		s := startSite(t, binary, 0)
		s.config = s.write("minion.yaml", "inventory: off") // Its scans would count.
		agent := s.minion("m01")
		s.await(1)
		sh := s.login("alice").shell()
		sh.run("-c", fmt.Sprintf("head -c %d /dev/urandom >from", size)).exits(0)
		ways = append(ways, func(line, check string) time.Duration {
			before := cpu(t, s.overlord, agent)
			command := sh.run("-c", "exec "+binary+" "+line).exits(0).cmd.ProcessState
			daemons := cpu(t, s.overlord, agent) - before
			sh.run("-c", check+" && rm -r to").exits(0)
			return command.UserTime() + command.SystemTime() + daemons
		})
	}

	for _, c := range []struct{ name, line, check string }{
		{"fetch", "fetch m01:$PWD/from to", checkFetch},
		{"run --raw", "run m01 --raw -- cat $PWD/from >to", "cmp from to"},
	} {
		used := budget.Alternate(5, len(ways), func(way int) time.Duration { return ways[way](c.line, c.check) })
		work := fmt.Sprintf("CPU of all processes in `%s` of %s", c.name, budget.FormatBytes(size))
		budget.Itself.Compare(t, work, used[0], lastRelease, used[1], noSlower)
	}
}

func TestBenchBesideRsync(t *testing.T) { compareWithRsync(t, 5000) }
func TestScaleBesideRsync(t *testing.T) { compareWithRsync(t, 20_000) }

func compareWithRsync(t *testing.T, files int) {
	files = budget.Size(files, 20)
	p := startPeers(t, 1)
	took := p.compare(comparison{
		rounds: 3, prepare: makeTreeLine("treeROUND", files), check: "diff -r treeROUND TO",
		ways: []string{
			"dominion copy treeROUND m01:TO",
			warmRsync + "-a treeROUND/ m01:TO",
			warmRsync + "-a --fsync treeROUND/ m01:TO",
		},
	})
	work := "`copy` of " + budget.FormatCount(files) + " new files of 600 bytes"
	budget.Peers.Compare(t, work, took[0], "`rsync -a`", took[1], 1.3)
	budget.Peers.Compare(t, work, took[0], "`rsync -a --fsync`", took[2], 1)

	took = p.compare(comparison{rounds: 3, ways: []string{
		"dominion copy treeROUND m01:TO",
		warmRsync + "-ac treeROUND/ m01:TO",
	}})
	budget.Peers.Compare(t, "the same with nothing changed", took[0], "`rsync -ac`", took[1], 2)

	again := []string{"dominion copy tree0 m01:$PWD/to0.0", warmRsync + "-ac tree0/ m01:$PWD/to0.1"}
	used := budget.Alternate(3, 2, func(way int) time.Duration { return p.measureCPU(again[way]) })
	work = "processor time for " + budget.FormatCount(files) + " unchanged files"
	budget.Peers.Compare(t, work, used[0], "`rsync -ac`", used[1], 1.5)

	took = p.compare(comparison{rounds: 3, check: "diff -r treeROUND TO.back/m01$PWD/treeROUND", ways: []string{
		"dominion fetch m01:$PWD/treeROUND TO.back", warmRsync + "-aR --mkpath m01:$PWD/treeROUND TO.back/m01",
	}})
	budget.Peers.Compare(t, "`fetch` of that tree", took[0], "`rsync -a`", took[1], 2)
}

// Source trees have few files in each directory.
func TestBenchDirectoriesBesideRsync(t *testing.T) {
	dirs := budget.Size(5000, 20)
	p := startPeers(t, 1)
	makeTree := fmt.Sprintf(`python3 -c 'import os
for i in range(%d):
    os.makedirs(f"treeROUND/{i // 70}/{i}")
    open(f"treeROUND/{i // 70}/{i}/f", "wb").write(os.urandom(600))'`, dirs)
	took := p.compare(comparison{rounds: 5, prepare: makeTree, check: "diff -r treeROUND TO", ways: []string{
		"dominion copy treeROUND m01:TO", warmRsync + "-a treeROUND/ m01:TO",
	}})
	work := "`copy` of " + budget.FormatCount(dirs) + " directories with one file each"
	budget.Peers.Compare(t, work, took[0], "`rsync -a`", took[1], 1.5)

	took = p.compare(comparison{rounds: 5, check: "diff -r treeROUND TO.back/m01$PWD/treeROUND", ways: []string{
		"dominion fetch m01:$PWD/treeROUND TO.back", warmRsync + "-aR --mkpath m01:$PWD/treeROUND TO.back/m01",
	}})
	budget.Peers.Compare(t, "`fetch` of those directories", took[0], "`rsync -a`", took[1], 1.5)
}

// measureCPU returns the processor time that a shell line costs, with that of the daemons and of what they start.
func (p peers) measureCPU(line string) time.Duration {
	const runs = 5 // The kernel reports the time of other processes in coarse ticks.
	before := sumDescendantsCPU(p.t, os.Getpid())
	ended := p.sh.run("-c", "set -e\n"+strings.Repeat(line+"\n", runs)).exits(0).cmd.ProcessState
	time.Sleep(100 * time.Millisecond) // The far side of ssh ends after the command.
	others := sumDescendantsCPU(p.t, os.Getpid()) - before
	return (ended.UserTime() + ended.SystemTime() + others) / runs
}

// sumDescendantsCPU returns the processor time so far of the processes below one, and of their ended children.
func sumDescendantsCPU(t *testing.T, pid int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		children, _ := os.ReadFile(list) // A thread may have ended.
		for text := range strings.FieldsSeq(string(children)) {
			stat, err := os.ReadFile("/proc/" + text + "/stat")
			if err != nil {
				continue
			}
			afterName := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
			for _, field := range afterName[11:15] { // They are utime, stime, cutime and cstime.
				ticks, err := strconv.Atoi(field)
				noError(t, err)
				sum += time.Duration(ticks) * tick
			}
			child, _ := strconv.Atoi(text)
			sum += sumDescendantsCPU(t, child)
		}
	}
	return sum
}

func TestBenchSyncsOnABusyHost(t *testing.T) {
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	files := budget.Size(1000, 20)
	s.root.shell().run("-c", makeTreeLine("tree", files)).exits(0)

	_, syncs := s.traceBusyCopy(agent, "tree")
	if syncs < files {
		t.Fatalf("%d files cost only %d syncs, so something has written the dirty pages meanwhile", files, syncs)
	}
	what := "an agent's syncs for " + budget.FormatCount(files) + " new files, on a host with many dirty pages"
	budget.Transfers.Number(t, what, float64(syncs), 1100)
}

func TestScaleCopyOfTree(t *testing.T) {
	files := budget.Size(90_000, 90)
	what := budget.FormatCount(files) + " files of 600 bytes"
	compareWithTenth(t, what, makeTreeLine("source", files), makeTreeLine("source", files/10))
}

func TestScaleCopyOfFile(t *testing.T) {
	size := budget.Size[int64](5e9, 5e6)
	what := "a file of " + budget.FormatBytes(size)
	compareWithTenth(t, what, makeFileLine("source", size), makeFileLine("source", size/10))
}

// compareWithTenth shows whether a copy's time grows faster than its size. Each of the two lines makes the source.
func compareWithTenth(t *testing.T, what, whole, tenth string) {
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	sh := s.login("alice").shell()
	sh.hang = 10 * time.Minute

	var copies, peak int64
	took := budget.Alternate(3, 2, func(way int) time.Duration {
		copies++
		prepare := strings.ReplaceAll([]string{whole, tenth}[way], "ROUND", fmt.Sprint(copies))
		sh.run("-c", prepare+" && sync").exits(0)
		budget.ResetPeakMemory(t)
		run := sh.run("-c", "exec dominion copy source m01:$PWD/copy").exits(0)
		sh.run("-c", "diff -r source copy && rm -r source copy").exits(0)
		peak = max(peak, run.cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss<<10)
		return run.took
	})

	peak = max(peak, memory(t, s.overlord.pid(), "VmHWM"), memory(t, agent.pid(), "VmHWM"))
	budget.Itself.Compare(t, "`copy` of "+what, took[0], "a tenth of it", took[1], 12)
	budget.Transfers.Bytes(t, "memory of the largest process in a `copy` of "+what, peak, 300e6)
}

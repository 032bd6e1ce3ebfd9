//go:build system && bench

package systemtest_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
)

// peers does the same work by Dominion and by other tools. One sshd stands for all machines. With the configuration
// file warm, ssh keeps a connection open to each of them.
type peers struct {
	t  *testing.T
	sh *user
}

func startPeers(t *testing.T, machines int) peers {
	t.Helper()
	needPrograms(t, "clush", "rsync", "scp")
	s := startSite(t, program.Today(t), 0)
	if machines > 1 { // They share one host, where each would ask apt for the same updates.
		s.config = s.write("minion.yaml", "inventory_skip: [updates]")
	}
	for i := range machines {
		s.minion(fmt.Sprintf("m%02d", i+1))
	}
	s.await(machines)
	p := peers{t, s.login("alice").shell()}
	p.sh.hang = 10 * time.Minute
	login := s.sshd() + " HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n"
	s.write("cold", login)
	s.write("warm", login+" ControlMaster auto\n ControlPath "+s.dir+"/%n.ssh\n ControlPersist 10m\n")
	t.Cleanup(func() { p.sh.run("-c", `for c in *.ssh; do ssh -F warm -O exit "${c%.ssh}"; done`) })
	p.run("ssh -F warm m01 true")
	return p
}

func (p peers) run(line string) time.Duration { return p.sh.run("-c", line).exits(0).took }

// comparison is one row of the table. In its lines, ROUND stands for the number of the round, and TO for a path that only
// one way uses in that round.
type comparison struct {
	name           string
	rounds         int
	prepare, check string // The first runs before each round, and the second after each way.
	ways           []string
}

// compare returns the median time of each way in seconds. The ways take turns, because the machine's speed drifts.
func (p peers) compare(w comparison) (medians []float64) {
	took := make([][]time.Duration, len(w.ways))
	for round := range w.rounds {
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
	for i, way := range w.ways {
		medians = append(medians, median(took[i]).Seconds())
		fmt.Printf("measured: %s, median of %d: %8.1f ms  %s\n", w.name, w.rounds, medians[i]*1000, way)
	}
	return medians
}

const warmRsync = "rsync -e 'ssh -F warm' "

func makeTreeLine(name string, files int) string {
	return fmt.Sprintf("mkdir %[1]s && head -c %[2]d /dev/urandom | split -b 600 -a 4 - %[1]s/", name, 600*files)
}

func TestBudgetsTreeBesideRsync(t *testing.T) {
	p := startPeers(t, 1)
	const same = "diff -r treeROUND TO"
	took := p.compare(comparison{"copy of 20,000 files of 600 bytes", 3, makeTreeLine("treeROUND", 20_000), same, []string{
		"dominion copy treeROUND m01:TO", warmRsync + "-a treeROUND/ m01:TO",
	}})
	budget.CheckMissed(t, "copy of 20,000 files, in times of rsync -a", took[0]/took[1], 2, 2.03, "x")
	synced := p.compare(comparison{"the same with syncs", 1, "", "diff -r tree0 synced", []string{warmRsync + "-a --fsync tree0/ m01:$PWD/synced"}})
	budget.Check(t, "copy of 20,000 files, in times of rsync -a --fsync", took[0]/synced[0], 1, "x")

	took = p.compare(comparison{"the same with nothing changed", 3, "", "", []string{
		"dominion copy treeROUND m01:TO", warmRsync + "-ac treeROUND/ m01:TO",
		"dominion copy --checksum treeROUND m01:$PWD/toROUND.0",
	}})
	budget.Check(t, "copy of 20,000 unchanged files, in times of rsync -ac", took[0]/took[1], 2, "x")

	took = p.compare(comparison{"fetch of that tree", 3, "", "diff -r treeROUND TO.back/m01$PWD/treeROUND", []string{
		"dominion fetch m01:$PWD/treeROUND TO.back", warmRsync + "-aR --mkpath m01:$PWD/treeROUND TO.back/m01",
	}})
	budget.Check(t, "fetch of 20,000 files, in times of rsync -a", took[0]/took[1], 2, "x")
}

func TestBudgetsFileBesideScp(t *testing.T) {
	p := startPeers(t, 1)
	// Each round has another size, or the overlord would let the client look for a file that it has.
	took := p.compare(comparison{"copy of a new file of 500 MB", 3, "head -c 50000000ROUND /dev/urandom >large", "cmp large TO && rm TO", []string{
		"dominion copy large m01:TO", "scp -F cold large m01:TO",
	}})
	known := 1.4
	if p.sh.run("-c", "grep -qwE 'sha_ni|sha2' /proc/cpuinfo || printf none").exits(0).out.String() == "none" {
		known = 2.7 // Without SHA instructions, one hash of the file takes nearly as long as scp.
	}
	budget.CheckMissed(t, "copy of 500 MB, in times of scp", took[0]/took[1], 1, known, "x")
}

func TestBudgetsRunBesideSSH(t *testing.T) {
	p := startPeers(t, 1)
	took := p.compare(comparison{name: "a command on one machine", rounds: 101, ways: []string{"dominion run m01 -- true", "ssh -F warm m01 true"}})
	p.compare(comparison{name: "the same", rounds: 5, ways: []string{"ssh -F cold m01 true"}})
	budget.CheckMissed(t, "a command on one machine, in times of warm ssh", took[0]/took[1], 1, 2.2, "x")
}

func TestBudgetsRunBesideClush(t *testing.T) {
	p := startPeers(t, 500)
	const clush = "clush -S -b -f %d -w 'm[01-99,100-500]' -o '-F warm' echo ok"
	p.run(fmt.Sprintf(clush, 32))
	took := p.compare(comparison{name: "a command on 500 machines", rounds: 5, ways: []string{
		"dominion run 'm*' --yes-count 500 -- echo ok", fmt.Sprintf(clush, 64), fmt.Sprintf(clush, 200),
	}})
	budget.CheckMissed(t, "a command on 500 machines, in times of warm clush", took[0]/min(took[1], took[2]), 0.2,
		0.39, "x")
}

// Time grows no faster than the work, and memory stays small.
func TestScaleCopy(t *testing.T) {
	for _, c := range []struct{ name, tenth, whole string }{
		{"90,000 files", makeTreeLine("tenth", 9_000), makeTreeLine("whole", 90_000)},
		{"5 GB", "head -c 50000000ROUND /dev/urandom >tenth", "head -c 500000000ROUND /dev/urandom >whole"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startSite(t, program.Today(t), 0)
			agent := s.minion("m01")
			s.await(1)
			sh := s.login("alice").shell()
			sh.hang = 10 * time.Minute
			took, commandPeak := make(map[string][]time.Duration), int64(0)
			for round := range 3 {
				for _, size := range []struct{ name, prepare string }{{"tenth", c.tenth}, {"whole", c.whole}} {
					sh.run("-c", strings.ReplaceAll(size.prepare, "ROUND", fmt.Sprint(round))+" && sync").exits(0)
					run := sh.run("-c", "exec dominion copy $0 m01:$PWD/$0.copy", size.name).exits(0)
					sh.run("-c", "diff -r $0 $0.copy && rm -r $0 $0.copy", size.name).exits(0)
					took[size.name] = append(took[size.name], run.took)
					commandPeak = max(commandPeak, run.cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss<<10)
				}
			}
			tenth, whole := median(took["tenth"]).Seconds(), median(took["whole"]).Seconds()
			fmt.Printf("measured: copy of %s, median of 3: %.1f s; of a tenth: %.1f s\n", c.name, whole, tenth)
			budget.Check(t, "copy of "+c.name+", in times of a tenth", whole/tenth, 12, "x")
			for process, peak := range map[string]int64{
				"command":  commandPeak,
				"overlord": int64(memory(t, s.overlord.pid(), "VmHWM")),
				"agent":    int64(memory(t, agent.pid(), "VmHWM")),
			} {
				budget.Check(t, "copy of "+c.name+": peak memory of the "+process, float64(peak)/1e6, 300, "MB")
			}
		})
	}
}

//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/internal/testing/fleettest/program"
)

// runtimeCalls are the system calls by which Go schedules goroutines and manages memory. Chance decides their number.
const runtimeCalls = "/^(futex|nanosleep|epoll_p?wait|restart_syscall|sched_.*|rt_sig.*|sigaltstack|tgkill|get[pt]id|" +
	"madvise|mmap|munmap)$"

var (
	anyCall  = regexp.MustCompile(`(?m)^\d+ +\w+\(`)
	syncCall = regexp.MustCompile(`(?m)^\d+ +\w*sync\w*\(`)
)

// trace returns the system calls that a daemon makes during some work.
func (s *site) trace(d *daemon, work func()) string {
	s.t.Helper()
	needPrograms(s.t, "strace")
	file := filepath.Join(s.dir, "trace")
	noError(s.t, os.RemoveAll(filepath.Join(s.dir, "strace.log"))) // An earlier one says "attached" too.
	strace := s.process("strace", "strace", "--follow-forks", "--detach-on=execve", "--trace=!"+runtimeCalls,
		"--output="+file, "--attach="+strconv.Itoa(d.pid()))
	strace.awaitSaid("attached")
	work()
	strace.signal(syscall.SIGTERM)
	strace.code()

	trace, err := os.ReadFile(file)
	noError(s.t, err)
	return string(trace)
}

// traceBusyCopy returns the system calls, and syncs, that the agent m01 makes for the first copy of a tree, while the
// host has too many dirty pages for a sync of a whole file system.
func (s *site) traceBusyCopy(agent *daemon, tree string) (calls, syncs int) {
	s.t.Helper()
	const line = "head -c 64M /dev/zero >dirty && dominion copy $0 m01:$PWD/$0.copy && rm dirty"
	trace := s.trace(agent, func() { s.root.shell().run("-c", line, tree).exits(0) })
	flushes := len(syncCall.FindAllString(trace, -1)) - strings.Count(trace, " sync_file_range(")
	return len(anyCall.FindAllString(trace, -1)), flushes
}

// checkCostOfSmallFiles counts the system calls for each file of a tree. The limits leave room for a neighbouring test
// that makes the host quiet, and for the fixed costs of an order.
func (s *site) checkCostOfSmallFiles(t *testing.T, agent *daemon) {
	const files = 500
	sh := s.root.shell()
	sh.run("-c", fmt.Sprintf("mkdir tree && head -c %d /dev/urandom | split -b 600 - tree/", 600*files)).exits(0)
	check := func(what string, count int, most float64) {
		t.Helper()
		each := float64(count) / files
		t.Logf("%s: %.2f for each file", what, each)
		if each > most || each == 0 {
			t.Errorf("%s: %.2f for each file; want some, and at most %g", what, each, most)
		}
	}
	countCalls := func(line string) int {
		trace := s.trace(agent, func() { sh.run("-c", line).exits(0) })
		return len(anyCall.FindAllString(trace, -1))
	}

	calls, syncs := s.traceBusyCopy(agent, "tree")
	check("the agent's calls for a new tree", calls, 22)
	check("the agent's syncs on a busy host", syncs, 1.1)

	const again = "dominion copy tree m01:$PWD/tree.copy"
	check("the agent's calls for an unchanged tree", countCalls(again), 7.5)
	sh.run("-c", `strace --follow-forks --output=own --trace="!$0" `+again, runtimeCalls).exits(0)
	own, err := os.ReadFile(filepath.Join(s.dir, "own"))
	noError(t, err)
	check("the command's calls for an unchanged tree", len(anyCall.FindAll(own, -1)), 7.5)

	const fetch = "dominion fetch m01:$PWD/tree back"
	sh.run("-c", fetch).exits(0)
	check("the agent's calls for an unchanged fetch", countCalls(fetch), 16)
}

// checkCostOfDirectories counts the opens for each directory of a tree with one file in each, at two depths.
func (s *site) checkCostOfDirectories(t *testing.T, agent *daemon) {
	const dirs = 200
	sh := s.root.shell()
	for _, tree := range []string{"shallow", "d/e/e/p/e/r/t/r/e/e"} {
		const build = `for i in $(seq $1); do mkdir -p $0/$i && echo $i >$0/$i/f; done`
		sh.run("-c", build, tree, strconv.Itoa(dirs)).exits(0)
		check := func(what, trace string, most float64) {
			t.Helper()
			each := float64(strings.Count(trace, " openat(")) / dirs
			t.Logf("%s of %s: %.2f opens for each directory", what, tree, each)
			if each > most || each == 0 {
				t.Errorf("%s of %s: %.2f opens for each directory; want some, and at most %g", what, tree, each, most)
			}
		}

		copyTree := func() { sh.run("-c", "dominion copy $0 m01:$PWD/$0.copy", tree).exits(0) }
		check("the agent's new copy", s.trace(agent, copyTree), 7)
		unchanged := s.trace(agent, copyTree)
		check("the agent's unchanged copy", unchanged, 6)
		if each := strings.Count(unchanged, " newfstatat(") / dirs; each > 6 {
			t.Errorf("the unchanged copy of %s looks %d times at each directory; want at most 6", tree, each)
		}

		const fetch = "strace --follow-forks --output=own --trace=openat dominion fetch m01:$PWD/$0 dirs"
		check("the agent's fetch", s.trace(agent, func() { sh.run("-c", fetch, tree).exits(0) }), 6)
		check("the command's fetch", string(readFile(t, filepath.Join(s.dir, "own"))), 9)
	}
}

// traceOrders returns the fewest system calls, and syncs, that the agent m01 makes for `run -- true`. Other orders cost
// more if a neighbouring test has opened a port meanwhile, because the inventory saves that change.
func (s *site) traceOrders(agent *daemon, orders int) (calls, syncs int) {
	s.t.Helper()
	s.root.do("run m01 -- true")
	trace := s.trace(agent, func() {
		for range orders + 1 {
			s.root.do("run m01 -- true")
		}
	})
	cycles := strings.Split(trace, `/true", ["true"]`) // Each is the end of one order and the start of the next.
	if len(cycles) != orders+2 {
		s.t.Fatalf("the trace shows %d orders; want %d: %.3000s", len(cycles)-1, orders+1, trace)
	}

	var allCalls, allSyncs []int
	for _, cycle := range cycles[1 : orders+1] {
		allCalls = append(allCalls, len(anyCall.FindAllString(cycle, -1)))
		allSyncs = append(allSyncs, len(syncCall.FindAllString(cycle, -1)))
	}
	return slices.Min(allCalls), slices.Min(allSyncs)
}

// checkFetchSyncsDirectories wants a sync of each directory that a fetch has given a new entry.
func (s *site) checkFetchSyncsDirectories(t *testing.T) {
	const strace = "strace --follow-forks --decode-fds=path --output=syncs --trace=fsync "
	s.root.shell().run("-c", strace+"dominion fetch m01:/etc/passwd a/b").exits(0)
	trace := string(readFile(t, filepath.Join(s.dir, "syncs")))
	for _, dir := range []string{".", "a", "a/b", "a/b/m01", "a/b/m01/etc"} {
		if !strings.Contains(trace, "<"+filepath.Join(s.dir, dir)+">") {
			t.Errorf("fetch does not sync %s:\n%s", dir, trace)
		}
	}
}

func TestFleetOrdersAndSmallFilesCostFewSystemCalls(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("minion.yaml", "inventory_skip: [packages, updates]")
	agent := s.minion("m01")
	s.await(1)

	calls, syncs := s.traceOrders(agent, 19)
	t.Logf("an order costs %d system calls, with %d syncs", calls, syncs)
	if syncs != 2 {
		t.Errorf("an order costs %d syncs; want one for its start and one for its result", syncs)
	}
	s.checkCostOfSmallFiles(t, agent)
	s.checkCostOfDirectories(t, agent)
	s.checkFetchSyncsDirectories(t)

	var root unix.Statfs_t
	noError(t, unix.Statfs("/", &root))
	if root.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("this machine is a container, where the inventory asks for each file")
	}
	if calls > 130 { // The goal is 120. A busy machine adds reads that find nothing yet.
		t.Errorf("an order costs %d system calls; want at most 130", calls)
	}
}

//go:build system

package systemtest_test

import (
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

// traceOrders returns the fewest system calls, and syncs, that the agent m01 makes for `run -- true`. Other orders cost
// more if a neighbouring test has opened a port meanwhile, because the inventory saves that change.
func (s *site) traceOrders(agent *daemon, orders int) (calls, syncs int) {
	s.t.Helper()
	needPrograms(s.t, "strace")
	s.root.do("run m01 -- true")

	file := filepath.Join(s.dir, "trace")
	strace := s.process("strace", "strace", "--follow-forks", "--detach-on=execve", "--trace=!"+runtimeCalls,
		"--output="+file, "--attach="+strconv.Itoa(agent.pid()))
	strace.awaitSaid("attached")
	for range orders + 1 {
		s.root.do("run m01 -- true")
	}
	strace.signal(syscall.SIGTERM)
	strace.code()

	trace, err := os.ReadFile(file)
	noError(s.t, err)
	cycles := strings.Split(string(trace), `/true", ["true"]`) // Each is the end of one order and the start of the next.
	if len(cycles) != orders+2 {
		s.t.Fatalf("the trace shows %d orders; want %d: %.3000s", len(cycles)-1, orders+1, trace)
	}

	anyCall, syncCall := regexp.MustCompile(`(?m)^\d+ +\w+\(`), regexp.MustCompile(`(?m)^\d+ +\w*sync\w*\(`)
	var allCalls, allSyncs []int
	for _, cycle := range cycles[1 : orders+1] {
		allCalls = append(allCalls, len(anyCall.FindAllString(cycle, -1)))
		allSyncs = append(allSyncs, len(syncCall.FindAllString(cycle, -1)))
	}
	return slices.Min(allCalls), slices.Min(allSyncs)
}

func TestFleetOrderCostsTheAgentFewSystemCalls(t *testing.T) {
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

	var root unix.Statfs_t
	noError(t, unix.Statfs("/", &root))
	if root.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("this machine is a container, where the inventory asks for each file")
	}
	if calls > 130 { // The goal is 120. A busy machine adds reads that find nothing yet.
		t.Errorf("an order costs %d system calls; want at most 130", calls)
	}
}

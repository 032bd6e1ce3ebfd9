package main

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
)

// Every command and every agent pays for what packages do before main. The test binary has a few packages more.
func TestPackagesAllocateLittleBeforeMain(t *testing.T) {
	t.Parallel()
	const want = 11_000
	cmd := exec.CommandContext(t.Context(), "dominion", "version") // TestMain has put this binary on the path.
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1", "DOMINION_STATE="+t.TempDir())
	trace, err := cmd.CombinedOutput()

	total := 0
	for _, match := range regexp.MustCompile(`(\d+) allocs`).FindAllSubmatch(trace, -1) {
		allocations, _ := strconv.Atoi(string(match[1]))
		total += allocations
	}
	if err != nil || total == 0 || total > want {
		t.Errorf("%d allocations before main, with the error %v; want at most %d:\n%s", total, err, want, trace)
	}
}

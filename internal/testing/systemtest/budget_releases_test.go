//go:build system && bench

package systemtest_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

// startBesideRelease starts two sites of one machine each: today's, and that of a release.
func startBesideRelease(t *testing.T, commit string) (sites [2]*site, agents [2]*daemon) {
	t.Helper()
	for i, binary := range []string{program.Today(t), program.Baseline(t, commit)} {
		sites[i] = startSite(t, installed(t, binary), 0)
		agents[i] = sites[i].minion("m01")
		sites[i].await(1)
	}
	return sites, agents
}

func TestBenchSystemCallsOfAnOrder(t *testing.T) {
	sites, agents := startBesideRelease(t, program.Release030)
	for i, which := range []string{"", ", version 0.3.0"} {
		sites[i].root.do("call m01 agent.inventory")
		calls, syncs := sites[i].traceOrders(agents[i], budget.Rounds(21))
		budget.Agent.Number(t, "system calls for `run -- true`, without Go's own"+which, float64(calls), float64(120*(1-i)))
		budget.Agent.Number(t, "syncs among them"+which, float64(syncs), float64(2*(1-i)))
	}
}

// Version 0.2.0 has no inventory.
func TestBenchOrderBesideSecondRelease(t *testing.T) {
	sites, _ := startBesideRelease(t, program.Release020)
	sites[0].root.do("call m01 agent.inventory")
	took := budget.Alternate(101, 2, func(i int) time.Duration { return sites[i].root.do("run m01 -- true").took })
	budget.Itself.Compare(t, "`run m01 -- true`", took[0], "version 0.2.0", took[1], 1)
}

func TestBenchCopyBesideThirdRelease(t *testing.T) {
	sites, _ := startBesideRelease(t, program.Release030)
	shells := [2]*user{sites[0].login("alice").shell(), sites[1].login("alice").shell()}
	large, files := budget.Size[int64](100e6, 1e6), budget.Size(5000, 20)

	round := 0
	for _, c := range []struct {
		what, prepare string
		rounds        int
	}{
		{"1 KB", makeFileLine("from", 1000), 21},
		{budget.FormatBytes(large), makeFileLine("from", large), 5},
		{"a log of " + budget.FormatBytes(large/5), makeLogLine("from", large/5), 5},
		{"40 files of 300 KB", "mkdir from && head -c 12000000 /dev/urandom | split -b 300000 - from/", 5},
		{fmt.Sprintf("%s files of 600 bytes", budget.FormatCount(files)), makeTreeLine("from", files), 5},
	} {
		took := budget.Alternate(c.rounds, 2, func(i int) time.Duration {
			round++
			shells[i].run("-c", strings.ReplaceAll(c.prepare, "ROUND", strconv.Itoa(round))+" && sync").exits(0)
			took := shells[i].run("-c", "exec "+copyLine).exits(0).took
			shells[i].run("-c", "diff -r from to && rm -r from to").exits(0)
			return took
		})
		budget.Itself.Compare(t, "`copy` of "+c.what, took[0], "version 0.3.0", took[1], 1)
	}
}

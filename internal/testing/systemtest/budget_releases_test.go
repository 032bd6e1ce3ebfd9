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

// lastRelease names the baseline in a row.
const lastRelease = "last release"

// noSlower is the goal for a ratio to the last release. It allows for the noise of a measurement.
const noSlower = 1.05

// startBesideLastRelease starts two sites of one machine each: today's, and that of the last release.
func startBesideLastRelease(t *testing.T) (sites [2]*site, agents [2]*daemon) {
	t.Helper()
	for i, binary := range []string{program.Today(t), program.LastRelease(t)} {
		sites[i] = startSite(t, installed(t, binary), 0)
		agents[i] = sites[i].minion("m01")
		sites[i].await(1)
		sites[i].root.do("call m01 agent.inventory") // The first scan would disturb the measurement.
	}
	return sites, agents
}

func TestBenchSystemCallsOfAnOrder(t *testing.T) {
	sites, agents := startBesideLastRelease(t)
	for i, which := range []string{"", ", " + lastRelease} {
		calls, syncs := sites[i].traceOrders(agents[i], budget.Rounds(21))
		budget.Agent.Number(t, "system calls for `run -- true`, without Go's own"+which, float64(calls), float64(120*(1-i)))
		budget.Agent.Number(t, "syncs among them"+which, float64(syncs), float64(2*(1-i)))
	}
}

func TestBenchOrderBesideLastRelease(t *testing.T) {
	sites, _ := startBesideLastRelease(t)
	took := budget.Alternate(101, 2, func(i int) time.Duration { return sites[i].root.do("run m01 -- true").took })
	budget.Itself.Compare(t, "`run m01 -- true`", took[0], lastRelease, took[1], noSlower)
}

func TestBenchCopyBesideLastRelease(t *testing.T) {
	sites, _ := startBesideLastRelease(t)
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
		budget.Itself.Compare(t, "`copy` of "+c.what, took[0], lastRelease, took[1], noSlower)
	}
}

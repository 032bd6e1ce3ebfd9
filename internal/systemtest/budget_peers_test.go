//go:build fleet && bench

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/fleettest/program"
)

// TestBudgetsPeers prints the times of the same work by Dominion and by ssh, ClusterShell and rsync. One sshd stands
// for all machines. Warm means that ssh has a connection open to each of them.
func TestBudgetsPeers(t *testing.T) {
	const machines = 50
	needPrograms(t, "clush", "rsync")
	s := startSite(t, program.Today(t), machines)
	sh := s.login("alice").shell()
	login := s.sshd() + " HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n"
	s.write("cold", login)
	s.write("warm", login+" ControlMaster auto\n ControlPath "+s.dir+"/%n.ssh\n ControlPersist 5m\n")
	all := fmt.Sprintf("m[01-%d]", machines)
	clush := "clush -S -b -f 64 -w '" + all + "' -o '-F %s' echo ok"
	t.Cleanup(func() { sh.run("-c", `for c in *.ssh; do ssh -F warm -O exit "${c%.ssh}"; done`) })
	sh.run("-c", fmt.Sprintf(clush, "warm")+` && head -c 100000000 /dev/urandom >large && mkdir small &&
		head -c 600000 large | split -b 600 -a 3 - small/`).exits(0)

	// Each copy has new content, or the overlord would have it already.
	const change = "rm -rf to; mkdir to; for f in large small/*; do echo >>$f; done"
	for _, row := range []struct {
		work   string
		rounds int
		before string
		ways   []string
	}{
		{"a command on one machine", 21, "", []string{
			"dominion run m01 -- true", "ssh -F cold m01 true", "ssh -F warm m01 true",
		}},
		{"a command on " + all, 5, "", []string{
			"dominion run '" + all + "' -- echo ok", fmt.Sprintf(clush, "cold"), fmt.Sprintf(clush, "warm"),
		}},
		{"a file of 100 MB", 5, change, []string{
			"dominion copy large m01:$PWD/to/", "rsync -a -e 'ssh -F cold' large m01:$PWD/to/",
			"rsync -a -e 'ssh -F warm' large m01:$PWD/to/",
		}},
		{"1,000 files of 600 bytes", 5, change, []string{
			"dominion copy small m01:$PWD/to/", "rsync -a -e 'ssh -F cold' small m01:$PWD/to/",
			"rsync -a -e 'ssh -F warm' small m01:$PWD/to/",
		}},
	} {
		took := make([][]time.Duration, len(row.ways))
		for range row.rounds { // The ways take turns, because the machine's speed drifts.
			for i, way := range row.ways {
				sh.run("-c", row.before).exits(0)
				took[i] = append(took[i], sh.run("-c", "exec "+way).exits(0).took)
				if strings.Contains(way, "/to/") {
					sh.run("-c", `diff -r to/* "$(ls to)"`).exits(0)
				}
			}
		}
		for i, way := range row.ways {
			fmt.Printf("measured: %s, median of %d: %8.1f ms  %s\n",
				row.work, row.rounds, median(took[i]).Seconds()*1000, way)
		}
	}
}

//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// An overlord that is killed in the middle of a stage changes nothing: the roll-out
// stops where it would have, and nobody runs the order twice.
func TestFleetRollout(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 12)
	var twelve []string
	for i := range 12 {
		twelve = append(twelve, fmt.Sprintf("m%02d", i+1))
	}
	l := s.ledger("order")
	// The first machine makes a directory; the others find that it is there, and fail.
	order := fmt.Sprintf("mkdir %s.first && exec echo $PPID >> %[1]s; %s; exit 1", l.path, l.held())
	c := s.root.start("run", "*", "--canary", "1,25%,100%", "--max-failures", "1", "-o", "json", "--shell", "--", order)
	s.until("the second stage runs", func() bool { return len(l.lines()) == 3 })
	s.overlord.kill()
	s.up()
	l.release()
	a := c.exits(3).tells("the rollout stopped in stage 2 of 3: 2 failed and 1 tolerated: m[02-03]").account(twelve...)
	if a.Counts.Answered != 1 || a.Counts.Failed != 2 || a.Counts.Skipped != 9 {
		t.Errorf("counts %+v; want 1 answered, 2 failed and 9 skipped", a.Counts)
	}
	l.once(3)
	s.root.run("job", "show", a.Job).exits(0).prints("stage 2 of 3: 2 failed, 1 tolerated", "failed: m[02-03]", "skipped: m[04-12]")

	s.await(12)
	// Between two stages, held up by somebody.
	rests := s.ledger("rests")
	c = s.root.start("run", "*", "--batch", "6", "--confirm", "-o", "json", "--shell", "--", rests.command(0))
	c.awaitTells("waits for confirmation")
	job := s.newest()
	s.root.run("job", "pause", job).exits(0).prints("paused by root")
	for range 2 {
		s.overlord.kill()
		s.launch()
		s.answers()
	}
	s.await(12)
	s.root.run("job", "show", job).exits(0).prints("paused by root")
	if n := len(rests.lines()); n != 6 {
		t.Errorf("%d machines ran it before the second stage was confirmed; want 6", n)
	}
	s.root.run("job", "resume", job).exits(0)
	c.exits(0).account(twelve...)
	rests.once(12)
	s.root.run("audit", "verify").exits(0)
}

// newest returns the id of the newest job.
func (s *site) newest() string {
	s.t.Helper()
	var list struct{ Jobs []struct{ Job string } }
	c := s.root.run("job", "list", "--limit", "1", "-o", "json").exits(0)
	if err := json.Unmarshal(c.out.Bytes(), &list); err != nil || len(list.Jobs) != 1 {
		s.t.Fatalf("the newest job: %q, %v", c.out, err)
	}
	return list.Jobs[0].Job
}

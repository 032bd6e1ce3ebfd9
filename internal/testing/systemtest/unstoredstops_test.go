//go:build system

package systemtest_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// wantAudited wants exactly one record of an action on a subject, and that by an actor.
func (s *site) wantAudited(actor, action, subject string) {
	s.t.Helper()
	var actors []string
	s.until(action+" of "+subject+" is audited", func() bool {
		for line := range strings.Lines(s.root.do("audit list -o jsonl --action " + action).out.String()) {
			var r struct{ Actor, Subject string }
			noError(s.t, json.Unmarshal([]byte(line), &r))
			if r.Subject == subject {
				actors = append(actors, r.Actor)
			}
		}
		return len(actors) > 0
	})
	if !slices.Equal(actors, []string{actor}) {
		s.t.Errorf("%s of %s is audited for %q; want once for %s", action, subject, actors, actor)
	}
}

// awaitInFile waits until a file of the site has all the texts.
func (s *site) awaitInFile(name string, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		s.until(name+" has "+text, func() bool {
			content, _ := os.ReadFile(filepath.Join(s.dir, name))
			return strings.Contains(string(content), text)
		})
	}
}

// beginRollout returns when the first machine runs the held command of the ledger.
func (s *site) beginRollout(machines string, l *ledger) (job string) {
	s.t.Helper()
	job = s.root.do("run "+machines+" --delegate --batch 1 --no-turn --async --shell --", l.held()).word()
	s.until("the first stage runs", func() bool { return len(l.lines()) == 1 })
	return job
}

// beginRestingRollout returns when the first machine is done. The next stage begins with job resume.
func (s *site) beginRestingRollout(machines string, l *ledger) (job string) {
	s.t.Helper()
	job = s.beginRollout(machines, l)
	s.root.do("job pause " + job)
	l.release()
	s.root.sees("job show "+job, "1 answered")
	return job
}

func TestFleetUnstoredStopsSurviveARestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*daemon){"SIGTERM": (*daemon).stop, "SIGKILL": (*daemon).kill} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, program.Today(t))
			s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "grace: 1s\n"))
			sub := s.sub(s, "sub")
			sub.minion("sub-1")
			s.minion("m01")
			s.minion("m02")
			revoked := s.minion("m03")
			s.await(4)
			sub.await(1)
			s.root.do("map build")

			alice := s.login("alice")
			bob := s.login("bob")
			ofCancelled := s.ledger("cancelled")
			ofPaused := s.ledger("paused")
			cancelled := s.beginRestingRollout("m01,sub-1", ofCancelled)
			paused := s.beginRollout("m01,sub-1", ofPaused)
			ofBob := s.orderTonight(bob, "m01")
			s.root.do("schedule set paused m01,sub-1 --every 24h -- true")
			s.root.do("schedule set removed m01,sub-1 --every 24h -- true")

			stops := []struct{ line, action, subject string }{
				{line: "job cancel --no-wait " + cancelled, action: "job.cancel", subject: cancelled},
				{line: "job pause " + paused, action: "job.pause", subject: paused},
				{line: "schedule pause paused", action: "schedule.pause", subject: "schedule/paused"},
				{line: "schedule remove removed", action: "schedule.end", subject: "schedule/removed"},
				{line: "maintenance set m02 --for 3h", action: "maintenance.begin", subject: "m02"},
				{line: "operator remove bob", action: "revoked", subject: "operator/bob"},
				{line: "cert revoke m03", action: "revoked", subject: "m03"},
			}
			_, hang := lockedSQLite(s)
			mend := hang()
			defer mend()
			var commands []*command
			for _, stop := range stops {
				commands = append(commands, alice.start(strings.Fields(stop.line)...))
			}
			for _, c := range commands {
				c.exits(1).tells("in force, but not stored yet")
			}
			s.awaitInFile("overlord/stops", cancelled, paused, ofBob, `"paused"`, `"removed"`, "m02", "bob", "m03")

			end(s.overlord)
			revoked.kill()
			mend()
			ofPaused.release()
			s.up()
			s.minion("m03").awaitSaid("revoked")
			s.await(3)

			s.resultsOf(cancelled)
			s.root.sees("job show "+paused, "1 answered").prints("paused")
			forbidden := s.ledger("forbidden")
			bob.try("run m01 --shell --", forbidden.command(0)).tells("revoked")
			s.root.try("run m02 --shell --", forbidden.command(0)).tells("maintenance")

			// The offer that brings this schedule would bring the stopped ones too.
			s.root.do("schedule set later m01,sub-1 --every 24h -- true")
			machines := map[string]*site{"m01": s, "sub-1": sub}
			s.until("the machines keep only the later schedule", func() bool {
				work := slices.Sorted(slices.Values(listKeptWork(machines, ofBob)))
				return slices.Equal(work, []string{"m01:schedule", "sub-1:schedule"})
			})
			ofCancelled.once(1)
			ofPaused.once(1)
			forbidden.once(0)

			for _, stop := range stops {
				s.wantAudited("operator/alice", stop.action, stop.subject)
			}
			s.wantAudited("operator/alice", "job.cancel", ofBob)
			s.root.do("audit verify")
			s.resultsOf(paused)
			ofPaused.once(2)
		})
	}
}

// The parent is away when the sub-overlord and its machine return, so it cannot repeat the stop.
func TestFleetUnstoredStopsSurviveTheRestartOfASubOverlord(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	sub := top.sub(top, "sub")
	agent := sub.minion("sub-1")
	sub.await(1)
	top.root.do("map build")
	agent.kill()
	sub.await(0)

	l := top.ledger("ran")
	cancelled := top.root.waits("sub-1", l, "--delegate")
	refused := top.root.waits("sub-1", l, "--delegate")
	sub.until("both orders wait below", func() bool { return len(sub.openJobs("root")) == 2 })
	_, hang := lockedSQLite(sub)
	mend := hang()
	defer mend()
	top.root.try("job cancel --no-wait " + cancelled)
	top.root.try("maintenance set sub-1 --for 3h")
	sub.awaitInFile("overlord/stops", cancelled, refused)

	top.overlord.kill()
	sub.overlord.kill()
	mend()
	sub.up()
	sub.minion("sub-1")
	sub.await(1)
	sub.awaitNoOpenJob()
	l.once(0)
	sub.wantAudited("overlord/overlord", "job.cancel", cancelled)
}

func TestFleetStandbyRunsNoStageOfACancelledRollout(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 1)
	first := p.hosts[0]
	standby := p.hosts[1]
	agent := first.minion("m02", "--overlord", standby.address)
	_, token := first.token("sub.token", "--role", "overlord", "--name", "sub")
	sub, flags := first.below("sub", "--token-file", token, "--parent", first.address+","+standby.address)
	sub.up(flags...)
	sub.minion("sub-1")
	first.await(3)
	sub.await(1)
	first.root.do("map build")

	ledgers := map[string]*ledger{"m02": first.ledger("direct"), "sub-1": first.ledger("below")}
	jobs := make(map[string]string)
	for machine, l := range ledgers {
		jobs[machine] = first.beginRestingRollout("m01,"+machine, l)
	}

	first.root.do("schedule set lifted m01 --every 24h -- true")

	// The active host exits soon after it has lost the database, unless it knows of no standby.
	standby.overlord.kill()
	first.overlord.kill()
	first.up()
	first.await(3)
	p.server.Stop("immediate")
	for _, job := range jobs {
		first.root.ends(1, "job cancel --no-wait "+job).tells("a standby host that takes over will not know about " +
			"the change")
	}
	first.root.ends(1, "schedule pause lifted").tells("not stored yet")
	first.root.ends(1, "maintenance set m01 --for 3h").tells("not stored yet")
	first.awaitInFile("m02/barred", jobs["m02"])
	sub.awaitInFile("overlord/minion/barred", jobs["sub-1"])

	first.overlord.kill()
	agent.kill()
	p.server.Start()
	standby.up(p.restart[1]...)
	first.minion("m02", "--overlord", standby.address)
	standby.await(3)
	for machine, job := range jobs {
		standby.resultsOf(job)
		standby.root.try("job results -o jsonl " + job).prints("withdrawn").lacks("unreachable")
		ledgers[machine].once(1)
	}
	standby.root.do("schedule resume lifted")
	standby.root.do("maintenance remove m01")

	standby.overlord.kill()
	first.up()
	for _, job := range jobs {
		first.wantAudited("local/root", "job.cancel", job)
	}
	first.root.do("schedule list").prints("active").lacks("paused")
	first.root.do("maintenance list").lacks("m01")
}

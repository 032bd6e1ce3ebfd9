package simtest

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
	rt "dominion/internal/trust/roster/rostertest"
)

// startPairs starts four machines, of which m01 and m02 are one pair, and m03 and m04 another.
func (s *site) startPairs() []*agent {
	agents := s.startAgents(4)
	s.root.do("label set m01,m02 pair=a")
	s.root.do("label set m03,m04 pair=b")
	return agents
}

func TestOnePerShowsStagesAndRefusesEarly(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startPairs()
		s.root.do("run m* --one-per labels.pair --dry-run -- true").prints("stage 1: m[01,03]", "stage 2: m[02,04]")
		s.root.do("run m* --one-per labels.pair --canary 1 --dry-run -o jsonl -- true").prints(`"stage":3`)
		s.root.do("call m* file.write --one-per labels.pair --dry-run content=x path=" + s.path("f")).
			tells("stage 1: m[01,03]")

		s.root.do("label remove m04 pair")
		for line, text := range map[string]string{
			"call m* test.ping --one-per labels.pair":                 "no value for m04",
			"call m01 test.ping --one-per pair":                       "expected group",
			"call m01 test.ping --batch 1 --one-per=":                 "expected a key",
			"call m01 test.ping --one-per labels.pair --wait-for 1h":  "cannot be used with stages",
			"call m01 test.ping --not-after +1h":                      "--batch 100%",
			"call m01 test.ping --not-after +1h --wait-for 1h":        "omit it",
			"call m01 test.ping --batch 1 --not-after +1h --at +2h":   "not after --at",
			"call m01 test.ping --batch 1 --not-after 1999-01-01":     "in the past",
			"schedule set a m01 --every 1h --one-per group test.ping": "a schedule has no stages",
		} {
			before := s.findNewestJob()
			if s.root.ends(2, line).tells(text); s.findNewestJob() != before {
				t.Errorf("%s has made a job", line)
			}
		}
		s.root.do("call m* -x m04 test.ping --one-per labels.pair")
		s.root.do("call m* test.ping --one-per facts.os --dry-run").prints("stage 4: m04")
		s.root.do("call m* test.ping --one-per facts.os")
	})
}

func TestRerunKeepsPartnersApart(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startPairs()
		work := s.ledger("work")
		work.Work = func(machine string) bool { return machine != "m01" }
		s.root.try("run m* --one-per labels.pair --max-failures 4 --shell --", work.Line).exits(3).
			tells("its partner m01 has failed")
		work.ranOn("m01 m03 m04")
		job := s.findNewestJob()

		s.root.try("run m* --rerun "+job+" --batch 2 --shell --", work.Line).exits(2).tells("had --one-per labels.pair")
		s.root.try("job rerun "+job+" --batch 2 --max-failures 4 --shell --", work.Line).exits(3).
			tells("keeping the job's --one-per", "its partner m01 has failed")
		work.ranOn("m01 m03 m04")

		work.Work = nil
		s.root.do("job rerun "+job+" --shell --", work.Line)
		work.ranOn("m01 m02 m03 m04")
	})
}

func TestRerunHoldsThePartnerOfAnUnknown(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		agents := s.startPairs()
		work := s.slowLedger("work", 10*time.Second)
		c := s.root.start("run m01,m02 --one-per labels.pair --max-failures 2 --shell --", work.Line)
		s.Until("m01 works", func() bool { return len(work.Runs()) == 1 })
		agents[0].Kill()
		s.minion("m01")
		c.exits(3).tells("its partner m01 has an unknown outcome")

		job := s.findNewestJob()
		s.root.try("job rerun "+job+" --shell --", work.Line).tells("left out m02, because the job may have left")
		work.ranOn("m01")
		s.root.do("job rerun "+job+" --include-unknown --shell --", work.Line)
		work.ranOn("m01 m02")
	})
}

func TestUnhealthyPartnerCountsAsFailed(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		agents := s.startPairs()
		c, change := s.root.startChange("run m* --one-per labels.pair --max-failures 4 --pause 30s")
		agents[0].failService("db.service")
		c.exits(3).tells("its partner m01 has failed")
		s.root.try("job rerun "+s.findNewestJob()+" --shell --", change.Line).tells("failed the health check again")
		change.ranOn("m01 m03 m04")
	})
}

func TestPartnersInMaintenanceAndHiddenOnes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", `- {operators: ann, methods: "*", read: facts, targets: m01}`)
		agents := s.startPairs()
		s.root.do("maintenance m04 --for 1h")
		work := s.ledger("work")
		const line = "run m03,m04 --one-per labels.pair --during-maintenance --shell --"
		s.root.try(line, work.Line).exits(3).tells("its partner m04 is in maintenance")
		s.root.do("maintenance m03 --for 1h")
		s.root.do(line, work.Line)
		work.ranOn("m03 m04")

		s.root.do("group set pair-a m01,m02")
		ann := s.login("ann")
		ann.do("call m01 test.ping --one-per group=pair-*")
		defer agents[1].Host.Cut(memnet.Reset)()
		for _, key := range []string{"labels.pair", "group=pair-*"} {
			ann.ends(3, "call m01 test.ping --one-per "+key).tells("a partner may be down").neverTells("m02").lacks("m02")
		}
	})
}

func TestNoStageBeginsAfterTheLimit(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(4)
		work := s.slowLedger("work", 40*time.Second)
		s.root.try("run m* --batch 1 --not-after +1m --shell --", work.Line).exits(3).
			tells("2 of 4 machines skipped", "has passed before stage 3 of 4")
		work.ranOn("m01 m02")
		job := s.findNewestJob()

		s.root.try("job rerun "+job+" --not-after +10s --shell --", work.Line).exits(3).tells("before stage 2 of 2")
		s.root.do("job rerun "+job+" --shell --", work.Line).tells("so the rerun has none")
		work.once(4)

		for name, delay := range map[string]func(job string){
			"pause":   func(job string) { s.root.do("job pause " + job); s.bubble.Pass(2 * time.Minute) },
			"restart": func(string) { s.Kill(); s.bubble.Pass(2 * time.Minute); s.Up() },
		} {
			work := s.slowLedger(name, 10*time.Second)
			job := s.root.do("run m* --batch 1 --not-after +1m --async --shell --", work.Line).word()
			s.Until("m01 works", func() bool { return len(work.Runs()) == 1 })
			delay(job)
			s.root.ends(3, "job watch "+job).tells("3 of 4 machines skipped")
			work.ranOn("m01")
			s.Await(4)
		}

		// A time of day follows the start, however far ahead that is.
		start := time.Now().AddDate(0, 0, 3).Format(time.DateOnly)
		job = s.root.do("call m* test.ping --batch 1 --not-after 04:00 --at", start+" 02:00").word()
		limit, err := time.ParseInLocation(time.DateTime, start+" 04:00:00", time.Local)
		noError(t, err)
		s.root.do("job show " + job).prints("--not-after " + limit.UTC().Format(time.RFC3339))
	})
}

func TestLimitsHoldThroughAnApproval(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		agents := s.startPairs()
		alice, bob := s.login("alice"), s.login("bob")
		rt.WriteKey(alice.home, "alice")
		rt.WriteKey(bob.home, "bob")
		const lines = `{operators: alice, methods: '*', targets: '*', approvals: 1, approvers: ops}`
		_, err := s.Conn.ProposeRoster(t.Context(), nil, rt.First(s.Pin, lines))
		noError(t, err)
		s.bubble.Settle()

		type request struct{ Job, Request string }
		ask := func(work *ledger) request {
			const line = "run m01,m03,m04 --one-per labels.pair --not-after +10m --async -o jsonl --shell --"
			return decode[request](alice.do(line, work.Line))[0]
		}
		early, late := s.ledger("early"), s.ledger("late")
		first, second := ask(early), ask(late)

		agents[1].stop()
		bob.do("approve --yes " + first.Request)
		s.root.sees("job list -o jsonl", first.Job)
		s.root.ends(3, "job watch "+first.Job).tells("its partner m02 is offline")
		early.ranOn("m03 m04")

		s.bubble.Pass(10 * time.Minute)
		if c := bob.try("approve --yes " + second.Request); c.status == 0 {
			t.Errorf("approved too late: %s", c)
		}
		s.bubble.Pass(time.Minute)
		late.once(0)
	})
}

func TestEachCommandWithStagesHasTheLimits(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startPairs()[1].stop()
		list := s.write("list.yaml", "- call: test.ping\n")
		s.root.do("schedule set ping m01,m03 --every 1h test.ping")
		for _, line := range []string{
			"copy " + list + " m01,m03:" + s.makeDir("to") + "/",
			"script " + s.write("script", "#!/bin/sh\n") + " m01,m03",
			"schedule run ping",
			"steps " + list + " m01,m03",
		} {
			s.root.ends(3, line+" --one-per labels.pair --not-after +1h").tells("its partner m02 is offline", "1 of 2")
			s.bubble.Pass(time.Second) // Jobs are sorted by their time.
		}

		job := s.findNewestJob()
		s.minion("m02")
		s.Await(4)
		s.root.do("job rerun " + job + " --not-after +2h --steps " + list).tells("--one-per labels.pair --not-after")
	})
}

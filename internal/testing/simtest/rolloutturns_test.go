package simtest

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
)

func TestRolloutsTakeTurnsAcrossARestart(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		first, second, urgent := s.writePatchFile("first"), s.writePatchFile("second"), s.writePatchFile("urgent")
		firstJob := s.root.do("steps " + first.path + " m01,m02 --batch 1 --async").word()
		first.awaitPatching(1)
		s.bubble.Pass(time.Second)

		// The stages of the two have no machine in common, but the rollouts have.
		command := s.root.start("steps " + second.path + " m02,m03 --batch 1")
		waitsFor := "waits for job " + firstJob + " of root"
		s.Until("the command says so", func() bool { return strings.Contains(command.err.String(), waitsFor) })
		secondJob := decode[struct{ Job string }](s.root.do("job list --limit 1 -o jsonl"))[0].Job
		s.root.do("steps " + second.path + " m02,m03 --batch 1 --dry-run").neverTells("waits for")

		s.Kill()
		s.Up()
		s.Await(3)
		s.bubble.Pass(10 * time.Second)
		second.drain.once(0)
		s.root.do("job show " + secondJob).prints(waitsFor)
		s.root.do("job show -o jsonl " + secondJob).prints(`"waits_for":"job ` + firstJob)

		urgent.patch.Release()
		s.root.do("steps " + urgent.path + " m02 --batch 1 --no-turn")
		s.root.do("audit list --action job.no-turn").prints("job.no-turn", "root")

		// The maintenance begins while the stage waits, and counts when its turn comes.
		s.root.do("maintenance m02 --for 1h")
		first.patch.Release()
		second.patch.Release()
		s.root.try("job watch "+secondJob).exits(3).tells("m02", "maintenance")
		second.drain.once(1)
		command.wait().exits(3)
	})
}

func TestMissingCleanupStopsARolloutInItsPause(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(5)
		begin := func(l drainList, machines string) string {
			return s.root.do("steps --async --batch 1 --pause 1m " + l.path + " " + machines).word()
		}
		sharing, apart := s.writeDrainList("a", 0, s.ledger("undrain")), s.writeDrainList("b", 0, s.ledger("undrain"))
		stopped, finishing := begin(sharing, "m02,m03"), begin(apart, "m04,m05")
		s.bubble.Pass(10 * time.Second)

		s.root.ends(3, "steps --batch 1 "+s.write("bad.yaml", "- run: 'true'\n- {run: 'false', always: true}")+" m01,m02")
		s.root.ends(3, "job watch "+stopped).tells("is missing on m01")
		s.root.do("job watch " + finishing)
		sharing.drain.once(1)
	})
}

func TestStageIsNotOverWhileAnOfflineMachineMayWork(t *testing.T) {
	for _, link := range []string{"machine", "sub-overlord"} {
		t.Run(link, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.start(1)
				low := s.sub("low")
				below := low.minion("low-1")
				low.Await(1)
				s.root.do("map build")
				l := s.heldLedger("work")
				const line = "run low-1,m01 --delegate --batch 1 --ignore-unreachable --timeout 1h --async --shell --"
				job := s.root.do(line, l.Line).word()
				s.Until("the first stage runs", func() bool { return len(l.Runs()) == 1 })

				var heal func()
				if link == "machine" {
					heal = below.Host.Cut(memnet.Reset)
				} else {
					heal = low.Host.CutLink(s.Host.Host, memnet.Reset)
				}
				s.bubble.Pass(2 * time.Minute)
				l.once(1)

				heal()
				l.Release()
				s.root.do("job watch " + job)
				l.once(2)
			})
		})
	}
}

func TestNextStageWaitsForTheMachinesOfARestartedSubOverlord(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		low.minion("low-1")
		slow := low.minion("low-2")
		low.Await(2)
		s.root.do("map build")
		l := s.heldLedger("work")
		job := s.root.do("run low-1,low-2 --delegate --batch 1 --timeout 10m --async --shell --", l.Line).word()
		s.Until("the first stage runs", func() bool { return len(l.Runs()) == 1 })

		s.bubble.Settle()
		heal := slow.Host.Cut(memnet.Reset)
		low.Kill()
		low.Up()
		l.Release()
		s.root.sees("job show "+job, "low-1, 1 answered")
		s.bubble.Pass(5 * time.Second)
		heal()
		s.root.do("job watch " + job)
		l.once(2)
	})
}

package simtest

import (
	"regexp"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
)

// startLiveTree starts a top, and the sites east and west.
func startLiveTree(top *site) (east, west *site) {
	top.start(0)
	return top.sub("east"), top.sub("west")
}

// enrol starts a permanent machine of any name, and waits for its session.
func (s *site) enrol(name string) *agent {
	s.t.Helper()
	return s.createPool(s.root, "--name "+name).start(name)
}

func TestSilentSiteKeepsItsMachinesAcrossARestart(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("far1")
		west.enrol("far2")
		top.root.do("label set far* rack=7")
		east.Down()
		top.restart()
		top.root.sees("call far2 test.ping", "far2")

		top.root.do("map build")
		top.root.ends(3, "call far* test.ping -o json").account("far1", "far2")
		top.root.try("status").lacks("has left")
	})
}

func TestLabelledNameChangesItsBranchOnlyByAConfirmation(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("db1")
		east.enrol("twin")
		top.root.do("label set db1 env=prod")
		west.enrol("twin")
		top.root.ends(3, "call twin test.ping").tells("different keys")

		east.root.do("machines remove db1")
		west.enrol("db1")
		top.restart()
		top.root.sees("call west test.ping", "west")
		ran := top.ledger("ran")
		top.root.try("run db* --shell --", ran.Line).exits(4).tells("claim the name of another machine: db1")
		top.root.do("schedule set often db* --every 10s --shell --", top.ledger("never").Line)
		top.root.sees("schedule show often", "another machine has or had this name")
		if west.keepsSchedule("db1") {
			t.Error("the machine in the other branch has the schedule")
		}

		top.root.do("machines confirm db1 --site west")
		top.root.do("run db* --shell --", ran.Line).neverTells("left out")
		ran.once(1)

		top.root.do("machines confirm twin --site east")
		top.root.do("run twin --dry-run -- true").prints("east").lacks("west")
	})
}

func TestBuildOfTheMapGivesNoGroupToANewMachine(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		rack := west.sub("rack")
		east.enrol("db1")
		top.root.do("group set prod db1")
		top.root.do("map build")
		east.root.do("machines remove db1")
		rack.enrol("db1")

		const confirm = "machines confirm db1 --site rack"
		ran := top.ledger("ran")
		for _, build := range []string{"map build --append", "map build"} {
			top.root.do(build)
			top.root.do(build + " --map given")
			top.restart()
			top.root.sees("call rack test.ping", "rack")
			top.root.try("run @prod --shell --", ran.Line).exits(3).tells("dominion " + confirm)
			top.root.try("run @prod --map given --shell --", ran.Line)
			top.root.try("func --delegate @prod call command run", ran.Line)
		}
		ran.ranOn("")

		top.root.do("__complete machines confirm d").prints("db1")
		top.root.do("__complete machines confirm db1 --site r").prints("rack")
		top.root.try("machines confirm db1 --site east").tells("no site named east has reported")
		top.root.do(confirm).prints("confirmed db1 at rack")
		top.root.do(confirm).prints("nothing changed")
		top.root.do("audit list --action map.confirm").prints("db1")

		top.restart()
		top.root.sees("call rack test.ping", "rack")
		top.root.do("run @prod --shell --", ran.Line).neverTells("left out")
		top.root.do("func --delegate @prod call test ping").prints("db1")
		top.root.do("run @prod --map given -- true")
		top.root.try("status").lacks("confirm")
		ran.once(1)
	})
}

func TestFuncAndAGivenMapReachOnlyTheirMap(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLiveTree(top)
		east.enrol("far1")
		top.root.do("map build")
		top.root.do("map build --map given")
		east.enrol("far2")

		top.root.do("call far* test.ping -o json").neverTells("left out").account("far1", "far2")
		top.root.do("call far* test.ping -o json --map given").account("far1")
		top.root.ends(4, "func far* call test ping").tells("add --delegate")
		top.root.do("func --delegate far* call test ping").prints("far1").lacks("far2").tells("they are missing from " +
			"the map: far2")
		top.root.do("map show --built").prints("far1").lacks("far[1,2]")
	})
}

func TestEphemeralMachineNeverTakesAPermanentName(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("app9")
		top.createPool(top.root, "--name app* --ephemeral 10s").launchAs("app9", "above")
		top.root.sees("cert pending -o json", "below a sub-overlord has this name")
		top.root.try("cert sign app9").tells("below a sub-overlord has this name")

		west.createPool(west.root, "--name app* --ephemeral 10s").startAs("app9", "beside")
		top.bubble.Settle()
		top.root.do("run app* --dry-run -- true").prints("east").lacks("west")
	})
}

func TestRetiredMachineReturnsAsItWas(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		p := s.createPool(s.root, "--name app* --ephemeral 10s --label env=test --label open=yes")
		app := p.start("app1")
		s.root.do("label set app1 env=prod")
		s.root.do("label remove app1 open")
		s.root.do("group set leader app1,m01")
		app.Kill()
		p.awaitRetired("app1")
		s.root.do("call @leader test.ping -o json").neverTells("left out").account("m01")
		s.root.do("label list").lacks("app1")
		s.root.ends(3, "call @leader,app1 test.ping")

		p.start("app1")
		s.root.do("label list app1").prints("prod").lacks("open")
		s.root.ends(4, "call app*!@leader test.ping")
	})
}

func TestGoodbyeStopsNoRolloutButALossDoes(t *testing.T) {
	for _, level := range []string{"top", "below"} {
		for how, runs := range map[string]int{"goodbye": 2, "loss": 1} {
			t.Run(level+"/"+how, func(t *testing.T) {
				simulate(t, func(_ *testing.T, top *site) {
					at, _ := startLiveTree(top)
					if level == "top" {
						at = top
					}
					p, ran := at.createPool(at.root, "--name ci* --ephemeral 1h"), top.ledger("ran")
					p.start("ci1")
					leaving := p.start("ci2")
					p.start("ci3")
					top.bubble.Settle()

					rollout := top.root.start("run ci* --batch 1 --pause 20s --shell --", ran.Line)
					top.Until("the first stage has run", func() bool { return len(ran.Runs()) == 1 })
					if how == "loss" {
						leaving.Kill()
					} else {
						leaving.stop()
					}
					rollout.wait().tells("ci2")
					ran.once(runs)
				})
			})
		}
	}
}

func TestEndOfAMaintenanceNamesWhoStays(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		s.away("m02")
		s.root.do("maintenance m* --for 1h --reason patch")
		s.root.do("maintenance m02 --for 2h --reason repair")
		s.root.do("maintenance m* --end").prints("ended the maintenance of m01\n", "still in another maintenance: m02\n")
		s.root.ends(4, "machines remove m* --offline --yes").prints("m02: it is in maintenance")
	})
}

func TestRestoreWaitsForNoFormerInstance(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		p := s.createPool(s.root, "--name n* --ephemeral 10s")
		former := []*agent{p.start("n1"), p.start("n2"), p.start("n3")}
		time.Sleep(time.Minute)
		s.root.do("backup backup.tar.gz")
		for _, instance := range former {
			instance.stop()
		}
		p.start("n4")

		s.Kill()
		s.restore("--replace").exits(0)
		s.Up()
		s.Await(2)
		s.root.do("recover").prints("--keep " + p.id)
		s.root.do("recover --confirm --keep " + p.id)
		p.awaitRetired("n1")
		time.Sleep(time.Minute)
		s.root.do("events").lacks("outage")
		p.start("n5")
	})
}

func TestSilentSiteDefeatsNoExclusion(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("web1")
		west.enrol("web2")
		top.root.do("group set db east")
		heal := east.Host.CutLink(top.Host.Host, memnet.Reset)
		east.root.do("group set db web1")
		east.Down()
		heal()
		top.Await(1)

		ran := top.ledger("ran")
		top.root.try("run web*!@db --wait-for 1h --shell --", ran.Line).exits(3).tells(undecidedNote)
		top.root.ends(3, "label set web* -x @db rack=7").tells(undecidedNote)
		top.root.do("label list").prints("web2").lacks("web[1,2]")
		top.root.try("schedule set often web*!@db --every 10s --shell --", ran.Line).tells("east", "web1")
		east.Up()
		time.Sleep(time.Minute)
		job := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(top.root.do("job list -o json").word())
		top.root.try("job rerun "+job+" --", ran.Line).exits(2).tells("web1 may be in a group that the job excludes")
		ran.once(1)
	})
}

func TestBuildDuringAnOutageGivesNoNameAway(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("db1")
		top.root.do("group set db db1")
		west.enrol("db1")
		east.Down()
		top.Await(1)
		top.root.do("map build").tells("db1 is not routed")
		top.root.ends(3, "call @db test.ping")
		top.root.ends(3, "func @db call test ping")
	})
}

func TestNewcomerAtTheTopInheritsNothingFromBelow(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		east.enrol("db1")
		top.root.do("group set db db1")
		top.createPool(top.root, "--name db1").launchAs("db1", "above")
		top.root.sees("cert pending -o json", "below a sub-overlord has this name")
		top.root.do("cert sign db1 --replace")
		top.bubble.Settle()
		top.root.ends(3, "call @db test.ping").tells("different keys")
		top.root.do("machines remove db1")
		top.root.do("call @db test.ping -o json").account("db1")

		east.root.do("machines remove db1")
		west.enrol("web1")
		top.root.ends(3, "machines rename web1 db1").tells("labels or groups of a former machine")
	})
}

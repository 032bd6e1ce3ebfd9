package simtest

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/target"
)

// siteLife has web1 at the top, web2 at east, web3 at deep below east, and web4 at west. A schedule covers web*.
type siteLife struct {
	*site
	east, deep, west *site
	agents           map[string]*agent
	runs             *ledger
}

func startSiteLife(top *site) *siteLife {
	top.start(0)
	f := &siteLife{site: top, east: top.subLikeTop("east"), west: top.subLikeTop("west"), runs: top.ledger("tick")}
	f.deep = f.east.subLikeTop("deep")
	f.agents = map[string]*agent{
		"web1": top.enrolWith("web1", "", ""), "web2": f.east.enrolWith("web2", "", "env=prod"),
		"web3": f.deep.enrolWith("web3", "", ""), "web4": f.west.enrolWith("web4", "", ""),
	}
	top.bubble.Settle()
	top.root.do("schedule set tick web* --every 10s --shell --", f.runs.Line)
	return f
}

// listRunning returns the machines that run the schedule within half a minute, after the news has spread.
func (f *siteLife) listRunning() string {
	f.bubble.Settle()
	before := f.runs.Runs()
	f.bubble.Pass(30 * time.Second)

	counts := make(map[string]int)
	for _, name := range f.runs.Runs() {
		counts[name]++
	}
	for _, name := range before {
		counts[name]--
	}
	var running []string
	for name, n := range counts {
		if n > 3 {
			f.t.Errorf("%s has run the schedule %d times in three periods", name, n)
		}
		if n > 0 {
			running = append(running, name)
		}
	}
	slices.Sort(running)
	return strings.Join(running, " ")
}

// wantSchedule wants exactly these machines to run the schedule, and schedule show to name them.
func (f *siteLife) wantSchedule(machines string) {
	f.t.Helper()
	running := f.listRunning()
	shown, err := target.Unfold(decode[struct{ Machines string }](f.root.do("schedule show tick -o json"))[0].Machines)
	noError(f.t, err)
	if running != machines || strings.Join(shown, " ") != machines {
		f.t.Errorf("the schedule runs on %q, and names %q; want %q", running, shown, machines)
	}
}

// restartAt starts a machine's agent again with other overlords, and with a token of the last.
func (f *siteLife) restartAt(name string, overlords ...*site) {
	f.t.Helper()
	last := overlords[len(overlords)-1]
	cfg := minion.Config{State: f.agents[name].State, TokenFile: last.createPool(last.root, "--name "+name).file}
	for _, s := range overlords {
		cfg.Overlords = append(cfg.Overlords, s.Address)
	}
	f.agents[name].stop()
	f.agents[name] = last.minionWith(name, cfg)
}

// move follows the manual, except for the removal of the old record.
func (f *siteLife) move(name string, from, to *site) {
	f.t.Helper()
	f.restartAt(name, from, to)
	f.bubble.Settle()
	if strings.Contains(to.root.do("cert pending").out.String(), name) {
		to.root.do("cert sign --replace " + name)
	}
	to.Until(name+" is connected", func() bool { return to.machine(name).GetConnected() })
	f.restartAt(name, to)
	to.Until(name+" is back", func() bool { return to.machine(name).GetConnected() && !from.machine(name).GetConnected() })
}

// rebuild starts a site again at its address, with a fresh state directory.
func (f *siteLife) rebuild(s *site) {
	f.t.Helper()
	c := s.Settings()
	noError(f.t, os.RemoveAll(c.State))
	c.Token = f.root.do("token create --role overlord --replace --name " + c.Name).word()
	s.Up()
	s.Until(c.Name+" has a parent", func() bool { return f.root.try("ping "+c.Name).status == 0 })
}

func TestMachineMovesBetweenAnyTwoOverlordsAndKeepsTheTopsLabels(t *testing.T) {
	for _, isPinned := range []bool{true, false} {
		simulate(t, func(_ *testing.T, top *site) {
			f := startSiteLife(top)
			selected := "web2"
			if isPinned {
				top.root.do("label set web2 role=shop")
				top.root.do("group set shops web2")
				selected = `@shops --where labels.role=="shop"`
			}

			from := f.east
			for i, to := range []*site{f.west, top, f.deep, f.east, f.deep, top, f.east} {
				f.move("web2", from, to)
				moved := "web2 is enrolled at " + to.config.Name + ", so it keeps its key"
				from.root.do("machines remove web2 --dry-run").prints(moved)
				removal := from.root.do("machines remove web2").prints(moved)
				if i == 0 {
					removal.prints("env=prod", "go on excluding web2")
				}

				f.wantSchedule("web1 web2 web3 web4")
				top.root.wantReach(reach{target: selected, ran: "web2"})
				top.root.try("status").lacks("has left", "is excluded")
				from = to
			}
		})
	}
}

func TestMovedMachineKeepsItsMaintenanceAtTheTop(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		top.root.do("maintenance set web1 --for 3h --reason moving")
		f.move("web1", top, f.west)
		top.root.do("machines remove web1* --yes").prints("MOVED")
		top.root.do("maintenance list").prints("web1", "moving")
	})
}

func TestMaintenanceDuringAMoveSaysThatSchedulesMayRun(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		top.root.do("label set web2 role=shop")
		f.wantSchedule("web1 web2 web3 web4")
		f.restartAt("web3", f.deep, f.west) // It can still be told.
		f.move("web1", top, f.west)
		f.move("web2", f.east, f.west)
		top.root.ends(3, "maintenance set web[1-4] --for 1h").prints("any schedule on web[1,2]: not connected")

		top.root.do("machines remove web1")
		f.east.root.do("machines remove web2")
		if got := f.listRunning(); got != "" {
			f.t.Errorf("the schedule runs on %q during the maintenance", got)
		}
	})
}

func TestMaintenanceNamesTheRunOfAMachineThatItsSiteCannotReach(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.wantSchedule("web1 web2 web3 web4")
		f.agents["web3"].stop()
		f.bubble.Pass(15 * time.Second) // The others have reported the next slot, so its run is open.
		top.root.ends(3, "maintenance set web2,web3 --for 1h").prints("on web3 (could not be notified)")
	})
}

func TestMovedMachineStaysExcludedByItsOldRoute(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.east.root.do("group set middle web3")
		f.deep.root.do("maintenance set web3 --for 2h --reason disk")
		f.move("web3", f.deep, f.west)
		f.deep.root.do("machines remove web3")
		if got := f.listRunning(); got != "web1 web2 web4" {
			f.t.Errorf("the schedule runs on %q during the maintenance of web3", got)
		}
		top.root.do("maintenance list").prints("web3", "disk")

		top.root.do("maintenance remove web3")
		f.wantSchedule("web1 web2 web3 web4")
		top.root.wantReach(reach{target: "web*!@middle", ran: "web1 web2 web4"}).tells("web3")
		top.root.do("group remove middle web3")
		top.root.wantReach(reach{target: "web*!@middle", ran: "web1 web2 web3 web4"})

		f.move("web2", f.east, f.west)
		top.root.do("machines remove east").lacks("MAY RUN")
	})
}

func TestOnlyTheRemovalOfAnOfflineMachineSparesItsKey(t *testing.T) {
	for name, step := range map[string]func(f *siteLife){
		"revoked": func(f *siteLife) {
			f.move("web2", f.east, f.west)
			f.east.root.do("cert revoke web2").lacks("MOVED")
		},
		"removed while it is connected": func(f *siteLife) {
			f.restartAt("web2", f.east, f.west)
			f.bubble.Settle()
			f.east.root.do("machines remove web2").lacks("MOVED")
		},
		"removed before it enrols elsewhere": func(f *siteLife) {
			f.agents["web2"].stop()
			f.east.root.do("machines remove web2").lacks("MOVED")
			f.bubble.Settle()
			f.restartAt("web2", f.west)
			f.agents["web2"].awaitSaid("this key was revoked")
			f.west.root.do("cert list").lacks("web2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				f := startSiteLife(top)
				step(f)
				f.wantSchedule("web1 web3 web4")
			})
		})
	}
}

func TestRemovalAtACutOffSiteDoesNotLockAMovedMachineOut(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.move("web2", f.east, f.west)
		top.Down()
		f.bubble.Settle()
		f.east.root.do("machines remove web2").prints("the key of web2 at other overlords")
		top.Up()

		f.bubble.Pass(2 * time.Minute)
		f.wantSchedule("web1 web2 web3 web4")
		f.east.root.try("status").lacks("only this overlord refuses")
	})
}

func TestRemovingASiteStopsItsWholeBranch(t *testing.T) {
	for _, tt := range []struct{ line, prints, left string }{
		{line: "machines remove east", prints: "overlords below it: deep", left: "web1 web4"},
		{line: "cert revoke overlord/east", prints: "overlords below it: deep", left: "web1 web4"},
		{line: "machines remove deep", prints: "the route through this sub-overlord to web3", left: "web1 web2 web4"},
	} {
		t.Run(tt.line, func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				f := startSiteLife(top)
				f.wantSchedule("web1 web2 web3 web4")
				top.root.do(tt.line).prints(tt.prints).lacks("MAY RUN")
				f.wantSchedule(tt.left)
				top.root.do("ping *")
			})
		})
	}
}

func TestRemovingASiteNamesWhatItCannotReach(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		f := startSiteLife(top)
		f.wantSchedule("web1 web2 web3 web4")
		local := f.deep.ledger("local")
		top.login("alice").do("run web3 --at +10m --context alice --overlord "+f.deep.Address+" --shell --", local.Line)
		f.bubble.Settle()
		f.east.silence(f.deep)
		top.root.ends(3, "machines remove east").prints("MAY RUN", "on deep,web3 (could not be notified)")
		if got := f.listRunning(); got != "web1 web3 web4" {
			t.Errorf("the schedule runs on %q; want it only on the machine that was named, and outside the branch", got)
		}

		f.deep.Up() // It learns of the revocation from its parent.
		f.bubble.Pass(2 * time.Minute)
		f.wantSchedule("web1 web4")
		f.bubble.Pass(10 * time.Minute)
		local.once(0)
	})
}

func TestMachinesOfARebuiltSiteAreUnreachableUntilTheyReturn(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.east.enrolWith("web5", "", "").stop()
		f.east.enrolWith("web6", "", "").stop()
		f.east.enrolWith("web7", "", "").stop()
		top.bubble.Pass(11 * time.Second) // A run of the schedule begins, and awaits them.
		top.silence(f.east)
		f.rebuild(f.east)
		top.restart()
		f.bubble.Pass(5 * time.Minute)

		top.root.wantReach(reach{target: "web*", ran: "web1 web3 web4", unreachable: "web2 web5 web6 web7"})
		top.root.ends(3, "ping web*").tells("it has not re-enrolled at east")
		top.root.do("machines web2").prints("unreachable")
		top.root.ends(3, "maintenance set web7 --for 1h").prints("MAY RUN")
		top.root.try("status").prints("4 machines have not enrolled again at their rebuilt sites: web[2,5-7]")
		top.root.ends(1, "cert revoke web5").tells("dominion machines remove web5")
		f.wantSchedule("web1 web3 web4")

		f.east.root.do("cert sign web2")
		f.east.root.do("label set web2 env=prod")
		top.root.ends(3, "machines remove web5").prints("MAY RUN", "on web5 (could not be notified)")
		top.root.ends(3, "machines remove web6,web7 --yes").prints("MAY RUN", "on web[6,7] (could not be notified)")
		top.restart()
		f.bubble.Pass(time.Minute)
		f.wantSchedule("web1 web2 web3 web4")
		top.root.wantReach(reach{target: "web*", ran: "web1 web2 web3 web4"})
		top.root.try("status").lacks("rebuilt")
	})
}

func TestMachinesOfARebuiltSiteEscapeNoExclusion(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.west.enrolWith("web5", "", "")
		f.west.root.do("label set web4 env=prod")
		top.root.do("group set prod * --dynamic --where", `"env" in labels`)
		f.bubble.Pass(time.Minute)
		top.root.wantReach(reach{target: "web*!@prod", ran: "web1 web3 web5"})

		top.silence(f.west)
		f.rebuild(f.west)
		for _, name := range []string{"web4", "web5"} {
			f.west.root.sees("cert pending", name)
			f.west.root.do("cert sign " + name)
		}
		top.root.try("run web*!@prod -- true").lacks("4")

		top.restart()
		f.bubble.Pass(2 * time.Minute)
		for _, target := range []string{"web*!@prod", "web* --where !has(labels.env)"} {
			top.root.wantReach(reach{target: target, ran: "web1 web3 web5"})
		}
		f.wantSchedule("web1 web2 web3 web4 web5")
		top.root.do("status").lacks("rebuilt")
		f.west.root.do("label list").prints("web4", "prod")

		f.west.root.do("label remove web4 env")
		f.west.restart()
		f.bubble.Pass(time.Minute)
		top.root.wantReach(reach{target: "web*!@prod", ran: "web1 web3 web4 web5"})
	})
}

func TestRebuiltDeepSiteKeepsItsMachines(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.east.silence(f.deep)
		f.rebuild(f.deep)
		f.bubble.Pass(time.Minute)
		top.root.wantReach(reach{target: "web*", ran: "web1 web2 web4", unreachable: "web3"}).within(time.Second)

		f.deep.root.do("cert sign web3")
		f.bubble.Pass(time.Minute)
		f.wantSchedule("web1 web2 web3 web4")
	})
}

func TestSiteThatIsRebuiltBelowAnotherParentKeepsItsMachines(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		f.east.silence(f.deep)
		f.deep.Settings().Parent = f.east.Settings().Parent
		f.rebuild(f.deep)
		f.bubble.Pass(2 * time.Minute)
		top.root.wantReach(reach{target: "web*", ran: "web1 web2 web4", unreachable: "web3"})
		top.root.do("machines web3").lacks("east")

		f.deep.root.do("cert sign web3")
		f.bubble.Pass(time.Minute)
		f.wantSchedule("web1 web2 web3 web4")
		top.root.wantReach(reach{target: "web*,deep", ran: "deep web1 web2 web3 web4"})
	})
}

func TestTopRevokesAndRemovesTheMachinesOfSites(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		top.root.ends(1, "cert revoke deep").tells("dominion cert revoke overlord/deep")
		top.root.ends(4, "machines remove web[2-9]* --offline-for 1h").tells(
			"there: dominion machines remove web2 --offline-for 1h", "there: dominion machines remove web4 --offline-for 1h\n")
		top.root.do("cert revoke web3 --dry-run").prints("the key of web3")
		f.wantSchedule("web1 web2 web3 web4")

		f.deep.root.do("token create --name web3")
		top.root.do("cert revoke web3 --reason stolen")
		f.agents["web3"].awaitSaid("stolen")
		f.deep.root.do("token list").lacks("0 of 1")
		f.wantSchedule("web1 web2 web4")

		top.root.do("group set shops web1,web2")
		top.silence(f.east)
		top.root.ends(3, "machines remove web2").tells("east")
		top.root.do("group show shops").lacks("2")
		f.east.Up()
		f.bubble.Pass(time.Minute)
		f.wantSchedule("web1 web4")
		f.east.root.do("label list").lacks("prod")
		top.root.do("status").lacks("web2")
	})
}

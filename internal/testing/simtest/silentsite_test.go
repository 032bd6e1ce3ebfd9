package simtest

import (
	"database/sql"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/memnet"
)

// startTwoSites starts web1 at the top, web2 and web3 at the site east, and web4 at the site west. Only east says
// that web2 has env=prod, and only web3 lacks the tier gold.
func startTwoSites(top *site) (east *site) {
	top.start(0)
	east, west := top.subLikeTop("east"), top.subLikeTop("west")
	top.enrolWith("web1", "gold", "")
	east.enrolWith("web2", "gold", "env=prod")
	east.enrolWith("web3", "iron", "")
	west.enrolWith("web4", "gold", "")

	top.root.do("group set prod * --dynamic --where", `labels.env == "prod"`)
	east.root.do("group set eastern web2")
	east.root.do("group set fast web* --dynamic --where", `facts.site.tier == "gold"`)
	west.root.do("group set western web4")
	top.bubble.Settle()
	return east
}

// silence stops a direct sub-overlord, and waits until the top has noticed.
func (s *site) silence(low *site) {
	s.t.Helper()
	low.Down()
	s.Until(low.config.Name+" is away", func() bool { return !s.machine(low.config.Name).GetConnected() })
}

// ranOn wants exactly these machines, separated by blanks, to have run the command.
func (l *ledger) ranOn(machines string) {
	l.t.Helper()
	if got := slices.Compact(l.Runs()); !slices.Equal(got, strings.Fields(machines)) {
		l.t.Errorf("%q ran on %q; want %q", l.Line, got, machines)
	}
}

// reach is what an order for a target must do. Its words and machines are separated by blanks.
type reach struct{ target, ran, unreachable string }

func (u *user) wantReach(want reach) *command {
	t, ran := u.site.t, u.site.ledger(want.target)
	t.Helper()
	c := u.try("run "+want.target+" -o json --shell --", ran.Line)
	ran.ranOn(want.ran)

	var unreachable []string
	var counted int
	for _, a := range decode[account](c) {
		counted += a.Counts.Unreachable
		for _, r := range a.Results {
			if r.Status == "unreachable" {
				unreachable = append(unreachable, r.Machine)
			}
		}
	}
	status := 0
	if want.unreachable != "" {
		status = 3
	}
	if c.status != status || strings.Join(unreachable, " ") != want.unreachable || counted != len(unreachable) {
		t.Errorf("exit status %d; want %d, with %q unreachable: %s", c.status, status, want.unreachable, c)
	}
	return c
}

// The last record of web2 keeps it out of a target that excludes it, so then only web3 is unknown.
func TestUnknownMachinesCountAsUnreachableAndTheOthersGetTheOrder(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.silence(startTwoSites(top))
		for _, want := range []reach{
			{target: `web* --where facts.site.tier=="gold"`, ran: "web1 web4", unreachable: "web2 web3"},
			{target: `web* --where !has(labels.env)`, ran: "web1 web4", unreachable: "web3"},
			{target: "web*!@prod", ran: "web1 web4", unreachable: "web3"},
			{target: "web* -x @eastern", ran: "web1 web4", unreachable: "web3"},
			{target: "@fast,web1", ran: "web1", unreachable: "web2 web3"},
			{target: "web*!@fast", ran: "web1 web4", unreachable: "web2 web3"},
		} {
			top.root.wantReach(want).tells("east")
		}

		top.root.ends(3, `ping web* --where facts.site.tier=="gold" -o json`).account("web1", "web2", "web3", "web4")
		top.root.ends(3, `machines web* --where facts.site.tier=="gold" -o json`).tells("east")
		top.root.ends(3, "label set web*!@prod rack=7").tells("east")
		top.root.try("label list -o json").lacks("web3", "web[1,3,4]")
	})
}

func TestUnknownMachineGetsNothingWhenItsSiteReturns(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east := startTwoSites(top)
		top.silence(east)

		ran := top.ledger("ran")
		order := top.root.start("run web*!@prod --wait-for 2m --shell --", ran.Line)
		east.Up()
		east.Await(2)
		time.Sleep(time.Minute)
		order.exits(3)
		ran.ranOn("web1 web4")
	})
}

func TestInclusionFollowsTheLastRecordsOfASilentSite(t *testing.T) {
	for _, when := range []string{"at once", "after a restart of the top"} {
		t.Run(when, func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				east := startTwoSites(top)
				top.silence(east)
				if when != "at once" {
					top.restart()
					top.Await(2)
				}

				var waiting []*ledger
				for _, target := range []string{"@prod", "@eastern", `web* --where labels.env=="prod"`} {
					top.root.wantReach(reach{target: target, unreachable: "web2"}).tells("east")
					ran := top.ledger("waiting")
					top.root.do("run "+target+" --async --wait-for 1h --shell --", ran.Line)
					waiting = append(waiting, ran)
				}
				top.root.wantReach(reach{target: "@western", ran: "web4"})

				east.Up()
				for _, ran := range waiting {
					top.bubble.Within(5*time.Minute, "the order arrives", func() bool { return len(ran.Runs()) > 0 })
				}
				top.bubble.Settle()
				for _, ran := range waiting {
					ran.ranOn("web2")
				}
			})
		})
	}
}

func TestWhatTheTopSettlesIsNeverUnknown(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east := startTwoSites(top)
		top.root.do("label set web2,web3 env=prod")
		top.root.do("label set web1,web4 env=test")
		top.root.do("group set spared web2,web3")
		top.silence(east)

		for _, target := range []string{
			"web*!@prod", "web*!@spared", `web* --where labels.env!="prod"`,
			`web* --where labels.env=="test"&&facts.site.tier=="gold"`, `web1,web4 --where facts.site.tier=="gold"`,
		} {
			top.root.wantReach(reach{target: target, ran: "web1 web4"})
		}
	})
}

const excludingPolicy = `
- {operators: alice, methods: "*", targets: "*!@prod"}
- {operators: bob, methods: "*", targets: "*", when: '!has(labels.env)'}
- {operators: "*", read: "*", targets: "*"}
`

func TestLabelOfASiteTakesARightAway(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		for _, name := range []string{"alice", "bob"} {
			u, ran := top.login(name), top.ledger(name)
			u.try("run web2 --shell --", ran.Line).tells("denied")
			u.do("run web3 --shell --", ran.Line)
			ran.ranOn("web3")
			top.root.ends(3, "policy check "+name+" web2 command.shell").prints("denied")
		}

		top.silence(east) // Rights follow the last records.
		for _, name := range []string{"alice", "bob"} {
			top.root.ends(3, "policy check "+name+" web2 command.shell").prints("denied")
			top.root.do("policy check " + name + " web3 command.shell")
		}
	})
}

func TestLabelsAndGroupsOfASiteGiveNoRight(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", `
- {operators: alice, methods: "*", targets: "@prod"}
- {operators: alice, methods: "*", targets: "@eastern"}
- {operators: alice, methods: "*", targets: "*", when: 'has(labels.env)'}
- {operators: alice, read: "*", targets: "*"}
`)
		startTwoSites(top)
		top.root.do("group set eastern web1")
		alice, ran := top.login("alice"), top.ledger("ran")
		alice.try("run web2 --shell --", ran.Line).tells("denied")
		ran.ranOn("")

		top.root.do("label set web2 env=prod")
		alice.do("run web2 --shell --", ran.Line)
		ran.ranOn("web2")
	})
}

func TestWaitingWorkLosesARightByTheLabelOfASite(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		east.away("east-1")
		east.away("east-2")
		top.bubble.Settle()

		alice, bob := top.login("alice"), top.login("bob")
		ledgers := []*ledger{top.ledger("alice"), top.ledger("bob"), top.ledger("scheduled")}
		alice.do("run east-* --async --wait-for 1h --shell --", ledgers[0].Line)
		bob.do("run east-* --async --wait-for 1h --shell --", ledgers[1].Line)
		alice.do("schedule set often east-* --every 10s --shell --", ledgers[2].Line)

		east.root.do("label set east-1 env=prod")
		top.bubble.Settle()
		east.minion("east-1")
		east.minion("east-2")
		time.Sleep(time.Minute)
		for _, ran := range ledgers {
			ran.ranOn("east-2")
		}
	})
}

func TestWaitingWorkOutlastsMissingRecords(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		alice, waiting, scheduled := top.login("alice"), top.ledger("waiting"), top.ledger("scheduled")
		top.silence(east)
		alice.do("run web3 --async --wait-for 1h --shell --", waiting.Line)
		alice.do("schedule set often web3 --every 10s --shell --", scheduled.Line)

		top.Down()
		top.forgetRecords()
		top.Up()
		time.Sleep(time.Minute)
		top.root.ends(3, "policy check alice web3 command.shell")

		east.Up()
		top.bubble.Within(5*time.Minute, "the order and the schedule run", func() bool {
			return len(waiting.Runs()) > 0 && len(scheduled.Runs()) > 0
		})
	})
}

// The top stores its directory once a second, so a restart may lose a machine for which an order waits.
func TestWaitingOrderLosesARightOnAMachineThatTheStoredDirectoryLacks(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		east, _ := startDeepSite(top)
		west := top.subLikeTop("west")
		east.enrolWith("late1", "gold", "")
		east.enrolWith("late2", "gold", "")
		top.bubble.Settle()
		alice, ran := top.login("alice"), top.ledger("ran")
		top.silence(east)
		job := alice.do("run late* --async --wait-for 1h --shell --", ran.Line).word()

		top.Down()
		top.editMeta(`UPDATE site_rows SET value = replace(value, 'late[1,2],', '')
			WHERE id = 'east' AND value LIKE '%late[1,2],%'`)
		east.Up()
		east.root.do("label set late1 env=prod")
		east.Until("late1 is back", func() bool { return east.machine("late1").GetConnected() })

		// A site that hangs delays the survey of the tree, but not the order for east.
		heal := east.Host.CutLink(top.Host.Host, memnet.Reset)
		top.Up()
		top.Until("west is back", func() bool { return top.machine("west").GetConnected() })
		defer west.Host.Cut(memnet.Silence)()
		heal()

		top.root.ends(3, "job watch "+job+" -o json").prints("denied")
		ran.ranOn("late2")
	})
}

func TestDeadSiteAlertsTheDestinationsOfItsMachines(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.enableHooks()
		top.config.Presence.After = settings.Duration(2 * time.Second)
		east := startTwoSites(top)
		top.root.do("group set listed web3")
		top.root.do("group set unaffected web1,web4")

		destinations := make(map[string]*inbox.Web)
		for _, group := range []string{"listed", "prod", "eastern", "unaffected", "western"} {
			destinations[group] = inbox.NewWebOn(t, top.listenOutside(), nil)
			top.root.do("alert add webhook --stored --config overlord.yaml --name", group, "--group", group,
				destinations[group].URL)
		}

		east.Kill()
		time.Sleep(3 * time.Minute)
		for group, web := range destinations {
			if want := group != "unaffected" && group != "western"; web.Has("east") != want {
				t.Errorf("the destination for @%s got %v; want an alert about east: %t", group, web.Posts(), want)
			}
		}
	})
}

// forgetRecords gives a stopped overlord an older store, which has no records of its sites.
func (s *site) forgetRecords() {
	s.t.Helper()
	s.editMeta("DELETE FROM site_records_rows")
}

// editMeta runs a statement on the store of a stopped overlord, and wants it to change a row.
func (s *site) editMeta(statement string) {
	s.t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(s.State, "store.db"))
	noError(s.t, err)
	defer db.Close()

	result, err := db.ExecContext(s.t.Context(), statement)
	noError(s.t, err)
	if n, _ := result.RowsAffected(); n == 0 {
		s.t.Fatalf("%s changed no row", statement)
	}
}

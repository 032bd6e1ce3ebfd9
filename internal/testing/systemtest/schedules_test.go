//go:build system

package systemtest_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

// nightly is a fleet of three machines with a schedule for 2:30 in Berlin. m02 has a clock of its own.
type nightly struct {
	*site
	clocks [2]*clock.Clock
	agents map[string]*daemon
	runs   map[string]int // Each machine should have so many lines in its ledger.
}

func (y *nightly) passTo(t time.Time) {
	d := t.Sub(y.clocks[0].Now())
	for _, c := range y.clocks {
		c.Pass(d)
	}
}

func (y *nightly) switchOn(name string) {
	own := *y.site
	if name == "m02" {
		own.env = []string{y.clocks[1].Env()}
	}
	y.agents[name] = own.minion(name)
}

func (y *nightly) switchOff(name string) {
	y.agents[name].stop()
	delete(y.agents, name)
}

// awaitRuns waits until the machines have ended exactly their runs.
func (y *nightly) awaitRuns() {
	y.t.Helper()
	for name, agent := range y.agents {
		y.until(name+" has run", func() bool {
			ended := strings.Count(agent.said(), "step ended")
			unfinished, _ := os.ReadDir(y.dir + "/" + name + "/steps")
			return ended >= y.runs[name] && len(unfinished) == 0
		})
		if got := len(y.ledger(name + ".ran").lines()); got != y.runs[name] {
			y.t.Fatalf("at %v, %s has run %d times; want %d", y.clocks[0].Now(), name, got, y.runs[name])
		}
	}
}

// slotOf returns the first moment of a day at which Berlin's clocks show 2:30 or more.
func slotOf(day time.Time) time.Time {
	for day.Hour()*60+day.Minute() < 150 {
		day = day.Add(30 * time.Minute)
	}
	return day.UTC()
}

func (y *nightly) passNight(day time.Time) {
	y.passTo(slotOf(day))
	for name := range y.agents {
		y.runs[name]++
	}
	y.awaitRuns()
	if !y.overlord.hasEnded() {
		y.until("the results have arrived", func() bool {
			s, err := y.conn.Schedule(y.t.Context(), "nightly")
			return err == nil && len(s.Runs) > 0 && s.Runs[0].Slot.Equal(slotOf(day)) &&
				s.Runs[0].Counts.Answered == len(y.agents)
		})
	}
	if day.AddDate(0, 0, 1).Sub(day) != 24*time.Hour {
		y.passTo(slotOf(day).Add(time.Hour))
		time.Sleep(2 * time.Second) // A second run would start now.
		y.awaitRuns()
	}
}

// makeTrouble lets something happen on the day after a night.
func (y *nightly) makeTrouble(after int) {
	switch after {
	case 1:
		y.overlord.kill()
	case 8:
		y.up()
		y.until("the week's results have arrived", func() bool {
			s, _ := y.conn.Schedule(y.t.Context(), "nightly")
			return len(s.Runs) == 8 && s.Runs[0].Counts.Answered == 3
		})
	case 9, 10:
		y.clocks[1].Wrong(map[int]time.Duration{9: 240 * time.Hour, 10: -30 * time.Hour}[after])
		y.root.sees("events --open", "schedules do not run")
		y.clocks[1].Wrong(0)
		y.until("m02 trusts its clock", func() bool {
			return !strings.Contains(y.root.run("events", "--open").out.String(), "schedules do not run")
		})
	case 11:
		y.switchOff("m03")
	case 13:
		y.root.sees("events --open", "schedule-nightly").prints("m03", "was missed")
		y.switchOn("m03")
		y.runs["m03"]++ // It makes up for one of the two nights.
		y.root.sees("events", "was OK")
	case 14:
		if got := y.root.do("events --limit 1000").out.String(); strings.Count(got, "was missed") != 1 {
			y.t.Errorf("want one event for a missed run:\n%s", got)
		}
	}
	y.awaitRuns()
}

func TestFleetScheduleRunsOnceEachNight(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	y := &nightly{agents: make(map[string]*daemon), runs: make(map[string]int)}
	y.clocks = [2]*clock.Clock{clock.New(t, waitsDivided), clock.New(t, waitsDivided)}
	day := time.Date(time.Now().Year()+1, time.March, 20, 0, 0, 0, 0, berlin)
	y.passTo(day.Add(12 * time.Hour))
	y.site = newSite(t, program.Clock(t), y.clocks[0].Env())
	y.up("--autosign", "m*")
	for _, name := range []string{"m01", "m02", "m03"} {
		y.switchOn(name)
	}
	y.await(3)
	alice, nights := y.login("alice"), night.Or(14, 366)
	alice.do("schedule set nightly m* --zone Europe/Berlin --until 2y --shell --cron", "30 2 * * *", "--",
		"echo ran >>"+y.dir+"/$DOMINION_MACHINE.ran")
	for n := 1; n <= nights; n++ {
		y.passNight(day.AddDate(0, 0, n))
		y.makeTrouble(n)
	}
	log := y.root.do("audit list --limit 10000").out.String()
	if got := strings.Count(log, " schedule.run "); got != nights {
		t.Errorf("the audit log has %d runs; want %d", got, nights)
	}
	y.root.do("audit verify")
	y.root.do("schedule show nightly -o json").prints(`"missed": 1,`)
	t.Logf("runs in %d nights: %v", nights, y.runs)
	y.checkRevocationLasts(day.AddDate(0, 0, nights))
}

// checkRevocationLasts goes beyond the end of alice's certificate and of its revocation, which m03 never hears of.
func (y *nightly) checkRevocationLasts(day time.Time) {
	y.switchOff("m03")
	y.root.do("cert revoke operator/alice").prints("MAY RUN", "m03")
	for n := 1; n < 100; n += 14 {
		y.passTo(slotOf(day.AddDate(0, 0, n)))
		time.Sleep(time.Second) // The agents look at their clocks.
	}
	y.overlord.stop()
	y.switchOff("m01")
	y.switchOn("m01")
	y.switchOn("m03")
	y.until("m03 refuses to run", func() bool {
		y.passTo(y.clocks[0].Now().Add(9 * time.Hour))
		time.Sleep(time.Second)
		return strings.Contains(y.agents["m03"].said(), "lease has expired")
	})
	y.up()
	y.root.do("schedule list").prints("revoked")
	y.awaitRuns()
}

func TestFleetScheduleReachesANewSiteAfterAKill(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.root.do("schedule set ping *-1,m* --every 10s --steps " + s.write("steps.yaml", "- call: test.ping"))
	s.overlord.kill()
	s.up()
	s.sub(s, "low").minion("low-1")
	s.root.sees("schedule show ping", "2 ok; job").prints("low-1")
}

func TestFleetRemovalEndsAScheduledCommand(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.sub(s, "low").minion("low-1")
	seconds, find := naps(t, 600)
	s.login("bob").do("schedule set x * --every 10s -- sleep " + seconds)
	s.until("both run", func() bool { return len(find()) == 2 })
	s.root.do("operator remove bob")
	s.until("both have ended", func() bool { return len(find()) == 0 })
}

func TestFleetFullDiskMissesRunsWithoutAnAuditAlarm(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	disk := smalldisk.New(t, "8m")
	s.minion("m01", "--state", disk+"/m01")
	s.await(1)
	s.root.do("schedule set x m01 --every 10s test.ping")
	if os.WriteFile(disk+"/fill", make([]byte, 8<<20), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
	s.root.sees("schedule show x", "1 missed; job")
	s.root.do("events").prints("no space left")
	s.root.do("audit verify --fleet")
}

//go:build system

package systemtest_test

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// fleetState is a state in which a stop could get lost.
type fleetState struct {
	title   string
	isBelow bool // isBelow puts the machines below a sub-overlord.
	// enter reaches the state, and gives the stop at the worst moment. It returns the way out.
	enter func(x *stateTrial) (leave func())
	stops []recheck.Kind // stops has the work that the state itself takes away.
}

var fleetStates = []fleetState{
	{
		title: "machine cloned", enter: (*stateTrial).cloneMachines,
		stops: []recheck.Kind{recheck.TimedOrder, recheck.Schedule},
	},
	{
		title: "machine reverted", enter: (*stateTrial).revertMachines,
		stops: []recheck.Kind{recheck.Terminal, recheck.Tunnel, recheck.LaterStep},
	},
	{
		title: "overlord on hold", enter: (*stateTrial).holdOverlord,
		stops: []recheck.Kind{recheck.QueuedCall, recheck.Terminal, recheck.Tunnel},
	},
	{
		title: "sub-overlord on hold", enter: (*stateTrial).holdOverlord, isBelow: true,
		stops: []recheck.Kind{recheck.QueuedCall, recheck.Terminal, recheck.Tunnel, recheck.LaterStep},
	},
	{
		title: "overlord reverted", enter: (*stateTrial).revertOverlord,
		stops: []recheck.Kind{recheck.QueuedCall, recheck.Terminal, recheck.Tunnel},
	},
}

// brake is a way to stop bob's work.
type brake struct {
	title  string
	apply  func(*waitingFleet)
	spares []recheck.Kind
}

var brakes = []brake{
	{title: "each its own command", apply: func(f *waitingFleet) {
		for _, j := range f.openJobs("bob") {
			f.root.run("job", "cancel", "--no-wait", j.Job) // It may have closed since.
		}
		f.root.do("rule remove @web never")
		f.root.do("schedule stop rare")
	}},
	{title: "none", spares: recheck.Kinds(), apply: func(f *waitingFleet) { f.root.change("group set other " + f.bystanders()) }},
	{title: "operator removed", apply: func(f *waitingFleet) { f.root.change("operator remove bob") }},
	{
		title: "maintenance", spares: []recheck.Kind{recheck.Terminal, recheck.Tunnel, recheck.Rule},
		apply: func(f *waitingFleet) { f.root.change("maintenance --delegate @web --for 1h") },
	},
}

// Every kind of work meets every state, alone and with each way to stop it.
func TestFleetStopArrivesInEveryState(t *testing.T) {
	t.Parallel()
	for row, state := range fleetStates {
		for column, b := range brakes {
			if !night.Samples(row, len(fleetStates), column, len(brakes)) {
				continue
			}
			t.Run(state.title+", "+b.title, func(t *testing.T) {
				t.Parallel()
				x := newStateTrial(t, state, b)
				x.beginWork()
				leave := state.enter(x)
				x.awaitStops(x.isStopped)
				x.checkSpared()
				leave()
				x.checkLedgers()
			})
		}
	}
}

func TestFleetWaitingTableHasEachState(t *testing.T) {
	t.Parallel()
	table, rule := "| kind |", "|---|"
	for _, state := range fleetStates {
		table, rule = table+" "+state.title+" |", rule+"---|"
	}

	table += "\n" + rule + "\n"
	for _, k := range recheck.Kinds() {
		table += "| " + string(k) + " |"
		for _, state := range fleetStates {
			switch {
			case !slices.Contains(state.stops, k):
				table += " stays |"
			case k == recheck.Schedule:
				table += " pauses |"
			default:
				table += " stops |"
			}
		}
		table += "\n"
	}

	page, err := os.ReadFile("../../../docs/reference/waiting.md")
	if err != nil || !strings.Contains(string(page), "\n\n"+table+"\n") {
		t.Errorf("docs/reference/waiting.md (%v) lacks this table:\n%s", err, table)
	}
}

// stateTrial is one state with one brake, on a fleet of its own.
type stateTrial struct {
	*waitingFleet
	fault    fleetState
	brake    brake
	at       *site     // at is the overlord of all machines.
	subjects []*member // subjects are connected, and have all work but the waiting call.
	offline  *member
	rows     []*work
}

func newStateTrial(t *testing.T, state fleetState, b brake) *stateTrial {
	f := &waitingFleet{clock: clock.New(t, 1)}
	f.site = newSite(t, program.Clock(t), f.clock.Env())
	f.up("--autosign", "a-*", "--config", f.write("overlord.yaml", "policy: "+f.write("policy.yaml", bobsPolicy)))
	x, prefix := &stateTrial{waitingFleet: f, fault: state, brake: b, at: f.site}, "a"
	if state.isBelow {
		x.at, prefix = f.sub(f.site, "low"), "low"
	}

	canary := &member{name: prefix + "-by", at: x.at, place: connected, bystander: true}
	x.offline = &member{name: prefix + "-off", at: x.at, place: switchedOff}
	x.subjects = []*member{
		{name: prefix + "-on", at: x.at, place: connected},
		{name: prefix + "-tty", at: x.at, place: connected, streams: true},
		{name: prefix + "-step", at: x.at, place: connected, steps: true},
	}
	for _, m := range append([]*member{canary, x.offline}, x.subjects...) {
		f.join(m)
	}

	f.bob, f.admin = f.loginPerson("bob"), f.root
	f.awaitSessions(f.members, true)
	f.root.do("map build")
	f.root.change("group set web " + listOf(f.members))
	for _, m := range x.subjects { // On one host, a later copy would kill the commands of the original as its own.
		x.at.copyState(m.agent, m.name, m.name+"-clone")
	}
	return x
}

// beginWork gives each kind of work to one machine that the trial watches.
func (x *stateTrial) beginWork() {
	for _, row := range works {
		if row.away {
			x.offline.agent.kill()
			x.awaitSessions([]*member{x.offline}, false)
		}

		w := row.begin(x.waitingFleet)
		w.kind = row.kind
		w.on = slices.DeleteFunc(w.on, func(m *member) bool { return !row.away && !slices.Contains(x.subjects, m) })
		x.rows = append(x.rows, w)
		if row.away {
			x.until("the call waits", func() bool {
				return slices.ContainsFunc(x.at.openJobs("bob"), func(j *apipb.Job) bool { return j.Job == w.job })
			})
		}
	}
}

func (x *stateTrial) isBraked(k recheck.Kind) bool { return !slices.Contains(x.brake.spares, k) }

func (x *stateTrial) isStopped(k recheck.Kind) bool {
	return x.isBraked(k) || slices.Contains(x.fault.stops, k)
}

func (x *stateTrial) cloneMachines() (leave func()) {
	var clones []*daemon
	for _, m := range x.subjects {
		clone := x.at.minion(m.name+"-clone", "--name", m.name)
		clones, m.pids = append(clones, clone), append(m.pids, strconv.Itoa(clone.pid()))
	}
	for _, m := range x.subjects {
		x.at.root.sees("minions --state cloned", m.name)
	}
	x.brake.apply(x.waitingFleet)

	return func() {
		twin := x.subjects[0].name + "-clone"
		x.until("the clone has heard the same", func() bool {
			return !x.at.keepsSchedule(twin) && x.at.keepsRules(twin) != x.isBraked(recheck.Rule)
		})
		for _, clone := range clones {
			clone.kill()
		}
		x.at.forgetClones(x.clock)
	}
}

func (x *stateTrial) revertMachines() (leave func()) {
	for _, m := range x.subjects {
		x.at.copyState(m.agent, m.name, m.name+"-snapshot")
	}
	x.brake.apply(x.waitingFleet)
	x.awaitStops(x.isBraked)

	for _, m := range x.subjects {
		x.at.revertState(m.agent, m.name)
	}
	x.awaitSessions(x.subjects, false)
	for _, m := range x.subjects {
		x.switchOn(m)
	}
	x.awaitSessions(x.subjects, true)
	return func() {}
}

// holdOverlord later keeps all jobs, so that only the brake can have stopped them.
func (x *stateTrial) holdOverlord() (leave func()) {
	x.at.root.do("backup backup.tar.gz")
	x.at.overlord.kill()
	x.at.restore("--replace").exits(0)
	x.at.launch()
	x.at.answers()
	x.until("all overlords are connected", func() bool { return !x.fault.isBelow || x.machine("low").GetConnected() })
	x.awaitSessions(x.subjects, true)
	x.brake.apply(x.waitingFleet)
	return func() { x.endHold(true) }
}

func (x *stateTrial) revertOverlord() (leave func()) {
	x.copyState(x.overlord, "overlord", "overlord-snapshot")
	x.brake.apply(x.waitingFleet)
	x.awaitStops(x.isBraked)
	x.revertToHold()
	x.awaitSessions(x.subjects, true)
	return func() { x.endHold(!x.isBraked(recheck.WaitingCall)) }
}

func (x *stateTrial) endHold(keepsJobs bool) {
	var flags []string
	held := regexp.MustCompile(`(?m)^job +(\S+) to be`).FindAllStringSubmatch(x.at.root.do("recover").out.String(), -1)
	for _, match := range held {
		if keepsJobs {
			flags = append(flags, "--keep", match[1])
		}
	}

	if x.fault.isBelow {
		_, file := x.token("recover.token", "--role", "overlord", "--name", "low")
		flags = append(flags, "--token-file", file)
	}
	x.at.root.endHold(flags...)
}

// isOnMachine reports whether a machine has work, and means to go on with it.
func (x *stateTrial) isOnMachine(w *work) bool {
	switch m := w.on[0]; {
	case w.goesOn != nil:
		return w.goesOn(m)
	case w.kind == recheck.TimedOrder:
		return x.at.keepsTimed(m.name, w.job)
	case w.kind == recheck.LaterStep && !hasFiles(x.at.dir, m.name+"/steps/"+w.job):
		return false
	default:
		return w.held && !m.dropped(w.job)
	}
}

func (x *stateTrial) awaitStops(isStopped func(recheck.Kind) bool) {
	for _, w := range x.rows {
		if isStopped(w.kind) {
			x.until("the "+string(w.kind)+" stops", func() bool { return !x.isOnMachine(w) })
		}
	}
}

func (x *stateTrial) checkSpared() {
	for _, w := range x.rows {
		if w.goesOn != nil && !x.isStopped(w.kind) && !x.isOnMachine(w) {
			x.t.Errorf("the %s has stopped", w.kind)
		}
	}
}

// checkLedgers lets all orders become due. Each must have run once, unless it was stopped.
func (x *stateTrial) checkLedgers() {
	x.switchOn(x.offline)
	x.awaitSessions(x.members, true)
	x.ledger("busy").release()
	x.ledger("first").release()
	x.clock.Pass(15 * time.Second) // An agent waits so long after its start before it runs an overdue order.
	x.clock.Wrong(timedIn)

	for _, w := range x.rows {
		if w.job == "" {
			continue
		}

		m, want := w.on[0], 1
		if x.isStopped(w.kind) {
			want = 0
		}
		r := x.resultsOf(w.job)[m.name]
		if got := m.runs(w.ran); got != want {
			x.t.Errorf("the %s ran %d times; want %d; it is %s: %s", w.kind, got, want, r.Status, r.Reason)
		}
	}
}

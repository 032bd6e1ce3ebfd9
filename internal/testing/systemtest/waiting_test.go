//go:build system

package systemtest_test

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/sys/await"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/target"
)

// change is a column of the table: one way in which a ground changes.
type change struct {
	title  string
	ground recheck.Ground
	// apply makes the change while the machines are in their places. It returns the commands that it gave with
	// -o json, which must name the machines that they did not reach.
	apply func(f *waitingFleet) []*command
	// hits reports whether the change forbids a kind of work on a machine.
	hits func(k recheck.Kind, m *member) bool
	code string // code is in the result of a call that it ends.
	// cancels reports whether it also ends commands that have started.
	cancels bool
	// restarts reports whether the overlord starts again, which cuts all streams.
	restarts bool
}

func hitsAll(recheck.Kind, *member) bool          { return true }
func hitsSubjects(_ recheck.Kind, m *member) bool { return !m.bystander }

func once(line string) func(*waitingFleet) []*command {
	return func(f *waitingFleet) []*command { return []*command{f.root.change(line + " -o json")} }
}

// onSubjects gives a command for each machine that is no bystander, at its own overlord.
func onSubjects(line string) func(*waitingFleet) []*command {
	return func(f *waitingFleet) (given []*command) {
		for _, m := range f.where(func(m *member) bool { return !m.bystander }) {
			given = append(given, m.at.root.change(line+" -o json "+m.name))
		}
		return given
	}
}

func (f *waitingFleet) bystanders() string {
	return listOf(f.where(func(m *member) bool { return m.bystander }))
}

var changes = []change{
	{
		title: "operator revoked", ground: recheck.OperatorRevoked, code: "revoked",
		hits: hitsAll, apply: once("cert revoke operator/bob"),
	},
	{
		title: "operator removed", ground: recheck.OperatorRevoked, code: "revoked",
		hits: hitsAll, apply: once("operator remove bob"), cancels: true,
	},
	{
		title: "machine revoked", ground: recheck.MachineRevoked, code: "revoked",
		hits: hitsSubjects, apply: onSubjects("cert revoke"),
	},
	{
		title: "machine removed", ground: recheck.MachineRevoked, code: "revoked",
		hits: hitsSubjects, apply: onSubjects("minions remove"),
	},
	{
		title: "sub-overlord revoked or removed", ground: recheck.OverlordRevoked, code: "revoked",
		hits: func(_ recheck.Kind, m *member) bool { return !strings.HasPrefix(m.name, "a-") },
		apply: func(f *waitingFleet) []*command {
			return append(once("cert revoke overlord/low")(f), once("minions remove far")(f)...)
		},
	},
	{
		title: "policy", ground: recheck.RightWithdrawn, code: "denied",
		hits: func(k recheck.Kind, m *member) bool { return k == recheck.Rule || !m.bystander },
		apply: func(f *waitingFleet) []*command {
			f.setPolicy("- {operators: bob, methods: '*', targets: '" + f.bystanders() + "'}\n")
			return nil
		},
	},
	{
		title: "team", ground: recheck.RightWithdrawn, code: "denied",
		hits: func(k recheck.Kind, m *member) bool { return k == recheck.Rule || !m.bystander },
		apply: func(f *waitingFleet) []*command {
			const lines = "- {operators: bob, methods: '*', targets: '*by*'}\n- {teams: ops, methods: '*', targets: '*'}\n"
			f.setPolicy(lines + "- {team: ops, members: bob}")
			f.setPolicy(lines + "- {team: ops, members: ann}")
			return nil
		},
	},
	{
		title: "a freeze begins", ground: recheck.Freeze, code: "denied",
		hits: func(k recheck.Kind, m *member) bool { return k != recheck.Rule && !m.bystander },
		apply: func(f *waitingFleet) []*command {
			begins := time.Now().Add(8 * time.Second).Format(time.RFC3339)
			f.setPolicy("- {operators: bob, methods: '*', targets: '*by*'}\n" +
				`- {operators: bob, methods: '*', targets: '*', when: 'now < timestamp("` + begins + `")'}`)
			return nil
		},
	},
	{
		title: "static group", ground: recheck.RightWithdrawn, code: "denied", hits: hitsSubjects,
		apply: func(f *waitingFleet) []*command { f.root.change("group set web " + f.bystanders()); return nil },
	},
	{
		title: "dynamic group", ground: recheck.RightWithdrawn, code: "denied", hits: hitsSubjects,
		apply: func(f *waitingFleet) []*command { f.root.change("group set web *by* --dynamic"); return nil },
	},
	{
		title: "label", ground: recheck.RightWithdrawn, code: "denied", hits: hitsSubjects,
		apply: func(f *waitingFleet) []*command {
			f.root.change("label set " + listOf(f.members) + " team=web")
			f.root.change(`group set web * --dynamic --where labels.team=="web"`)
			f.root.change("label set --delegate * -x *by* team=db")
			return nil
		},
	},
	{
		title: "roster", ground: recheck.RosterChanged, code: "denied", hits: hitsSubjects,
		apply: func(f *waitingFleet) []*command {
			const lines = "[{operators: bob, methods: '*', targets: '*by*'}, {operators: alice, methods: '*', targets: '*'}]"
			f.publish(rt.Next(rt.First(f.pin, openLine), "policy", lines))
			return nil
		},
	},
	{
		title: "maintenance", ground: recheck.Maintenance, code: "denied",
		hits:  func(k recheck.Kind, m *member) bool { return k != recheck.Rule && !k.Interactive() && !m.bystander },
		apply: once("maintenance --delegate *-* -x *by* --for 1h"),
	},
	{
		title: "job cancelled", ground: recheck.Cancellation, code: "cancelled", cancels: true,
		hits: func(k recheck.Kind, m *member) bool {
			return k != recheck.Rule && k != recheck.Schedule && (!m.streams || !m.bystander)
		},
		apply: func(f *waitingFleet) (given []*command) {
			for _, j := range f.openJobs("bob") {
				if !strings.HasSuffix(j.Target, "bytty") {
					given = append(given, f.root.do("job cancel --no-wait -o json "+j.Job))
				}
			}
			return given
		},
	},
	{
		title: "restore, then `recover`", ground: recheck.Cancellation, code: "cancelled", cancels: true, restarts: true,
		hits: func(k recheck.Kind, _ *member) bool { return k != recheck.Rule },
		apply: func(f *waitingFleet) []*command {
			busy := f.openJobs("root")[0].Job // Its end would let the queued calls of a machine that is away begin.
			f.copyByHand()
			f.token("token", "--name", "x")
			f.overlord.kill()
			f.shell(putBackByHand)
			f.launch()
			f.answers()
			f.until("low is back", func() bool { return f.machine("low").GetConnected() })
			f.awaitSessions(f.where(func(m *member) bool { return m.place == connected }), true)
			f.root.endHold("--keep", busy)
			return nil
		},
	},
}

// work is a row of the table: one kind of work of bob's, on all machines that can have it.
type work struct {
	kind recheck.Kind
	on   []*member
	job  string  // job is empty for streams and rules.
	ran  *ledger // ran is nil for them too.
	held bool    // held reports whether the machines themselves keep it.
	// goesOn reports whether a stream or rule is still there on a machine.
	goesOn func(*member) bool
	jobs   map[*member]string // jobs holds those of the streams.
}

func takesOrders(m *member) bool  { return !m.streams && !m.released && !m.steps }
func takesStreams(m *member) bool { return m.streams }

// order gives a command of bob's that writes to a ledger of its own.
func (f *waitingFleet) order(on []*member, flags string) *work {
	w := &work{on: on, ran: f.ledger(strings.ReplaceAll(on[0].name+flags, " ", ""))}
	w.job = f.bob.do("run --delegate --async --timeout 1h --shell "+flags+" "+listOf(on)+" --", w.ran.command(0)).word()
	return w
}

// timedIn is when timed orders are due. It is less than clocks may differ, so moving the clock refuses no order.
const timedIn = 4 * time.Minute

func (f *waitingFleet) orderTimed(on []*member) *work {
	w := f.order(on, "--at +"+timedIn.String())
	for _, m := range on {
		f.until(m.name+" keeps the order", func() bool { return m.at.keepsTimed(m.name, w.job) })
	}
	w.held = true
	return w
}

// openStreams opens a stream to each machine that takes them. open returns whether the stream's command still runs.
func (f *waitingFleet) openStreams(method string, open func(m *member) func() bool) *work {
	w := &work{on: f.where(takesStreams), jobs: make(map[*member]string)}
	alive := make(map[*member]func() bool)
	for _, m := range w.on {
		alive[m] = open(m)
		for _, j := range f.openJobs("bob") {
			if j.Method == method && j.Target == m.name {
				w.jobs[m] = j.Job
			}
		}
	}
	w.goesOn = func(m *member) bool { return alive[m]() }
	return w
}

// works begins each kind of work, in this order. It is called before the machines leave, or with away after that.
var works = []struct {
	kind  recheck.Kind
	away  bool
	begin func(f *waitingFleet) *work
}{
	{kind: recheck.LaterStage, begin: func(f *waitingFleet) *work {
		on := f.where(takesOrders)
		w := f.order(on, "--canary 1,50% --confirm")
		f.until("the canary has run", func() bool { return len(w.ran.lines()) == 1 })
		w.on = slices.DeleteFunc(on, func(m *member) bool { return m.runs(w.ran) > 0 })
		return w
	}},
	{kind: recheck.QueuedCall, begin: func(f *waitingFleet) *work {
		on, busy := f.where(takesOrders), f.ledger("busy")
		f.admin.do("run --delegate --async --timeout 1h --shell "+listOf(on)+" --", busy.held())
		f.until("the machines are busy", func() bool { return len(busy.lines()) == len(on) })
		w := f.order(on, "--wait-for 2h") // Waiting keeps the job open while its machines are away.
		w.held = true
		return w
	}},
	{kind: recheck.TimedOrder, begin: func(f *waitingFleet) *work { return f.orderTimed(f.where(takesOrders)) }},
	{kind: recheck.Terminal, begin: func(f *waitingFleet) *work {
		return f.openStreams("terminal.open", func(m *member) func() bool {
			nap, sleeping := naps(f.t, 1000)
			f.bob.onTerminal("run", "--delegate", "-t", m.name, "--shell", "--",
				"echo $((6*7)); exec sleep "+nap).shows("42")
			f.until("the terminal's command sleeps", func() bool { return len(sleeping()) > 0 })
			pid := sleeping()[0]
			return func() bool { return slices.Contains(sleeping(), pid) }
		})
	}},
	{kind: recheck.Tunnel, begin: func(f *waitingFleet) *work {
		port := tcpServer(f.t, func(c *net.TCPConn) { io.WriteString(c, "hello"); <-f.t.Context().Done() })
		return f.openStreams("tunnel.connect", func(m *member) func() bool {
			c := f.bob.start("connect", "--delegate", m.name+":"+port)
			c.awaitPrints("hello")
			return func() bool { return !await.Closed(c.done) }
		})
	}},
	{kind: recheck.Rule, begin: func(f *waitingFleet) *work {
		f.bob.do("rule set @web never --when false")
		w := &work{on: f.where(takesOrders), goesOn: (*member).hasRules}
		for _, m := range w.on {
			f.until(m.name+" has the rule", m.hasRules)
		}
		return w
	}},
	{kind: recheck.LaterStep, begin: func(f *waitingFleet) *work {
		w := &work{on: f.where(func(m *member) bool { return m.steps }), ran: f.ledger("second"), held: true}
		first := f.ledger("first")
		file := f.write("steps.yaml", "- {timeout: 1h, run: '"+first.held()+"'}\n- run: "+w.ran.command(0))
		w.job = f.bob.do("steps --delegate --async --wait-for 2h " + file + " " + listOf(w.on)).word()
		f.until("the first steps run", func() bool { return len(first.lines()) == len(w.on) })
		return w
	}},
	{kind: recheck.Schedule, begin: func(f *waitingFleet) *work {
		w := &work{on: f.where(takesOrders), goesOn: func(m *member) bool { return m.at.keepsSchedule(m.name) }}
		f.bob.do("schedule set rare " + listOf(w.on) + " --every 300d -- true")
		for _, m := range w.on {
			f.until(m.name+" has the schedule", func() bool { return w.goesOn(m) })
		}
		return w
	}},
	{kind: recheck.WaitingCall, away: true, begin: func(f *waitingFleet) *work {
		return f.order(f.where(func(m *member) bool { return takesOrders(m) && m.place != connected }), "--wait-for 1h")
	}},
}

// outcome is the cell of the manual's table.
func (c change) outcome(k recheck.Kind) string {
	switch {
	case !c.hits(k, &member{}):
		return "goes on"
	case k == recheck.Schedule && c.code == "denied":
		return "pauses"
	case k == recheck.Rule, k == recheck.Schedule, k.Interactive() && (c.code == "revoked" || c.restarts):
		return "stops"
	}
	return "`" + c.code + "`"
}

// rowTitle names the row of the manual's table. Changes that follow one rule share a row.
func (c change) rowTitle() string {
	switch {
	case c.code == "revoked":
		return "revocation"
	case c.code == "denied" && c.outcome(recheck.Rule) == "stops":
		return "lost right"
	}
	return c.title
}

// Every kind of work meets every change of a ground, on machines in every place. Each change has one fleet.
func TestFleetWaitingWork(t *testing.T) {
	t.Parallel()
	for column, c := range changes {
		t.Run(c.title, func(t *testing.T) {
			t.Parallel()
			x := &trial{waitingFleet: newWaitingFleet(t, column), change: c}
			x.begin()
			x.checkNamed(c.apply(x.waitingFleet))
			x.bringBack()
			x.checkOutcomes()
		})
	}
}

func TestFleetWaitingTableIsWhole(t *testing.T) {
	t.Parallel()
	for _, g := range recheck.Grounds() {
		hasColumn := slices.ContainsFunc(changes, func(c change) bool { return c.ground == g })
		if !hasColumn && !slices.Contains(ephemeralGrounds, g) {
			t.Errorf("the ground %q has no column", g)
		}
	}
	begun := make(map[recheck.Kind]bool)
	for _, w := range works {
		begun[w.kind] = true
	}
	page, err := os.ReadFile("../../../docs/reference/waiting.md")
	for kinds := range slices.Chunk(recheck.Kinds(), 7) { // A page has no room for more.
		table, rule := "| change |", "|---|"
		for _, k := range kinds {
			if table, rule = table+" "+string(k)+" |", rule+"---|"; !begun[k] {
				t.Errorf("the kind %q has no row", k)
			}
		}
		table += "\n" + rule + "\n"
		for _, c := range changes {
			row := "| " + c.rowTitle() + " |"
			for _, k := range kinds {
				row += " " + c.outcome(k) + " |"
			}
			if !strings.Contains(table, row) { // A change that breaks its rule gets a second row, which the page lacks.
				table += row + "\n"
			}
		}
		if err != nil || !strings.Contains(string(page), "\n\n"+table+"\n") {
			t.Errorf("docs/reference/waiting.md (%v) lacks this table:\n%s", err, table)
		}
	}
}

// trial is one column of the table on its fleet.
type trial struct {
	*waitingFleet
	change
	rows     []*work
	timed    *work
	released *work // released is a timed order on the agents of the last release.
	running  *work // running is a command that has started.
}

func (x *trial) begin() {
	if x.ground == recheck.RosterChanged {
		x.admin = x.loginPerson("alice")
		x.publish(rt.First(x.pin, openLine))
		x.admin.do("roster adopt --delegate * -x *old*")
	}
	for _, away := range []bool{false, true} {
		for _, row := range works {
			if row.away != away {
				continue
			}
			w := row.begin(x.waitingFleet)
			if w.kind = row.kind; w.kind == recheck.TimedOrder {
				x.timed = w
			}
			x.rows = append(x.rows, w)
		}
		if away {
			return
		}
		x.released = x.orderTimed(x.where(func(m *member) bool { return m.released }))
		x.running = &work{
			on:  x.where(func(m *member) bool { return m.streams && !m.bystander }),
			ran: x.ledger("running"),
		}
		x.running.job = x.bob.do("run --delegate --async --timeout 1h --shell "+listOf(x.running.on)+" --",
			x.running.ran.held()+"; "+x.ledger("finished").command(0)).word()
		x.until("the commands run", func() bool { return len(x.running.ran.lines()) == len(x.running.on) })
		x.scatter()
	}
}

// missesAt returns the overlord at which the change was made for a machine, if that one cannot reach the machine.
func (x *trial) missesAt(m *member) *site {
	switch {
	case !x.hits(recheck.TimedOrder, m) || m.place == connected:
		return nil
	case x.ground != recheck.MachineRevoked:
		return x.site
	case m.place == subCutOff:
		return nil
	}
	return m.at
}

// checkNamed wants the commands and status to name the machines that are away with a forbidden timed order.
func (x *trial) checkNamed(given []*command) {
	named, prompt := make(map[string][]string), true
	for _, c := range given {
		var doc struct {
			MayRun []struct {
				Job      string
				Machines []string
			} `json:"may_run"`
		}
		noError(x.t, json.Unmarshal(c.out.Bytes(), &doc))
		for _, u := range doc.MayRun {
			named[u.Job] = append(named[u.Job], u.Machines...)
		}
		prompt = prompt && c.took < time.Second // A slower command may have given up on a connected machine.
	}
	for _, w := range []*work{x.timed, x.released} {
		for _, m := range w.on {
			at := x.missesAt(m)
			if is := slices.Contains(named[w.job], m.name); given != nil && is != (at != nil) && (prompt || !is) {
				x.t.Errorf("the commands name %q for job %s; want %s among them: %t", named[w.job], w.job, m.name, !is)
			}
			if at != nil {
				x.until("status names "+m.name, func() bool { return at.namesUnreached(m.name, w.job) })
			}
		}
	}
}

// namesUnreached reports whether status says that a machine may still run a job.
func (s *site) namesUnreached(machine, job string) bool {
	return slices.ContainsFunc(strings.Split(s.noticesOf("unreached"), "\n"), func(line string) bool {
		names, rest, _ := strings.Cut(line, " ")
		return strings.Contains(rest, job) && target.Contains(names, machine)
	})
}

// bringBack lets the machines return and the work become due.
func (x *trial) bringBack() {
	x.awaitDropped(connected)
	x.mendNetworks()
	x.awaitDropped(cutOff)
	x.awaitDropped(subCutOff)
	x.ledger("busy").release()
	x.ledger("first").release()
	x.clock.Wrong(timedIn)
	for _, m := range x.where(func(m *member) bool { return m.place == switchedOff }) {
		x.switchOn(m)
	}
	x.awaitDropped(switchedOff)
	x.awaitSessions(x.where(func(m *member) bool { return !x.hits(recheck.TimedOrder, m) }), true)
	if x.ground != recheck.OverlordRevoked { // A stage that begins without far would fail, and stop the rollout.
		x.until("far is back", func() bool { return x.machine("far").GetConnected() })
	}
	overdue := func(m *member) bool { return m.place == switchedOff && !x.hits(recheck.TimedOrder, m) }
	if slices.ContainsFunc(x.timed.on, overdue) {
		x.clock.Pass(15 * time.Second) // An agent waits so long after its start before it runs an overdue order.
	}
}

// awaitDropped waits until the machines in a place have given up what they hold and may not run.
func (x *trial) awaitDropped(p place) {
	for _, w := range x.rows {
		for _, m := range w.on {
			lost := w.kind == recheck.QueuedCall && p == switchedOff // An agent keeps its queue in memory.
			if m.place == p && w.held && x.hits(w.kind, m) && !lost {
				x.until(m.name+" drops the "+string(w.kind), func() bool {
					return m.dropped(w.job) || m.runs(w.ran) > 0
				})
			}
		}
	}
	for _, m := range x.released.on {
		// A revoked machine gets no session.
		if m.place == p && x.hits(recheck.TimedOrder, m) && (p == connected || x.ground != recheck.MachineRevoked) {
			x.until(m.name+" drops the timed order", func() bool { return !x.keepsTimed(m.name, x.released.job) })
		}
	}
}

func (x *trial) checkOutcomes() {
	for _, w := range x.rows {
		if w.job != "" {
			x.checkOrder(w)
		}
	}
	for _, w := range x.rows {
		for _, m := range w.on {
			if w.goesOn != nil && x.hits(w.kind, m) {
				x.until("the "+string(w.kind)+" ends on "+m.name, func() bool { return !w.goesOn(m) })
				if code := x.outcome(w.kind); code != "stops" && code != "pauses" {
					x.checkReason(w.kind, m, x.resultsOf(w.jobs[m])[m.name])
				}
			}
		}
	}
	for _, w := range x.rows {
		for _, m := range w.on {
			if w.goesOn != nil && !x.hits(w.kind, m) && !w.goesOn(m) {
				x.t.Errorf("the %s has ended on %s", w.kind, m.name)
			}
		}
	}
	x.checkReleased()
	x.checkRunning()
	if x.ground != recheck.MachineRevoked && x.ground != recheck.OverlordRevoked {
		x.until("status names nobody", func() bool { return x.noticesOf("unreached") == "" })
	}
}

// resultsOf waits for the end of a job, and confirms its stages.
func (s *site) resultsOf(job string) map[string]row {
	s.t.Helper()
	c := s.root.start("job", "watch", job, "-o", "json")
	s.until("job "+job+" is closed", func() bool {
		// It fails unless a stage waits.
		s.conn.Fleet.Steer(s.t.Context(), &apipb.SteerRequest{Job: job})
		return await.Closed(c.done)
	})
	var a account
	if err := json.Unmarshal(c.out.Bytes(), &a); err != nil {
		s.t.Fatalf("%s: %v\n%s", c.line, err, c.err)
	}
	rows := make(map[string]row)
	for _, r := range a.Results {
		rows[r.Machine] = r
	}
	return rows
}

// checkOrder wants a job to have run once on each machine that may, and on no other.
func (x *trial) checkOrder(w *work) {
	results := x.resultsOf(w.job)
	for _, m := range w.on {
		want := 1
		if x.hits(w.kind, m) {
			want = 0
			x.checkReason(w.kind, m, results[m.name])
		} else if r := results[m.name]; r.Status != "answered" {
			x.t.Errorf("%s on %s (%s) is %s: %s; want an answer", w.kind, m.name, m.place, r.Status, r.Reason)
		}
		if got := m.runs(w.ran); got != want {
			x.t.Errorf("%s ran %d times on %s (%s); want %d", w.kind, got, m.name, m.place, want)
		}
	}
}

func (x *trial) checkReason(k recheck.Kind, m *member, r row) {
	x.t.Helper()
	lost := strings.HasPrefix(r.Reason, "session lost")
	switch {
	case strings.HasPrefix(r.Reason, x.code):
	case lost && strings.Contains(r.Reason, "was revoked"): // It was cut off before it could confirm.
	case x.cancels && (strings.HasPrefix(r.Reason, "cancelled") || lost && m.place != connected):
	default:
		x.t.Errorf("%s on %s (%s) is %s: %s; want %s", k, m.name, m.place, r.Status, r.Reason, x.code)
	}
}

// checkReleased looks at the agents of the last release. Their clocks do not move, so they keep an order that is to run.
func (x *trial) checkReleased() {
	for _, m := range x.released.on {
		hit, has := x.hits(recheck.TimedOrder, m), x.keepsTimed(m.name, x.released.job) || m.runs(x.released.ran) > 0
		if named := x.namesUnreached(m.name, x.released.job); hit && has && !named || !hit && !has {
			x.t.Errorf("%s (%s) has the order: %t; it is forbidden: %t; status names it: %t", m.name, m.place, has, hit,
				named)
		}
	}
	x.root.run("job", "cancel", "--no-wait", x.released.job) // It may be closed.
	results := x.resultsOf(x.released.job)
	for _, m := range x.released.on {
		if x.hits(recheck.TimedOrder, m) {
			x.checkReason(recheck.TimedOrder, m, results[m.name])
		}
	}
}

// checkRunning wants only a cancellation to end a command that has started.
func (x *trial) checkRunning() {
	if x.cancels {
		x.resultsOf(x.running.job)
		x.ledger("finished").once(0)
		return
	}
	x.running.ran.release()
	x.until("the commands finish", func() bool { return len(x.ledger("finished").lines()) == len(x.running.on) })
}

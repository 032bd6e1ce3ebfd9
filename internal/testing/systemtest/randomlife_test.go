//go:build system

package systemtest_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Operators, orders, schedules, refusals, restores, clones, snapshots, renames and faults come in random order. After
// each, the ledger of what ran must fit the model of what may and must run.
func TestFleetRandomLife(t *testing.T) {
	t.Parallel()
	const steps = 35
	seed, end := night.Seed(t), time.Now().Add(night.Or(0, 10*time.Minute))
	lanes := night.Or([]uint64{0, 3}, []uint64{0, 1, 2, 3})
	for row, lane := range lanes {
		var scenes []func(*life) bool
		for column, scene := range lifeScenes {
			if night.Samples(row, len(lanes), column, len(lifeScenes)) {
				scenes = append(scenes, scene)
			}
		}
		t.Run(fmt.Sprint("lane ", lane), func(t *testing.T) {
			t.Parallel()
			for n := uint64(0); !t.Failed() && (n == 0 || time.Now().Before(end)); n++ {
				t.Run(fmt.Sprint("fleet ", n), func(t *testing.T) {
					newLife(t, rand.New(rand.NewPCG(seed, 100*n+lane)), lane == 3).live(steps, slices.Clone(scenes))
				})
			}
		})
	}
}

// life is a fleet of processes beside its model.
type life struct {
	model
	*site
	low      *site
	rand     *rand.Rand
	clock    *clock.Clock
	ran      *ledger
	uplink   *network
	agents   map[*modelMachine]*daemon
	networks map[*modelMachine]*network
	users    map[*modelOperator]*user
	streams  map[*modelCall]func() bool // Each function reports whether its terminal or tunnel is open.
	blockers map[*modelMachine]*ledger  // Each holds the command that keeps its machine busy.
	backups  map[*site]func()           // Each function puts the newest backup in place of a dead overlord's state.
	roster   *roster.Version            // It may be nil.
	admin    *user                      // Machines always obey this user.
	story    []string

	missedRestore map[*modelMachine]bool // missedRestore has the machines that were unreachable in any recovery.

	firstSlot time.Time // firstSlot is the beginning of hour 0.
	signedAt  time.Time // signedAt is the time of the newest version of the schedule, which has no earlier slot.
	// agentClock shortens long waits, so that agents notice a new hour. At an overlord, that would bring the regular
	// checkpoint forward, and hide a change that no machine has witnessed.
	agentClock *clock.Clock
}

// witness is never away, so that no revocation is lost with the store.
const witness = "a-0"

func newLife(t *testing.T, r *rand.Rand, hasRoster bool) *life {
	l := &life{
		rand: r, clock: clock.New(t, 1), agents: map[*modelMachine]*daemon{}, networks: map[*modelMachine]*network{},
		users: map[*modelOperator]*user{}, streams: map[*modelCall]func() bool{}, backups: map[*site]func(){},
		blockers: map[*modelMachine]*ledger{}, missedRestore: map[*modelMachine]bool{},
	}
	l.firstSlot = time.Now().Truncate(time.Hour).Add(time.Hour)
	l.clock.Pass(time.Until(l.firstSlot)) // Only passTime may reach a full hour.
	l.agentClock = l.clock.NewFollower(400)
	l.site = newSite(t, program.Clock(t), l.clock.Env())
	l.write("step.sh", stepScript)
	l.up("--autosign", "a-*", "--config", l.write("overlord.yaml", "policy: "+l.write("policy.yaml", l.policy())))
	l.ran, l.uplink = l.ledger("ran"), newNetwork(t, l.address)
	beyond := *l.site
	beyond.address = l.uplink.address()
	l.low = beyond.sub(l.site, "low")
	for _, name := range []string{witness, "a-1", "a-2", "a-3", "low-1", "low-2"} {
		m := &modelMachine{name: name, below: strings.HasPrefix(name, "low"), inWeb: true, mayRun: map[int]bool{}}
		m.narrow = strings.HasSuffix(name, "-1") || name == "a-3"
		l.machines, l.networks[m] = append(l.machines, m), newNetwork(t, l.siteOf(m).address)
		l.switchOn(m)
	}
	l.settle()
	l.root.do("map build")
	l.applyRights()
	if l.admin = l.root; hasRoster {
		l.beginRoster()
	}
	l.addOperator()
	l.addOperator()
	l.backUpBy(l.site, "the top", 1+r.IntN(2))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the story:\n%s", strings.Join(l.story, "\n"))
		}
	})
	return l
}

func (l *life) tell(format string, args ...any) {
	l.story = append(l.story, fmt.Sprintf("hour %d: ", l.hour)+fmt.Sprintf(format, args...))
}

func (l *life) siteOf(m *modelMachine) *site {
	if m.below {
		return l.low
	}
	return l.site
}

// live takes random actions, and ends with a whole fleet in which all work has become due.
func (l *life) live(steps int, scenes []func(*life) bool) {
	playScene := func() bool {
		at := l.rand.IntN(len(scenes))
		isPlayed := scenes[at](l)
		if isPlayed {
			scenes = slices.Delete(scenes, at, at+1)
			l.settle()
		}
		return isPlayed
	}

	total := 0
	for _, a := range lifeActions {
		total += a.weight
	}
	for done := 0; done < steps && !l.t.Failed(); {
		if l.rand.IntN(steps-done) < len(scenes) {
			playScene()
		}
		n := l.rand.IntN(total)
		for _, a := range lifeActions {
			if n -= a.weight; n < 0 {
				if a.take(l) {
					done++
					l.settle()
				}
				break
			}
		}
	}
	for !l.t.Failed() && (l.mendNetwork() || l.startAgent() || l.freeMachine()) {
		l.settle()
	}
	for len(scenes) > 0 && !l.t.Failed() {
		if !playScene() {
			l.addOperator()
			l.changeRightsOf(nil)
			l.settle()
		}
	}
	if l.t.Failed() {
		return
	}
	for range 2 {
		l.passTime()
		l.settle()
	}
	// Any call that was wrongly started has had its turn once this one has run everywhere.
	l.admin.run("run", "--delegate", l.namesOf(func(m *modelMachine) bool { return !m.removed }), "--", "true").exits(0)
	l.checkLedger()
	l.explainReverts()
	l.verifyLogs()
}

// unknownRun matches the difference for a scheduled run of which the overlord lacks the schedule.
var unknownRun = regexp.MustCompile(
	`(?m)^(\S+) ran agent.steps by operator (\S+) in job \w+-\w+-8\S+, but the overlord's log has no such order`)

// verifyLogs accepts one kind of difference: a machine that has missed a restore ran the lost schedule of a revoked
// operator. It drops that schedule when it returns, so the overlord never sees it.
func (l *life) verifyLogs() {
	c := l.admin.run("audit", "verify", "--fleet")
	runs := unknownRun.FindAllStringSubmatch(c.out.String(), -1)
	if len(runs) == 0 {
		c.exits(3) // The comparison leaves out the machines of low.
		return
	}

	c.exits(1).tells(fmt.Sprintf("differ: %d difference", len(runs)))
	for _, run := range runs {
		isSigner := func(o *modelOperator) bool { return o.name == run[2] && o.revoked }
		isMachine := func(m *modelMachine) bool { return m.hadName(run[1]) && l.missedRestore[m] }
		if !slices.ContainsFunc(l.operators, isSigner) || !slices.ContainsFunc(l.machines, isMachine) {
			l.t.Errorf("audit verify --fleet: %s", run[0])
		}
	}
}

// explainReverts accepts the gaps in the logs of the top's reverted machines, and in no others.
func (l *life) explainReverts() {
	for _, m := range l.machines {
		if !m.reverted || m.below || m.removed {
			continue
		}
		question := l.admin.run("audit", "explain", m.name).err.String()
		if answer := regexp.MustCompile(`--answers \d+`).FindString(question); answer != "" {
			l.admin.do("audit explain " + m.name + " " + answer)
		}
	}
}

func (l *life) namesOf(fits func(*modelMachine) bool) string {
	var names []string
	for _, m := range l.machines {
		if fits(m) {
			names = append(names, m.name)
		}
	}
	return strings.Join(names, ",")
}

// settle waits until the fleet has caught up with the model, and compares the two.
func (l *life) settle() {
	l.advance()
	l.awaitSessions()
	l.completeRecoveries()
	l.awaitSchedules()
	overdue := false
	for _, c := range l.allCalls {
		at := l.siteOf(c.on)
		switch {
		case c.forbidden != "" && !c.told && !c.excused:
			l.awaitTold(c)
		case c.must && c.timed && c.atMachine && !c.begun && !c.on.off:
			l.until(c.on.name+" keeps "+c.String(), func() bool { return at.keepsTimed(c.on.name, c.job) })
		case c.must && c.atSub && !c.atMachine:
			l.until("the sub-overlord has "+c.String(), func() bool { return l.low.isWaitingFor(c) })
		}
		overdue = overdue || c.timed && c.begun && c.must && l.runsOf(c) == 0
	}
	for _, c := range l.allCalls {
		if c.begun && c.must {
			l.until(c.String()+" runs", func() bool {
				if overdue { // An agent that has just started holds overdue orders back for 15 s.
					l.clock.Pass(time.Second)
				}
				return l.runsOf(c) > 0
			})
			c.must = false
		}
	}
	for c, isOpen := range l.streams {
		if why := l.whyNot(c.by, c.on); why != "" || !isOpen() {
			l.until(c.String()+" ends, since "+why, func() bool { return !isOpen() })
			delete(l.streams, c)
		}
	}
	for _, m := range l.machines {
		if want := l.hasRules(m); l.reaches(m) && !m.removed {
			l.until(fmt.Sprintf("%s has rules: %t", m.name, want), func() bool {
				return l.siteOf(m).keepsRules(m.name) == want
			})
		}
	}
	l.checkLedger()
}

func (l *life) awaitSessions() {
	l.until("the sub-overlord's session fits its network", func() bool {
		return l.machine("low").GetConnected() != l.subCut
	})
	for _, m := range l.machines {
		l.until(fmt.Sprintf("%s has a session: %t", m.name, m.hasSession()), func() bool {
			return l.siteOf(m).machine(m.name).GetConnected() == m.hasSession()
		})
	}
}

// awaitTold gives the holder of a forbidden call the time to hear of it. If it never does, the ledger will show that.
func (l *life) awaitTold(c *modelCall) {
	if c.atMachine && !l.reaches(c.on) || c.on.below && l.subCut {
		return
	}
	holds := func() bool {
		if c.queued { // It may never have arrived, so the machine's log alone cannot end the wait.
			return !l.agents[c.on].saidOf("order dropped", c.job) &&
				(l.awaits(c) || l.siteOf(c.on).awaits(c) || l.namesUnreached(c.on.name, c.job))
		}
		return l.siteOf(c.on).keepsTimed(c.on.name, c.job) && !c.on.off || c.on.below && !c.atMachine &&
			l.low.isWaitingFor(c)
	}
	for end := time.Now().Add(wait.Patience); holds() && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	c.told = true
}

// awaits reports whether an overlord has an open job that lacks the result of a call.
func (s *site) awaits(c *modelCall) bool {
	return slices.ContainsFunc(s.openJobs(c.by.name), func(j *apipb.Job) bool {
		return j.Job == c.job && target.Contains(j.Waiting, c.on.name)
	})
}

// isWaitingFor reports whether an overlord has an open job that still means to send a call.
func (s *site) isWaitingFor(c *modelCall) bool {
	for _, j := range s.openJobs(c.by.name) {
		if j.Job == c.job && j.CancelledMs == 0 && target.Contains(j.Waiting, c.on.name) {
			return true
		}
	}
	return false
}

func (l *life) runsOf(c *modelCall) int {
	return len(slices.DeleteFunc(l.ran.lines(), func(line string) bool {
		tag, name, _ := strings.Cut(line, "@")
		return tag != c.tag || !c.on.hadName(name)
	}))
}

func (l *life) checkLedger() {
	l.checkSlots()
	for _, c := range l.allCalls {
		switch n := l.runsOf(c); {
		case n > 1:
			l.t.Errorf("%s ran %d times", c, n)
		case n == 1 && c.forbidden != "" && !c.excused:
			l.t.Errorf("%s ran, although %s", c, c.forbidden)
		case n == 1 && c.forbidden == "" && !c.begun:
			l.t.Errorf("%s ran early", c)
		}
	}
}

func (l *life) policy() string {
	text := "- {operators: alice, methods: '*,agent.rename', targets: '*'}" + allRead
	for _, o := range l.operators {
		if o.targets != "" {
			text += fmt.Sprintf("- {operators: %s, methods: '*', targets: '%s'}\n", o.name, o.targets)
			text += fmt.Sprintf("- {operators: %s, methods: 'rules.set,overlord.schedules', targets: '*'}\n", o.name)
		}
	}
	return text
}

// applyRights gives the overlord the policy and the group of the model.
func (l *life) applyRights() {
	l.root.change("group set web " + l.namesOf(func(m *modelMachine) bool {
		return m.name == witness || m.inWeb && !m.removed
	}))
	l.setPolicy(l.policy())
}

func (l *life) switchOn(m *modelMachine) { l.agents[m] = l.launchAgent(m, m.name) }

// launchAgent starts the agent of a machine or its clone on a state directory.
func (l *life) launchAgent(m *modelMachine, state string) *daemon {
	config := "inventory_skip: [packages, updates, ports]\n"
	if m.narrow {
		config += "max_running: 1\n"
	}

	s := *l.siteOf(m)
	s.config, s.env = s.write(state+".yaml", config), []string{l.agentClock.Env()}
	return s.agent(state, "--name", m.name, "--overlord", l.networks[m].address())
}

// awaitList waits until the witness has the overlord's revocation list.
func (l *life) awaitList() {
	if n := l.status().RevocationNumber; n > 0 {
		l.agents[l.machines[0]].awaitSaid(fmt.Sprintf(`"revocation list accepted","number":%d,`, n))
	}
}

// confirm ends the hold of an overlord, or completes its recovery.
func (l *life) confirm(s *site, flags ...string) {
	if s == l.low {
		_, file := l.token("recover.token", "--role", "overlord", "--name", "low")
		flags = append(flags, "--token-file", file)
	}
	s.root.endHold(flags...)
}

// completeRecoveries does what status asks for when a machine returns that missed a recovery.
func (l *life) completeRecoveries() {
	for _, s := range []*site{l.site, l.low} {
		for (s == l.site || !l.subCut) && strings.Contains(s.noticesOf("restore"), "according to") {
			l.confirm(s)
		}
	}
	for _, m := range l.machines {
		m.missedRecovery = m.missedRecovery && !l.reaches(m)
	}
}

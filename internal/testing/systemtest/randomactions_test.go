//go:build system

package systemtest_test

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"dominion/internal/sys/await"
)

// lifeActions are what happens to the fleet of TestFleetRandomLife. Each changes the fleet and the model alike, and
// returns false if it cannot happen now. Its choices depend on the model alone, so that a seed repeats them.
var lifeActions = []struct {
	weight int
	take   func(*life) bool
}{
	{9, (*life).giveOrder},
	{1, (*life).openStream},
	{2, (*life).queueOrder},
	{1, (*life).freeMachine},
	{2, (*life).setRules},
	{3, (*life).changeSchedule},
	{1, (*life).addOperator},
	{2, (*life).revokeOperator},
	{3, (*life).removeMachine},
	{3, (*life).changeRights},
	{2, (*life).changeRoster},
	{2, (*life).cancelJob},
	{2, (*life).takeBackup},
	{2, (*life).restoreBackup},
	{2, (*life).loseRefusal},
	{2, (*life).loseCancellation},
	{1, (*life).killOverlord},
	{3, (*life).killAgent},
	{2, (*life).startAgent},
	{2, (*life).cutNetwork},
	{2, (*life).mendNetwork},
	{3, (*life).passTime},
	{2, (*life).missOrder},
}

// pick returns a random one of those that fit, or nil.
func pick[T any](l *life, all []*T, fits func(*T) bool) *T {
	all = slices.DeleteFunc(slices.Clone(all), func(x *T) bool { return !fits(x) })
	if len(all) == 0 {
		return nil
	}
	return all[l.rand.IntN(len(all))]
}

// pickWaiting returns a call that a refusal would stop. It prefers one that is overdue, since those are rare.
func (l *life) pickWaiting(fits func(*modelCall) bool) *modelCall {
	if c := pick(l, l.waitingCalls(), func(c *modelCall) bool {
		return fits(c) && c.atMachine && l.hour >= c.due
	}); c != nil {
		return c
	}
	return pick(l, l.waitingCalls(), fits)
}

// pickTimed returns a timed order that waits on a machine which the top reaches. If there is none, it gives one.
func (l *life) pickTimed() *modelCall {
	fits := func(c *modelCall) bool {
		return c.timed && c.atMachine && c.must && c.on.name != witness && l.reaches(c.on)
	}
	if c := pick(l, l.waitingCalls(), fits); c != nil {
		return c
	}
	l.orderTimed()
	return pick(l, l.waitingCalls(), fits)
}

func (l *life) orderTimed() {
	if by, m := l.pickAllowed(func(m *modelMachine) bool { return m.name != witness }); m != nil {
		on := []*modelMachine{m}
		if l.whyNot(by, l.machines[0]) == "" { // The witness has to run the order although m may not.
			on = []*modelMachine{l.machines[0], m}
		}
		l.order(by, on, "timed")
		l.settle()
	}
}

func (l *life) addOperator() bool {
	if len(slices.DeleteFunc(slices.Clone(l.operators), func(o *modelOperator) bool {
		return o.revoked || o.unlisted
	})) >= 3 {
		return false
	}
	o := &modelOperator{name: fmt.Sprint("op", len(l.operators)), targets: []string{"*", "@web"}[l.rand.IntN(2)]}
	l.tell("add %s, for %s", o.name, o.targets)
	l.operators, l.users[o] = append(l.operators, o), l.loginPerson(o.name)
	l.setPolicy(l.policy())
	return true
}

func (l *life) giveOrder() bool {
	anybody := l.rand.IntN(8) == 0 // The overlord has to refuse some orders.
	by := pick(l, l.operators, func(o *modelOperator) bool { return anybody || o.hasRights() })
	var on []*modelMachine
	for _, m := range l.machines {
		if by != nil && !m.removed && (anybody || l.whyNot(by, m) == "") && l.rand.IntN(3) > 0 {
			on = append(on, m)
		}
	}
	if len(on) == 0 {
		return l.addOperator()
	}
	l.order(by, on, []string{"plain", "waiting", "timed", "timed", "timed", "stages", "timed stages"}[l.rand.IntN(7)])
	return true
}

// order gives an order whose command writes its tag and its machine into the ledger.
func (l *life) order(by *modelOperator, on []*modelMachine, kind string) {
	o := &modelOrder{tag: fmt.Sprint("o", len(l.story)), kind: kind, by: by, timed: strings.HasPrefix(kind, "timed")}
	o.staged = strings.HasSuffix(kind, "stages")
	o.waits = kind != "plain" && !o.staged
	flags, due := "--async --delegate", l.hour
	if o.timed {
		hours := 1 + l.rand.IntN(2)
		flags, due = fmt.Sprintf("%s --at +%dh", flags, hours), due+hours
	}
	if o.waits {
		flags += " --wait-for 3d"
	}
	if kind == "queued" {
		flags += " --timeout 1h"
	}
	if o.staged {
		flags += " --batch 1 --pause 1h"
	}
	refused, names := "", l.namesOf(func(m *modelMachine) bool { return slices.Contains(on, m) })
	for _, m := range on {
		if why := l.whyNot(by, m); why != "" {
			refused = why
		}
	}
	script := "echo " + o.tag + "@$DOMINION_MACHINE >>" + l.ran.path
	words := append(strings.Fields("run --shell "+flags+" "+names+" --"), script)
	if l.rand.IntN(3) == 0 {
		l.tell("%s has steps", o.tag)
		words = strings.Fields("steps " + flags + " " + l.write("steps.yaml", "- call: test.ping\n- run: "+script) + " " +
			names)
	}
	c := l.users[by].run(words...)
	if refused == "" {
		o.job = c.exits(0).word()
		refused = l.answerRequest(c)
	} else if c.cmd.ProcessState.Success() {
		l.t.Errorf("%s was taken, although %s", c.line, refused)
	}
	l.tell("%s orders %s: %s on %s: %s%s", by.name, o.tag, kind, names, o.job, refused)
	for i, m := range on {
		call := &modelCall{
			modelOrder: o, on: m, due: due, must: refused == "" && !o.staged, forbidden: refused,
			told: refused != "",
		}
		if o.staged && i > 0 {
			call.due++
		}
		l.allCalls = append(l.allCalls, call)
	}
}

// pickAllowed returns an operator, and a machine that fits and on which the operator can start work now.
func (l *life) pickAllowed(fits func(*modelMachine) bool) (*modelOperator, *modelMachine) {
	by := pick(l, l.operators, func(o *modelOperator) bool { return !o.revoked })
	return by, pick(l, l.machines, func(m *modelMachine) bool {
		return by != nil && fits(m) && l.reaches(m) && l.whyNot(by, m) == ""
	})
}

// queueOrder makes a machine busy, and gives it an order. Later orders wait in its queue too.
func (l *life) queueOrder() bool {
	by, m := l.pickAllowed(func(m *modelMachine) bool { return m.narrow })
	if m == nil {
		return false
	}
	if !m.busy {
		l.tell("%s gets busy", m.name)
		blocker := l.ledger(fmt.Sprint("busy", len(l.story)))
		l.admin.do("run --delegate --async --timeout 1h --wait-for 3d --shell "+m.name+" --", blocker.held())
		l.until(m.name+" is busy", func() bool { return len(blocker.lines()) > 0 })
		l.blockers[m], m.busy = blocker, true
	}
	l.order(by, []*modelMachine{m}, "queued")
	return true
}

func (l *life) freeMachine() bool {
	m := pick(l, l.machines, func(m *modelMachine) bool { return m.busy })
	if m == nil {
		return false
	}
	l.tell("%s is free again", m.name)
	l.blockers[m].release()
	m.busy = false
	return true
}

// freeAllMachines comes before an action that would end the blocking commands at a moment that the model cannot know.
func (l *life) freeAllMachines() {
	for l.freeMachine() {
		l.settle()
	}
}

func (l *life) setRules() bool {
	by := pick(l, l.operators, func(o *modelOperator) bool { return o.hasRights() })
	if by == nil {
		return false
	}
	l.tell("%s signs the rules of @web", by.name)
	if l.rulesBy == nil {
		l.users[by].do("rule set @web never --when false")
	} else {
		l.users[by].do("rule sign web")
	}
	l.rulesBy = by
	return true
}

func (l *life) openStream() bool {
	by, m := l.pickAllowed(func(m *modelMachine) bool { return !m.narrow })
	if m == nil {
		return false
	}
	c := &modelCall{modelOrder: &modelOrder{by: by, kind: []string{"terminal", "tunnel"}[l.rand.IntN(2)]}, on: m}
	l.tell("%s opens a %s on %s", by.name, c.kind, m.name)
	l.users[by].run("audit", "verify") // The operator's computer may remember more of a lost log than any machine.
	l.completeRecoveries()
	if c.kind == "terminal" {
		nap, sleeping := naps(l.t, 1000)
		l.users[by].onTerminal("run", "--delegate", "-t", m.name, "--shell", "--",
			"echo $((6*7)); exec sleep "+nap).shows("42")
		l.streams[c] = func() bool { return len(sleeping()) > 0 }
		l.until("the terminal's program sleeps", l.streams[c])
		return true
	}
	port := tcpServer(l.t, func(conn *net.TCPConn) { io.WriteString(conn, "hello"); <-l.t.Context().Done() })
	tunnel := l.users[by].start("connect", "--delegate", m.name+":"+port)
	tunnel.awaitPrints("hello")
	l.streams[c] = func() bool { return !await.Closed(tunnel.done) }
	return true
}

func (l *life) revokeOperator() bool {
	c := l.pickWaiting(func(*modelCall) bool { return true })
	if c == nil {
		return false
	}
	l.revoke(c.by)
	return true
}

func (l *life) revoke(o *modelOperator) {
	line := []string{"cert revoke operator/", "operator remove "}[l.rand.IntN(2)] + o.name
	l.tell("%s", line)
	l.root.change(line)
	o.revoked = true
}

func (l *life) removeMachine() bool {
	left := strings.Count(l.namesOf(func(m *modelMachine) bool { return !m.removed }), ",") + 1
	may := func(c *modelCall) bool { return c.on.name != witness && (!c.on.below || !l.subCut) }
	if left <= 4 {
		return false
	}
	c := l.pickWaiting(may)
	if left == len(l.machines) { // The first machine would start its call by itself.
		c = l.pickTimed()
	}
	if c == nil {
		return false
	}
	line := []string{"cert revoke ", "minions remove "}[l.rand.IntN(2)] + c.on.name
	l.tell("%s", line)
	l.siteOf(c.on).root.change(line)
	c.on.removed = true
	return true
}

func (l *life) changeRights() bool {
	return l.changeRightsOf(l.pickWaiting(func(c *modelCall) bool { return c.on.name != witness }))
}

// changeRightsOf takes away the right to a call. Without a call, it gives all rights back.
func (l *life) changeRightsOf(c *modelCall) bool {
	switch {
	case c == nil:
		for _, m := range l.machines {
			m.inWeb = true
		}
		for _, o := range l.operators {
			o.targets = "@web"
		}
		l.tell("all rights come back")
	case l.rand.IntN(3) == 0:
		c.by.targets = ""
		l.tell("%s leaves the policy", c.by.name)
	default:
		c.by.targets, c.on.inWeb = "@web", false
		l.tell("%s is limited to @web, which %s leaves", c.by.name, c.on.name)
	}
	l.applyRights()
	l.awaitDenialsBelow()
	return true
}

func (l *life) cancelJob() bool {
	return l.cancelJobOf(l.pickWaiting(func(*modelCall) bool { return true }))
}

func (l *life) cancelJobOf(c *modelCall) bool {
	if c == nil {
		return false
	}
	l.tell("cancel %s", c.tag)
	if cancel := l.root.run("job", "cancel", "--no-wait", c.job); c.must { // Any other job may have ended.
		cancel.exits(0)
	}
	l.forbid(func(other *modelCall) string {
		if other.modelOrder == c.modelOrder {
			return "it was cancelled"
		}
		return ""
	})
	return true
}

func (l *life) pickOverlord() (s *site, name string) {
	if l.rand.IntN(4) == 0 {
		return l.low, "low"
	}
	return l.site, "the top"
}

func (l *life) takeBackup() bool {
	s, name := l.pickOverlord()
	return l.backUpBy(s, name, l.rand.IntN(3))
}

func (l *life) backUpBy(s *site, name string, way int) bool {
	l.tell("back up %s %s", name, []string{"by command", "by hand", "by hand, for an empty host"}[way])
	if s == l.site {
		l.backedUpRulesBy = l.rulesBy
	}
	if way == 0 {
		s.root.do("backup backup.tar.gz")
		l.backups[s] = func() { s.restore("--replace").exits(0) }
		return true
	}
	s.shell(`cd overlord; tar -cf ../keys.tar --ignore-failed-read ca log.* tls.* operator.* parent checkpoint map map.found
		sqlite3 store.db '.backup ../copy.db'`)
	l.backups[s] = func() {
		if way == 2 && s == l.site { // The agent of a sub-overlord has a journal, which must stay.
			s.shell("rm -r overlord; mkdir -m 700 overlord")
		}
		s.shell(putBackByHand)
	}
	return true
}

func (l *life) restoreBackup() bool {
	return l.restoreOverlord(l.pickOverlord())
}

// loseRefusal puts a refusal and a timed order between a backup by hand and its restore. Single actions seldom come in
// this order.
func (l *life) loseRefusal() bool {
	if len(l.waitingCalls()) == 0 {
		return false
	}
	l.backUpBy(l.site, "the top", 1+l.rand.IntN(2))
	[]func() bool{l.revokeOperator, l.cancelJob}[l.rand.IntN(2)]()
	l.settle()
	l.orderTimed()
	return l.restoreOverlord(l.site, "the top")
}

// loseCancellation restores a store that still has a cancelled job, whose machine has returned meanwhile.
func (l *life) loseCancellation() bool {
	by, m := l.pickAllowed(func(m *modelMachine) bool { return m.name != witness && !m.below })
	if m == nil {
		return false
	}
	l.switchOff(m)
	l.settle()
	l.order(by, []*modelMachine{m}, "waiting")
	l.settle()
	l.backUpBy(l.site, "the top", 1+l.rand.IntN(2))
	l.cancelJobOf(l.allCalls[len(l.allCalls)-1])
	for l.settle(); m.off; l.settle() {
		l.startAgent()
	}
	return l.restoreOverlord(l.site, "the top")
}

func (l *life) restoreOverlord(s *site, name string) bool {
	if l.backups[s] == nil || s == l.low && l.subCut {
		return false
	}
	l.beginHold(s, name)
	l.endHold(s, l.backedUpRulesBy)
	return true
}

// beginHold restores the newest backup of an overlord.
func (l *life) beginHold(s *site, name string) {
	l.connectRenamed()
	l.freeAllMachines()
	l.tell("restore %s", name)
	l.awaitList()
	s.token("token", "--name", "x") // Without a change since the backup there is nothing to notice.
	s.overlord.kill()
	l.backups[s]()
	s.launch()
	s.answers()
	l.tryRevoked()
	l.awaitSessions()
}

// endHold recovers an overlord. rulesBy has signed the rules in the top's restored store.
func (l *life) endHold(s *site, rulesBy *modelOperator) {
	kept := pick(l, l.waitingCalls(), func(c *modelCall) bool { return s == l.site && l.isWhole(c.modelOrder) })
	var flags []string
	if s == l.site {
		if kept != nil && strings.Contains(s.root.do("recover").out.String(), kept.job+" to be") {
			flags = []string{"--keep", kept.job}
		}
		l.forbid(func(c *modelCall) string {
			if kept != nil && c.modelOrder == kept.modelOrder {
				return ""
			}
			return "it was held after a restore, and not kept"
		})
	}
	l.confirm(s, flags...)
	if s == l.site {
		l.mapRenamed()
		l.applyRights()
		l.tryRevoked()
		l.admin.do("roster status")
		l.rulesBy, l.scheduleBy = rulesBy, nil
	}
	for _, c := range l.allCalls {
		c.must = c.must && s == l.low && !c.on.below
	}
	for _, m := range l.machines {
		m.missedRecovery = m.missedRecovery || !l.reaches(m)
		l.missedRestore[m] = l.missedRestore[m] || m.missedRecovery
	}
}

// isWhole reports whether no call of an order is forbidden. Root would not keep another.
func (l *life) isWhole(o *modelOrder) bool {
	return !slices.ContainsFunc(l.allCalls, func(c *modelCall) bool { return c.modelOrder == o && c.forbidden != "" })
}

// tryRevoked lets every operator ask the top for the tokens, which the revoked ones must not get.
func (l *life) tryRevoked() {
	for _, o := range l.operators {
		if l.users[o].run("token", "list").cmd.ProcessState.Success() && o.revoked {
			l.t.Errorf("%s is revoked, and is served", o.name)
		}
	}
}

func (l *life) killOverlord() bool {
	s, name := l.pickOverlord()
	l.tell("kill and start %s", name)
	s.overlord.kill()
	s.launch()
	s.answers()
	return true
}

func (l *life) killAgent() bool {
	c := l.pickWaiting(func(c *modelCall) bool { return !c.on.off && c.on.name != witness })
	if c == nil {
		return false
	}
	l.switchOff(c.on)
	return true
}

func (l *life) switchOff(m *modelMachine) {
	l.tell("switch %s off", m.name)
	l.agents[m].kill()
	m.off = true
	if m.busy { // An agent keeps its queue in memory.
		l.blockers[m].release()
		m.busy = false
		for _, c := range l.allCalls {
			c.must = c.must && (c.on != m || !c.queued)
		}
	}
}

// missOrder keeps a machine off until its timed order is overdue, and then takes a right away. Single actions seldom
// come in this order.
func (l *life) missOrder() bool {
	c := l.pickTimed()
	if c == nil {
		return false
	}
	l.switchOff(c.on)
	for l.settle(); l.hour < c.due; l.settle() {
		l.passTime()
	}
	l.changeRightsOf(c)
	l.settle()
	return l.startAgent()
}

func (l *life) startAgent() bool {
	m := pick(l, l.machines, func(m *modelMachine) bool { return m.off })
	if m == nil {
		return false
	}
	l.tell("switch %s on", m.name)
	l.switchOn(m)
	m.off = false
	return true
}

func (l *life) cutNetwork() bool {
	m := pick(l, l.machines, func(m *modelMachine) bool { return !m.cut && !m.removed })
	if m.name == witness {
		l.tell("cut the sub-overlord off")
		l.uplink.cut()
		l.subCut = true
		return true
	}
	l.tell("cut %s off", m.name)
	l.networks[m].cut()
	m.cut = true
	return true
}

func (l *life) mendNetwork() bool {
	switch m := pick(l, l.machines, func(m *modelMachine) bool { return m.cut || m.name == witness && l.subCut }); {
	case m == nil:
		return false
	case m.name == witness:
		l.tell("connect the sub-overlord")
		l.uplink.mend()
		l.subCut = false
	default:
		l.tell("connect %s", m.name)
		l.networks[m].mend()
		m.cut = false
	}
	return true
}

func (l *life) passTime() bool {
	l.freeAllMachines()
	l.awaitResults()
	l.beginHour()
	l.tell("an hour has passed")
	l.clock.Pass(time.Hour)
	return true
}

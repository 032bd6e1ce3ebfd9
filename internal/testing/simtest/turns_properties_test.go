package simtest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
)

const (
	schedulePeriod = 20 * time.Second
	scheduledWork  = 8 * time.Second // Three such runs do not fit into one period, unless they run side by side.
	// slack covers the agent's looks at its queue, and the test's looks at the machine.
	slack = 2 * time.Second
)

// history is what happens to one machine during an outage and after it.
type history struct {
	*shuffle
	title, machine, dir string

	schedules []*ledger
	cleanup   *ledger
	orders    []*givenOrder
	returned  time.Time
}

type givenOrder struct {
	job      string
	operator *user
	given    time.Time
	outcome  *command

	script *ledger // script is nil if the order has no command.
	takes  time.Duration
	// file gets word appended, unless it is empty.
	file, word string

	isLate, waitsForMachine bool
	// mayWait marks an order that is related to others, or takes turns with another list.
	mayWait bool
}

// The properties have the numbers of internal/work/backlog/DESIGN.md.
func TestRandomHistoriesKeepThePropertiesOfTurns(t *testing.T) {
	seed := night.Seed(t)
	simulate(t, func(t *testing.T, s *site) {
		f := startShuffle(s, seed)
		outages := f.listOutages()
		for round := range night.Or(1, 3) * len(outages) {
			longest := pick(f, 42*time.Second, 100*time.Second)
			if round%9 == 1 {
				longest = 11 * time.Minute
			}

			h := f.playHistory(outages[round%len(outages)], longest)
			h.checkLateWorkRanInOrder()
			h.checkNothingWasUndone()
			h.checkOutageIsOver()
			h.checkUnrelatedWorkWasOnTime()
			h.checkWorkGotItsTimeout()
			h.checkOperatorsKeptTheirSequence()
			for i := range h.schedules {
				f.root.do(fmt.Sprintf("schedule remove %s-%d", h.dir, i))
			}
		}
	})
}

func pick[T any](f *shuffle, choices ...T) T { return choices[f.rand.IntN(len(choices))] }

func (f *shuffle) playHistory(o outage, longest time.Duration) *history {
	h := f.beginHistory(o)
	end := o.begin()
	h.giveCommand(longest, "--wait-for 1h")
	for range 3 + f.rand.IntN(4) {
		pick(f, h.giveWaitingCommand, h.giveWaitingAppend, h.giveWaitingList)()
	}
	f.bubble.Pass(schedulePeriod)
	end()
	f.bubble.Within(3*time.Minute, "the machine answers", func() bool {
		return f.root.try("ping --delegate --timeout 1s "+h.machine).status == 0
	})
	h.returned = time.Now()

	for range 12 {
		pick(f, h.giveWaitingCommand, h.giveWaitingAppend, h.giveAppend, h.giveUnrelatedList, h.giveListWithCleanup,
			h.checkAdministratorGetsThrough)()
		f.bubble.Pass(time.Duration(f.rand.IntN(12)) * time.Second)
	}
	for _, order := range h.orders {
		for strings.Contains(f.root.do("job list --open -o jsonl").word(), order.job) {
			f.bubble.Pass(10 * time.Second)
		}
		order.outcome = f.root.try("job watch " + order.job)
	}
	return h
}

// beginHistory makes two files, which a link gives second names, and sets three frequent schedules.
func (f *shuffle) beginHistory(o outage) *history {
	f.awaitAll()
	f.serial++
	h := &history{
		shuffle: f, title: o.machine + " after " + o.name, machine: o.machine, dir: fmt.Sprint("history", f.serial),
		cleanup: f.ledger("cleanup"),
	}
	noError(f.t, os.Symlink(f.makeDir(h.dir), f.path(h.dir+".link")))
	f.write(h.dir+"/a", "")
	f.write(h.dir+"/b", "")

	for i := range 3 {
		run := f.slowLedger("scheduled", scheduledWork)
		const format = "schedule set %s-%d %s --every %s --spread 0s --shell --"
		f.root.do(fmt.Sprintf(format, h.dir, i, h.machine, schedulePeriod), run.Line)
		h.schedules = append(h.schedules, run)
	}
	f.passToMultiple(schedulePeriod)
	f.bubble.Pass(scheduledWork + time.Second)
	return h
}

func (h *history) give(o *givenOrder, line, flags string, more ...string) {
	o.operator = h.pickOperator()
	o.given = time.Now()
	o.isLate = h.returned.IsZero()
	o.waitsForMachine = strings.Contains(flags, "--wait-for")
	o.job = o.operator.do(line+" --async --delegate "+flags, more...).word()
	h.orders = append(h.orders, o)
	h.bubble.Pass(time.Second)
}

func (h *history) newSlowOrder(takes time.Duration) *givenOrder {
	return &givenOrder{script: h.slowLedger("work", takes), takes: takes}
}

// pickFile lets an order append to one of the shared files, and returns one of that file's names.
func (h *history) pickFile(o *givenOrder) string {
	o.file = pick(h.shuffle, "a", "b")
	o.word = fmt.Sprintf("w%d,", len(h.orders))
	o.mayWait = true
	return h.path(h.dir + pick(h.shuffle, "/", ".link/") + o.file)
}

func (h *history) giveCommand(takes time.Duration, flags string) {
	o := h.newSlowOrder(takes)
	h.give(o, fmt.Sprintf("run %s --shell --timeout %s", h.machine, takes+4*time.Second), flags, "--", o.script.Line)
}

func (h *history) giveWaitingCommand() {
	h.giveCommand(pick(h.shuffle, time.Second, 12*time.Second), "--wait-for 1h")
}

func (h *history) giveWaitingAppend() { h.giveAppendWith("--wait-for 1h") }

func (h *history) giveAppend() {
	h.giveAppendWith(pick(h.shuffle, "", "--timeout 10s", "--timeout 4m"))
}

func (h *history) giveAppendWith(flags string) {
	o := new(givenOrder)
	path := h.pickFile(o)
	h.give(o, "call "+h.machine+" file.append --exact "+path+" "+o.word, flags)
}

// giveList gives a list that has the order's command, and then one more step.
func (h *history) giveList(o *givenOrder, step, flags string) {
	list := h.write("list.yaml", fmt.Sprintf("- run: %s\n- %s\n", o.script.Line, step))
	h.give(o, "steps "+list+" "+h.machine, flags)
}

func (h *history) giveWaitingList() {
	o := h.newSlowOrder(15 * time.Second)
	path := h.pickFile(o)
	h.giveList(o, fmt.Sprintf("{call: file.append, with: {path: %s, content: '%s', exact: true}}", path, o.word), "--wait-for 1h")
}

func (h *history) giveUnrelatedList() {
	step := fmt.Sprintf("{call: file.write, with: {path: %s/own%d, content: x}}", h.path(h.dir), len(h.orders))
	h.giveList(h.newSlowOrder(16*time.Second), step, pick(h.shuffle, "", "--timeout 20s"))
}

func (h *history) giveListWithCleanup() {
	o := h.newSlowOrder(26 * time.Second)
	o.mayWait = true
	h.giveList(o, fmt.Sprintf("{run: '%s', always: true}", h.cleanup.Line), "--timeout 30s")
}

func (h *history) reportBreach(property int, format string, args ...any) {
	h.t.Helper()
	h.t.Errorf("property %d, %s: %s", property, h.title, fmt.Sprintf(format, args...))
}

// findStart returns when the order's command began, or zero.
func (o *givenOrder) findStart() time.Time {
	if o.script == nil || len(o.script.Starts()) == 0 {
		return time.Time{}
	}
	return o.script.Starts()[0]
}

func (h *history) checkLateWorkRanInOrder() {
	var previous *givenOrder
	for _, o := range h.orders {
		if o.waitsForMachine && o.outcome.status != 0 {
			h.reportBreach(1, "an order that may wait has failed: %s", o.outcome)
		}
		if !o.isLate || o.script == nil {
			continue
		}

		if previous != nil {
			gap := o.findStart().Sub(previous.findStart()) - min(previous.takes, 10*time.Minute)
			if gap < -slack || gap > 3*scheduledWork+slack { // The runs that are made up may lie between them.
				h.reportBreach(1, "job %s began %s after its turn", o.job, gap)
			}
		}
		previous = o
	}
}

func (h *history) checkNothingWasUndone() {
	want := map[string]string{"a": "", "b": ""}
	for _, o := range h.orders {
		if o.file != "" && o.outcome.status == 0 {
			want[o.file] += o.word
		}
	}
	for file, words := range want {
		if got := h.readTree(h.dir)[file]; got != words {
			h.reportBreach(2, "a file has %q; want the successful calls in their order, %q", got, words)
		}
	}
}

func (h *history) checkOutageIsOver() {
	from := time.Now()
	h.bubble.Pass(2 * schedulePeriod)
	h.checkSchedulesSince(3, from)

	c := h.root.do("call --delegate --wait-for 1h " + h.machine + " file.write " + h.path(h.dir+"/a") + " over")
	if c.took > slack || strings.Contains(c.err.String(), "it ran") {
		h.reportBreach(3, "a change took %s: %s", c.took, c)
	}
}

func (h *history) checkSchedulesSince(property int, from time.Time) {
	slot := from.Truncate(schedulePeriod).Add(schedulePeriod)
	for ; time.Since(slot) > slack; slot = slot.Add(schedulePeriod) {
		isOnTime := func(start time.Time) bool { return start.Sub(slot).Abs() <= slack }
		for _, schedule := range h.schedules {
			if !slices.ContainsFunc(schedule.Starts(), isOnTime) {
				h.reportBreach(property, "a schedule did not run on time, %s after the return", slot.Sub(h.returned))
				return
			}
		}
	}
}

func (h *history) checkUnrelatedWorkWasOnTime() {
	calm := h.returned.Add(30 * time.Second)
	h.checkSchedulesSince(4, calm.Add(scheduledWork+slack))
	for _, o := range h.orders {
		if o.waitsForMachine || o.mayWait {
			continue
		}
		isDelayed := o.findStart().Sub(o.given) > slack && o.findStart().Sub(calm) > slack
		if isDelayed || o.outcome.status != 0 {
			h.reportBreach(4, "unrelated work began after %s: %s", o.findStart().Sub(o.given), o.outcome)
		}
	}
}

func (h *history) checkWorkGotItsTimeout() {
	for _, o := range h.orders {
		saysUnstarted := strings.Contains(o.outcome.err.String(), "not started, because it still waited for job")
		isUnstarted := saysUnstarted && o.findStart().IsZero()
		if o.outcome.status != 0 && !isUnstarted {
			h.reportBreach(5, "work that fits into its timeout has failed: %s", o.outcome)
		}
	}
}

func (h *history) checkAdministratorGetsThrough() {
	u, target := h.pickOperator(), " --delegate "+h.machine
	unwanted := u.do("run --async --wait-for 1h"+target+" --shell --", h.heldLedger("unwanted").Line).word()
	for _, c := range []*command{
		u.try("call" + target + " file.read " + h.path(h.dir+"/a")),
		u.try("run"+target+" --shell --", h.ledger("look").Line),
		u.try("job cancel " + unwanted),
	} {
		if c.status != 0 || c.took > time.Second {
			h.reportBreach(6, "exit status %d after %s: %s", c.status, c.took, c)
		}
	}
}

func (h *history) checkOperatorsKeptTheirSequence() {
	latest := make(map[*user]time.Time)
	for _, o := range h.orders {
		if !o.waitsForMachine || o.script == nil {
			continue
		}
		if o.findStart().Before(latest[o.operator]) {
			h.reportBreach(7, "job %s began before an older order of its operator", o.job)
		}
		latest[o.operator] = o.findStart()
	}
}

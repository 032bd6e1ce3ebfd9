package simtest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/night"
)

// pairedFleet has machines at two levels, in random sets of partners. It knows which are down from what they really do,
// and from the faults that it causes itself.
type pairedFleet struct {
	*site
	rand   *rand.Rand
	low    *site
	agents map[string]*agent
	names  []string

	mu       sync.Mutex
	setOf    map[string]int
	down     map[string][]*downtime
	troubled map[int]bool // troubled has the sets of which a machine has had a fault in this round.
	runs     int
}

// downtime is one reason for which a machine is down.
type downtime struct {
	why   string
	since time.Time // since is when an overlord must have noticed it.
}

// noticeTime is how long before a machine's start its partner must have gone offline. A probe may be under way, or the
// machine's own overlord may wait for it to return.
const noticeTime = 20 * time.Second

func TestPartnersAreNeverDownTogether(t *testing.T) {
	seed := night.Seed(t)
	simulate(t, func(t *testing.T, s *site) {
		f := startPairedFleet(s, seed)
		rounds := night.Or(8, 60) // A round adds a label, and a machine can have 64.
		for round := 0; round < rounds && !t.Failed(); round++ {
			f.playRound(round)
		}
		if t.Logf("%d runs in %d rounds", f.runs, rounds); f.runs < 2*rounds {
			t.Errorf("only %d runs in %d rounds", f.runs, rounds)
		}
	})
}

func startPairedFleet(s *site, seed uint64) *pairedFleet {
	f := &pairedFleet{site: s, rand: rand.New(rand.NewPCG(seed, 0)), agents: make(map[string]*agent)}
	for _, a := range s.startAgents(6) {
		f.agents[a.Name] = a
	}
	f.low = s.sub("low")
	for i := range 4 {
		a := f.low.minion(fmt.Sprint("low-", i+1))
		f.agents[a.Name] = a
	}
	f.names = slices.Sorted(maps.Keys(f.agents))
	f.awaitAll()
	f.bubble.Pass(time.Minute) // The top gets the records of the site.
	return f
}

func (f *pairedFleet) awaitAll() {
	f.Until("all machines answer", func() bool { return f.root.try("ping "+strings.Join(f.names, ",")).status == 0 })
}

// findOwner returns the operator at a machine's own overlord, or at random the one at the top.
func (f *pairedFleet) findOwner(machine string) *user {
	if strings.HasPrefix(machine, "low-") && f.rand.IntN(2) == 0 {
		return f.low.root
	}
	return f.root
}

func (f *pairedFleet) pickMachine() string { return f.names[f.rand.IntN(len(f.names))] }

// regroup gives the machines new partners, by a label or by groups, and returns the key.
func (f *pairedFleet) regroup(round int) (key string) {
	f.setOf = make(map[string]int)
	f.down = make(map[string][]*downtime)
	f.troubled = make(map[int]bool)
	members := make(map[int][]string)
	sets := 3 + f.rand.IntN(3)
	for i, at := range f.rand.Perm(len(f.names)) {
		f.setOf[f.names[at]] = i % sets
		members[i%sets] = append(members[i%sets], f.names[at])
	}

	if f.rand.IntN(3) == 0 {
		for set := range sets {
			f.root.do(fmt.Sprintf("group set r%d-%d %s", round, set, strings.Join(members[set], ",")))
		}
		return fmt.Sprintf("group=r%d-*", round)
	}
	for _, name := range f.names {
		f.findOwner(name).do(fmt.Sprintf("label set %s r%d=s%d --force", name, round, f.setOf[name]))
	}
	return fmt.Sprint("labels.r", round)
}

// markDown notes that machines are down, and returns the function that notes their return.
func (f *pairedFleet) markDown(why string, notice time.Duration, machines ...string) (markUp func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := &downtime{why: why, since: time.Now().Add(notice)}
	for _, machine := range machines {
		f.down[machine] = append(f.down[machine], d)
		f.troubled[f.setOf[machine]] = f.troubled[f.setOf[machine]] || why != "at work"
	}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, machine := range machines {
			f.down[machine] = slices.DeleteFunc(f.down[machine], func(other *downtime) bool { return other == d })
		}
	}
}

// checkStart is the property: no machine begins to work while a partner is down.
func (f *pairedFleet) checkStart(machine string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.runs++
	for partner, reasons := range f.down {
		for _, d := range reasons {
			isPartner := partner != machine && f.setOf[partner] == f.setOf[machine]
			if isPartner && !time.Now().Before(d.since) {
				f.t.Errorf("%s began while its partner %s was %s, for %s", machine, partner, d.why, time.Since(d.since))
			}
		}
	}
}

// newWork returns a command that takes each machine down for some time, and leaves some broken.
func (f *pairedFleet) newWork() *ledger {
	takes := make(map[string]time.Duration)
	fails := make(map[string]bool)
	for _, name := range f.names {
		takes[name] = time.Duration(1000+f.rand.IntN(25_000)) * time.Millisecond
		fails[name] = f.rand.IntN(8) == 0
	}

	work := f.ledger("work")
	work.Work = func(machine string) bool {
		defer f.markDown("at work", 0, machine)()
		f.checkStart(machine)
		time.Sleep(takes[machine])
		if fails[machine] {
			f.markDown("broken", 0, machine)
		}
		return !fails[machine]
	}
	return work
}

// causeFault causes a random fault, and returns its repair.
func (f *pairedFleet) causeFault(notice time.Duration) (repair func()) {
	machine := f.pickMachine()
	var markUp, heal func()
	switch f.rand.IntN(6) {
	case 0, 1:
		markUp = f.markDown("offline", notice, machine)
		heal = f.agents[machine].Host.Cut(memnet.Reset)
	case 2, 3:
		owner := f.findOwner(machine)
		if c := owner.try("maintenance " + machine + " --for 1h"); c.status != 0 && c.status != 3 {
			f.t.Fatalf("no maintenance: %s", c)
		}
		markUp = f.markDown("in maintenance", time.Second, machine)
		heal = func() { owner.try("maintenance --end " + machine) }
	case 4:
		markUp = f.markDown("below a silent site", notice, f.names[:4]...)
		heal = f.low.Host.CutLink(f.Host.Host, memnet.Reset)
	default:
		f.Kill()
		f.Up()
		f.bubble.Pass(20 * time.Second)
		return func() {}
	}
	return func() {
		markUp()
		heal()
	}
}

// pairedOrder is one rollout of a round.
type pairedOrder struct {
	machines []string
	work     *ledger
	goesOn   bool // goesOn reports whether no failure stops it.
}

// drawTargets returns one target, two that overlap, or two that share nothing but partners.
func (f *pairedFleet) drawTargets() [][]string {
	names := slices.Clone(f.names)
	f.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	cut := 3 + f.rand.IntN(len(names)-4)
	switch f.rand.IntN(3) {
	case 0:
		return [][]string{names[:cut+2]}
	case 1:
		return [][]string{names[:cut+1], names[2:]}
	}
	return [][]string{names[:cut], names[cut:]}
}

func (f *pairedFleet) giveOrder(key string, machines []string) pairedOrder {
	o := pairedOrder{machines: machines, work: f.newWork()}
	stages := []string{"", "--batch 1", "--batch 3", "--batch 50% --pause 5s", "--canary 1", "--healthy-for 5s"}
	flags := stages[f.rand.IntN(len(stages))]
	if f.rand.IntN(4) > 0 {
		o.goesOn = flags != "--canary 1"
		flags += " --max-failures 100%"
	}

	line := fmt.Sprintf("run %s --one-per %s %s --timeout 2m --async --shell --", strings.Join(o.machines, ","), key, flags)
	f.t.Log(line)
	if c := f.root.try(line, o.work.Line); c.status != 0 && !strings.Contains(c.err.String(), "maintenance") {
		f.t.Fatalf("not accepted: %s", c)
	}
	return o
}

func (f *pairedFleet) playRound(round int) {
	key := f.regroup(round)
	f.t.Logf("round %d: %v", round, f.setOf)
	var repairs []func()
	if f.rand.IntN(2) == 0 {
		repairs = append(repairs, f.causeFault(0))
	}
	var orders []pairedOrder
	for _, machines := range f.drawTargets() {
		orders = append(orders, f.giveOrder(key, machines))
	}
	for range f.rand.IntN(3) {
		f.bubble.Pass(time.Duration(f.rand.IntN(20_000)) * time.Millisecond)
		repairs = append(repairs, f.causeFault(noticeTime))
	}

	for f.root.do("job list --open -o jsonl").word() != "" {
		f.bubble.Pass(20 * time.Second)
	}
	for _, o := range orders {
		f.checkProgress(o)
	}
	f.bubble.Pass(30 * time.Second) // A machine that is cut off may still be at work.
	for _, repair := range slices.Backward(repairs) {
		repair()
	}
	f.awaitAll()
	for _, u := range []*user{f.low.root, f.root} {
		u.try("maintenance --end *")
	}
}

// checkProgress wants the order to have run on each machine whose set has had no fault.
func (f *pairedFleet) checkProgress(o pairedOrder) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, machine := range o.machines {
		if o.goesOn && !f.troubled[f.setOf[machine]] && !slices.Contains(o.work.Runs(), machine) {
			f.t.Errorf("%s has not run %q, although it and its partners were up", machine, o.work.Line)
		}
	}
}

package simtest

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/target"
)

// A historyPart is one kind of activity in the random history around a backup.
type historyPart interface {
	// act causes one random event, before or after the backup.
	act(random *rand.Rand)
	// check compares the recovered overlord with what has really happened.
	check()
}

// startHistory starts the site, and returns the parts of its history.
func startHistory(s *site) []historyPart {
	servers := new(installations)
	servers.start(s)
	s.start(0)

	orders := new(randomOrders)
	orders.start(s)
	schedules := new(randomSchedules)
	schedules.start(s)
	return []historyPart{servers, orders, schedules}
}

func TestRestoreAtRandomMomentRepeatsNothing(t *testing.T) {
	seed := night.Seed(t)
	// Journals forget an order ten minutes after its expiry. Idle time is costly, so only the night waits for a day.
	delays := night.Or(
		[]time.Duration{time.Second, time.Minute, 35 * time.Minute},
		[]time.Duration{time.Second, time.Minute, 35 * time.Minute, 2 * time.Hour, 24 * time.Hour},
	)
	for i := range night.Or(1, 3) * len(delays) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			simulate(t, func(_ *testing.T, s *site) {
				random, most := rand.New(rand.NewPCG(seed, uint64(i))), delays[i%len(delays)]
				playRestoredHistory(s, random, most-pickDuration(random, most/4))
			})
		})
	}
}

// playRestoredHistory restores a backup after a history with one quiet time of that delay.
func playRestoredHistory(s *site, random *rand.Rand, delay time.Duration) {
	parts := startHistory(s)
	play := func(rounds int) {
		for range rounds {
			for _, part := range parts {
				part.act(random)
			}
			s.bubble.Pass(pickDuration(random, 20*time.Second))
		}
	}

	play(8 + random.IntN(8))
	s.root.do("backup backup.tar.gz")
	play(4 + random.IntN(8))
	s.bubble.Pass(delay)
	play(2) // A journal forgets old orders only when it gets a new one.

	s.restoreInPlace()
	if random.IntN(2) == 0 {
		s.restart()
	}
	s.bubble.Pass(2 * time.Minute) // The machines connect.
	s.root.do("recover --confirm --force", pickKeptJobs(s, random)...)
	if random.IntN(2) == 0 {
		s.restart()
	}

	s.bubble.Pass(5 * time.Minute)
	for _, part := range parts {
		part.check()
	}
}

func pickDuration(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// pickKeptJobs returns the flags that keep some of the held jobs.
func pickKeptJobs(s *site, random *rand.Rand) (flags []string) {
	listed := s.root.do("recover").word()
	for _, held := range regexp.MustCompile(`(\S+) to be cancelled`).FindAllStringSubmatch(listed, -1) {
		if random.IntN(4) == 0 {
			flags = append(flags, "--keep", held[1])
		}
	}
	return flags
}

// saysNotRun reports whether "dominion help statuses" answers "did it run?" with no.
func (r row) saysNotRun() bool {
	isPerhaps := strings.HasPrefix(r.Reason, "no answer") || strings.HasPrefix(r.Reason, "session lost")
	return r.Status == "skipped" || r.Status == "unreachable" && !isPerhaps
}

// readResults returns the results of a closed job.
func (s *site) readResults(job string) []row {
	return decode[row](s.root.try("job results -o jsonl " + job))
}

// randomOrders gives orders of each kind to machines that come and go. Two of them are below a sub-overlord.
type randomOrders struct {
	*site
	homes  map[string]*site  // homes has the overlord of each machine.
	agents map[string]*agent // agents has only those that run.
	orders []randomOrder
}

type randomOrder struct {
	job, flags string
	ran        *ledger
}

var orderedMachines = []string{"low-1", "low-2", "m01", "m02", "m03", "m04"}

func (o *randomOrders) start(s *site) {
	o.site = s
	low := s.sub("low")
	o.homes = map[string]*site{"low-1": low, "low-2": low, "m01": s, "m02": s, "m03": s, "m04": s}
	o.agents = make(map[string]*agent)
	o.startAgents()
	s.root.do("map build")
}

func (o *randomOrders) startAgents() {
	for _, name := range orderedMachines {
		if o.agents[name] == nil {
			o.toggleAgent(name)
		}
	}
}

func (o *randomOrders) toggleAgent(name string) {
	home := o.homes[name]
	if running := o.agents[name]; running != nil {
		running.stop()
		delete(o.agents, name)
		return
	}
	o.agents[name] = home.minion(name)
	o.Until(name+" is connected", func() bool { return home.machine(name).GetConnected() })
}

func (o *randomOrders) act(random *rand.Rand) {
	if random.IntN(2) == 0 {
		o.toggleAgent(orderedMachines[random.IntN(len(orderedMachines))])
	}

	kinds := []string{
		"",
		"--wait-for 10m",
		fmt.Sprintf("--at +%dm", 1+random.IntN(10)),
		fmt.Sprintf("--batch %d --pause %ds --ignore-unreachable --no-turn", 1+random.IntN(3), 10+random.IntN(50)),
	}
	order := randomOrder{flags: kinds[random.IntN(len(kinds))], ran: o.ledger("order")}
	line := "run " + strings.Join(orderedMachines, ",") + " --delegate --async --shell " + order.flags + " --"
	order.job = o.root.do(line, order.ran.Line).word()
	o.orders = append(o.orders, order)
}

func (o *randomOrders) check() {
	o.startAgents()
	o.bubble.Pass(15 * time.Minute) // Kept jobs finish, and late results arrive.

	// A machine that was offline during the recovery may remember more lost records, and refuses orders until then.
	if decode[struct{ Late []string }](o.root.try("recover -o json"))[0].Late != nil {
		o.root.do("recover --confirm")
	}

	for _, order := range o.orders {
		shown := o.root.try("job show " + order.job)
		if strings.Contains(shown.err.String(), "no job") { // It was given after the backup.
			continue
		}
		shown.exits(0).prints("closed")

		for _, r := range o.readResults(order.job) {
			if r.saysNotRun() && slices.Contains(order.ran.Runs(), r.Machine) {
				o.t.Errorf("an order with %q ran on %s, but is %s: %s", order.flags, r.Machine, r.Status, r.Reason)
			}
		}
		o.followAdvice(order, shown)
	}
}

var rerunAdvice = regexp.MustCompile(`(?m)^next +dominion (job rerun .* --) `)

// followAdvice gives the rerun that job show suggests. Each machine must then have run the order once, or be named.
func (o *randomOrders) followAdvice(order randomOrder, shown *command) {
	told := ""
	if advice := rerunAdvice.FindStringSubmatch(shown.out.String()); advice != nil {
		line := strings.Replace(advice[1], "job rerun", "job rerun --no-stages", 1) // Pauses would outlast a command.
		told = o.root.try(line, order.ran.Line).err.String()
	}

	runs := order.ran.Runs()
	if len(slices.Compact(slices.Clone(runs))) != len(runs) {
		o.t.Errorf("an order with %q ran on %q: %s\n%s", order.flags, runs, shown, told)
	}
	for _, name := range orderedMachines {
		if !slices.Contains(runs, name) && !isLeftOut(told, name) {
			o.t.Errorf("the rerun has neither reached nor named %s: %s\n%s", name, shown, told)
		}
	}
}

func isLeftOut(told, machine string) bool {
	names := regexp.MustCompile(`left out (\S+?)(?: \(\d+\))?, where`).FindStringSubmatch(told)
	return names != nil && target.Contains(names[1], machine)
}

// randomSchedules signs schedules for two machines of its own, which stay online.
type randomSchedules struct {
	*site
	ledgers map[string]*ledger // ledgers are by the name of the schedule.
}

const scheduledMachines = "ms1,ms2"

func (r *randomSchedules) start(s *site) {
	r.site = s
	r.ledgers = make(map[string]*ledger)
	for name := range strings.SplitSeq(scheduledMachines, ",") {
		s.minion(name)
		s.Until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	}
}

// act adds a schedule whose spread keeps a run open most of the time. It expires early in the long wait.
func (r *randomSchedules) act(random *rand.Rand) {
	if len(r.ledgers) >= 2 {
		return
	}

	name := fmt.Sprintf("job%d-%d", len(r.ledgers), random.IntN(1000)) // The name decides the delays.
	r.ledgers[name] = r.ledger(name)
	const format = "schedule set %s %s --every 2m --spread 90s --timeout 20s --until 15m --shell --"
	r.root.do(fmt.Sprintf(format, name, scheduledMachines), r.ledgers[name].Line)
}

// check needs no ledger for a single slot: the machines were online, so they have run each slot of a signed schedule.
func (r *randomSchedules) check() {
	for name, ran := range r.ledgers {
		shown := r.root.do("schedule show " + name).word()
		if len(ran.Runs()) == 0 {
			r.t.Errorf("the schedule has never run: %s", shown)
		}

		// There is no job if no machine had reported a run before the backup.
		for _, job := range regexp.MustCompile(`; job (\S+)`).FindAllStringSubmatch(shown, -1) {
			for _, result := range r.readResults(job[1]) {
				if result.saysNotRun() {
					r.t.Errorf("a run of %s on %s is %s: %s", name, result.Machine, result.Status, result.Reason)
				}
			}
		}
	}
}

package simtest

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/night"
)

// beat is the time between two orders to the twin. Each takes less than half of it, and timed ones run in the middle.
const beat = 6 * time.Second

// shuffle is a fleet in which two operators give random orders while things go down. The machine m01 stays online, and
// gets each order that m02 or low-1 get while they are away. The other machines get rollouts.
type shuffle struct {
	*site
	rand      *rand.Rand
	low       *site
	agents    map[string]*agent
	operators []*user

	serial  int
	jobs    []string           // These must all succeed.
	taken   map[time.Time]bool // A timed order is due at each of these times.
	undrain *ledger

	mu    sync.Mutex
	lists []randomList
}

type randomList struct {
	drainList
	stage int // stage is the size of its stages, or zero if it is no rollout.
}

var rolledMachines = []string{"m03", "m04", "m05", "low-2"}

func TestChangesTakeTurnsWhateverGoesDown(t *testing.T) {
	seed := night.Seed(t)
	simulate(t, func(t *testing.T, s *site) {
		f := startShuffle(s, seed)
		stopWatching := f.watchDrains()
		defer stopWatching()

		outages := f.listOutages()
		for round := range night.Or(1, 4) * len(outages) {
			if round%len(outages) == 0 {
				f.rand.Shuffle(len(outages), func(i, j int) { outages[i], outages[j] = outages[j], outages[i] })
			}
			f.playRound(outages[round%len(outages)])
		}
		s.Until("every job is closed", func() bool {
			const list = "job list --open -o jsonl"
			return s.root.do(list).word() == "" && f.low.root.do(list).word() == ""
		})
	})
}

func startShuffle(s *site, seed uint64) *shuffle {
	s.start(0)
	f := &shuffle{
		site: s, rand: rand.New(rand.NewPCG(seed, 0)), low: s.sub("low"), agents: make(map[string]*agent),
		operators: []*user{s.root, s.login("ann")}, taken: make(map[time.Time]bool), undrain: s.ledger("undrain"),
	}
	for _, name := range append([]string{"m01", "m02", "low-1"}, rolledMachines...) {
		f.startAgent(name)
	}
	f.awaitAll()
	s.root.do("map build")
	return f
}

func (f *shuffle) startAgent(name string) {
	home := f.site
	if strings.HasPrefix(name, "low-") {
		home = f.low
	}
	f.agents[name] = home.minion(name)
}

func (f *shuffle) awaitAll() { f.awaitSessions(6, 2) }

func (f *shuffle) awaitSessions(top, low int) {
	f.bubble.Within(3*time.Minute, "the machines are connected", func() bool {
		return f.Connected() == top && f.low.Connected() == low
	})
}

// outage takes a machine out of reach, and returns the function that brings it back.
type outage struct {
	name, machine string
	begin         func() (end func())
	stopsAgent    bool
}

func (f *shuffle) listOutages() (list []outage) {
	for _, machine := range []string{"m02", "low-1"} {
		restart := func() { f.startAgent(machine) }
		cut := func(fault memnet.Fault) func() func() {
			return func() func() { return f.agents[machine].Host.Cut(fault) }
		}
		list = append(list,
			outage{"a stop", machine, func() func() { f.agents[machine].stop(); return restart }, true},
			outage{"a crash", machine, func() func() { f.agents[machine].Kill(); return restart }, true},
			outage{"a reset", machine, cut(memnet.Reset), false},
			outage{"silence", machine, cut(memnet.Silence), false})
	}
	return append(list,
		outage{"a cut site", "low-1", func() func() { return f.low.Host.CutLink(f.Host.Host, memnet.Reset) }, false},
		outage{"a crash of its overlord", "low-1", func() func() { f.low.Kill(); return f.low.Up }, false})
}

// playRound gives orders before, during and after an outage, and compares the machine with its twin.
func (f *shuffle) playRound(o outage) {
	f.t.Logf("%s: %s meets %s", time.Now().Format(time.TimeOnly), o.machine, o.name)
	f.serial++
	dir := fmt.Sprint("round", f.serial)
	for _, machine := range []string{"m01", o.machine} {
		f.makeDir(filepath.Join(dir, machine))
		f.write(filepath.Join(dir, machine, "log"), "")
	}
	if o.stopsAgent { // A running agent starts such an order on time, whatever it has missed.
		f.giveTwins(dir, o.machine, true)
	}

	end := o.begin()
	f.startRollouts()
	for range 3 + f.rand.IntN(3) {
		f.giveTwins(dir, o.machine, f.rand.IntN(4) == 0)
		if o.stopsAgent && f.rand.IntN(5) == 0 {
			f.restartOverlord()
		}
	}
	f.bubble.Pass(beat) // An order that is held up for only a moment does not count as late.
	end()
	if o.stopsAgent && f.rand.IntN(2) == 0 {
		f.bubble.Pass(time.Duration(f.rand.IntN(18_000)) * time.Millisecond)
		f.agents[o.machine].stop()
		f.startAgent(o.machine)
	}
	f.giveTwins(dir, o.machine, false)
	edits := f.editAtOnce(dir)

	f.awaitAll()
	for _, job := range f.jobs {
		f.root.do("job watch " + job)
	}
	f.jobs = nil
	if diff := cmp.Diff(f.readTree(dir, "m01"), f.readTree(dir, o.machine)); diff != "" {
		f.t.Fatalf("after %s, %s differs from its twin:\n%s", o.name, o.machine, diff)
	}
	if got := slices.Sorted(strings.FieldsSeq(f.readTree(dir)["shared"])); !slices.Equal(got, edits) {
		f.t.Fatalf("the edits of one file have left %q; want %q", got, edits)
	}
}

// restartOverlord stops or kills one of the overlords, and waits for the machines that are not meant to be away.
func (f *shuffle) restartOverlord() {
	top, low := f.Connected(), f.low.Connected()
	target := []*site{f.site, f.low}[f.rand.IntN(2)]
	[]func(){target.Down, target.Kill}[f.rand.IntN(2)]()
	target.Up()
	f.awaitSessions(top, low)
}

func (f *shuffle) pickOperator() *user { return f.operators[f.rand.IntN(len(f.operators))] }

// giveTwins gives one random order to a machine and its twin, each for a folder of its own.
func (f *shuffle) giveTwins(dir, machine string, isTimed bool) {
	f.passToMultiple(beat)
	f.serial++
	operator, flags, choice := f.pickOperator(), "--async --delegate --wait-for 1h", f.rand.IntN(6)
	if isTimed {
		at := time.Now().Add(beat + beat/2)
		for f.taken[at] || f.rand.IntN(2) == 0 {
			at = at.Add(beat)
		}
		f.taken[at], choice = true, f.rand.IntN(5) // A copy needs the overlord at its time.
		flags += " --at +" + time.Until(at).String()
	}

	for _, m := range []string{"m01", machine} {
		line := f.describeOrder(choice, m, f.path(filepath.Join(dir, m)), flags)
		f.jobs = append(f.jobs, operator.do("", line...).word())
	}
}

// describeOrder returns a command line whose effect depends on what ran before it.
func (f *shuffle) describeOrder(choice int, machine, dir, flags string) []string {
	conf, log, text := dir+"/conf", dir+"/log", fmt.Sprint("v", f.serial)
	words := func(format string, args ...any) []string {
		return strings.Fields(fmt.Sprintf(format, args...) + " " + flags)
	}
	script := fmt.Sprintf("cat %s >>%s || :; echo +%s >>%[2]s", conf, log, text)
	switch choice {
	case 0:
		return words("call %s file.write %s %s", machine, conf, text)
	case 1:
		return words("call %s file.remove %s --yes-count 1", machine, conf)
	case 2:
		return append(words("run %s --shell", machine), "--", script)
	case 3, 4:
		const format = "- {call: file.append, with: {path: %s, content: %s}}\n" +
			"- {call: test.sleep, with: {seconds: 2}}\n- run: '%s'\n"
		return words("steps %s %s", f.write("list.yaml", fmt.Sprintf(format, log, text, script)), machine)
	}
	return words("copy %s %s:%s", f.write("conf", text), machine, conf)
}

// editAtOnce lets several orders add a line to one file at the same time, and returns the lines.
func (f *shuffle) editAtOnce(dir string) (lines []string) {
	path := f.write(filepath.Join(dir, "shared"), "")
	for _, line := range []string{"a", "b", "c", "d"} {
		job := f.pickOperator().do("call m03 file.append " + path + " " + line + " once=true --at +1s").word()
		f.jobs, lines = append(f.jobs, job), append(lines, line)
	}
	return lines
}

// startRollouts begins two rollouts and a plain list, which all undrain alike.
func (f *shuffle) startRollouts() {
	for _, stage := range []int{1, 1 + f.rand.IntN(2), 0} {
		f.serial++
		work := time.Duration(1+f.rand.IntN(4)) * time.Second
		l := randomList{f.writeDrainList(fmt.Sprint("l", f.serial), work, f.undrain), stage}
		f.mu.Lock()
		f.lists = append(f.lists, l)
		f.mu.Unlock()

		line := "steps --async --delegate " + l.path + " " + strings.Join(rolledMachines, ",")
		if stage > 0 {
			line += fmt.Sprint(" --ignore-unreachable --batch ", stage)
		}
		f.pickOperator().do(line)
	}
}

// watchDrains checks in the background that no machine has two lists at work, and that the rollouts together have no
// more machines at work than the largest stage among them.
func (f *shuffle) watchDrains() (stop func()) {
	done := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		time.Sleep(time.Microsecond) // At such times nothing else happens.
		for isFine := true; isFine; {
			select {
			case <-done:
				return
			case <-time.After(500 * time.Millisecond):
				isFine = f.checkDrains()
			}
		}
	})
	return func() {
		close(done)
		watching.Wait()
		if len(f.undrain.Runs()) < 2*len(f.lists) && !f.t.Failed() {
			f.t.Errorf("%d lists have undrained only %d times", len(f.lists), len(f.undrain.Runs()))
		}
	}
}

func (f *shuffle) checkDrains() (isFine bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var atWork, rolled []string
	largest := 0
	for _, l := range f.lists {
		machines := slices.DeleteFunc(l.drain.Runs(), func(m string) bool { return slices.Contains(l.done.Runs(), m) })
		atWork = append(atWork, machines...)
		if l.stage > 0 && len(machines) > 0 {
			rolled, largest = append(rolled, machines...), max(largest, l.stage)
		}
	}

	slices.Sort(atWork)
	switch {
	case len(slices.Compact(slices.Clone(atWork))) < len(atWork):
		f.t.Errorf("lists with an equal cleanup interleave: %q are at work", atWork)
	case len(rolled) > largest:
		f.t.Errorf("rollouts with stages of at most %d have drained %q", largest, rolled)
	default:
		return true
	}
	return false
}

// readTree returns the files below a folder of the site.
func (f *shuffle) readTree(path ...string) map[string]string {
	files, root := make(map[string]string), os.DirFS(f.path(filepath.Join(path...)))
	noError(f.t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, name)
		files[name] = string(content)
		return err
	}))
	return files
}

package simtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/night"
	rt "dominion/internal/trust/roster/rostertest"
)

func TestResumedRolloutSkipsOnlyWhatANewerOrderHasSet(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		to := s.makeDir("srv")
		s.makeDir("site")
		s.write("site/conf", "old")
		pause := func(line string) string {
			job := s.root.do(line + " --batch 1 --confirm --async").word()
			s.bubble.Pass(time.Second)
			return job
		}
		resume := func(job string) *command {
			s.root.do("job resume " + job)
			return s.root.try("job watch -o jsonl " + job)
		}

		older := pause("copy site m0*:" + to)
		s.root.do("call m02 file.write " + to + "/other new")
		s.root.do("call m02 file.write " + to + "/conf new --dry-run")
		s.root.ends(3, "call m02 file.write "+to+"/conf new owner=nobody-at-all")
		resume(older).exits(0)

		older = pause("copy site m0*:" + to)
		newer := s.root.do("call m02 file.write " + to + "/conf new --async").word()
		s.bubble.Pass(time.Second)
		record := decode[struct {
			Index int `json:"audit_record"`
		}](s.root.do("job show -o jsonl " + newer))[0].Index
		s.root.do("audit redact " + fmt.Sprint(record))
		s.restart()
		s.Await(2)
		resume(older).exits(3).prints("undo the newer job "+newer, `"ran":"no"`, `"cause":"superseded"`)
		s.wantFile("srv/conf", "new")
		s.root.do("copy site m0*:" + to + " --rerun " + older)
		s.wantFile("srv/conf", "old")

		// The newer list has set the file, and is still at work.
		older = pause("call m0* file.write " + to + "/conf older")
		const list = "- {call: file.write, with: {path: %s/conf, content: newest}}\n- {call: test.sleep, with: {seconds: 9}}"
		s.root.do("steps --async " + s.write("list.yaml", fmt.Sprintf(list, to)) + " m02")
		s.bubble.Pass(time.Second)
		resume(older).exits(3)
		s.wantFile("srv/conf", "newest")
	})
}

// The cache has the manifest of neither newer copy: that of a closed file leaves it, and a list carries its own.
func TestOlderOrderIsComparedWithWhatANewerCopyHasWritten(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		low := s.sub("low")
		low.minion("low-1")
		low.minion("low-2")
		low.Await(2)
		s.root.sees("ping low-2", "low-2")
		conf := s.path("conf")
		s.write("closed", "same")
		s.write("list.yaml", "- {copy: closed, to: "+conf+"}")

		for _, prefix := range []string{"m0", "low-"} {
			machine := prefix + "2"
			overtake := func(method, value, newer string) *command {
				job := s.root.do("call "+prefix+"*", method, conf, value, "--batch=1", "--confirm", "--async").word()
				s.bubble.Pass(time.Second)
				s.root.do(newer)
				s.bubble.Pass(time.Second)
				s.root.do("job resume " + job)
				return s.root.try("job watch " + job)
			}
			copyClosed := "copy closed " + machine + ":" + conf

			for _, newer := range []string{copyClosed, "steps list.yaml " + machine} {
				overtake("file.write", "same", newer).exits(0)
				overtake("file.write", "older", newer).exits(3).tells("would undo the newer job")
				s.wantFile("conf", "same")
			}
			overtake("file.chmod", "mode=0644", copyClosed+" --mode 0600").exits(3).tells("would undo the newer job")
			overtake("file.chmod", "mode=0644", copyClosed+" --mode 0600 --private").exits(3)
		}
	})
}

func TestChangesThatWaitedForASiteRunInTheirOrder(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.sees("ping low-1", "low-1")
		heal := s.Host.CutLink(low.Host.Host, memnet.Reset)

		var jobs []string
		for i := range 20 {
			s.bubble.Pass(time.Second)
			line := fmt.Sprintf("call low-1 file.write %s v%d --wait-for 1h --async", s.path("conf"), i)
			jobs = append(jobs, s.root.do(line).word())
		}
		heal()
		s.bubble.Pass(2 * time.Minute)
		for _, job := range jobs[:14] { // The others have not waited long enough to be sorted, and may be skipped.
			s.root.do("job watch " + job)
		}
		s.wantFile("conf", "v19")
	})
}

func TestOrderNamesTheOlderJobThatStillWaitsForItsMachine(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", `
- {operators: "ann,eve", methods: file.mkdir, targets: '*'}
- {operators: ann, read: jobs, targets: '*'}`)
		s.start(1)
		s.away("m02")
		file := s.path("f")
		older := s.root.do("call m02 file.write " + file + " old --wait-for 1h --async").word()
		note := "the older job " + older + " (file.write of root) still waits for m02"

		s.root.ends(3, "call m0* file.remove "+file+" --yes-count 2").tells(note)
		s.login("ann").ends(3, "call m02 file.mkdir "+file).tells(note)
		s.login("eve").ends(3, "call m02 file.mkdir "+file).neverTells("older")
		s.root.do("call m0* file.remove " + file + " --yes-count 1 --connected").neverTells("older")
		s.root.ends(4, "call m02 file.remove "+file+" --connected").neverTells("older")
		s.root.do("call m02 file.remove " + file + " --yes-count 1 --wait-for 1h --async").neverTells("older")
		s.root.ends(3, "call m0* test.ping").neverTells("older")
		s.root.do("call m01 file.mkdir " + file).neverTells("older")
	})
}

// heldChange is an order that sets one file of one machine. The machines of a simulation share their files, so each
// file belongs to one machine, and the first stage of a rollout only writes it early.
type heldChange struct {
	serial               int
	machine, file, value string
	line, job, request   string
	mark                 string // mark is what a list appends to the file "runs".
}

// overtaking gives changes that wait for a stage or an approval, and knows what each file should have.
type overtaking struct {
	*site
	rand       *rand.Rand
	low        *site
	alice, bob *user // alice needs bob's approval.

	serial        int
	held, skipped []heldChange
	done          []heldChange
	files         map[string]string
}

func TestNoOlderOrderUndoesANewerOneAndNoneRunsTwice(t *testing.T) {
	seed := night.Seed(t)
	simulate(t, func(t *testing.T, s *site) {
		f := startOvertaking(s, seed)
		for range night.Or(70, 600) {
			actions := []func(){f.giveAtOnce, f.giveInStages, f.giveForApproval, f.release, f.release, f.rerun}
			actions[f.rand.IntN(len(actions))]()
			if f.rand.IntN(25) == 0 {
				[]*site{s, f.low}[f.rand.IntN(2)].restart()
				s.bubble.Pass(time.Minute)
			}
			for name, want := range f.files {
				s.wantFile(name, want)
			}
		}
	})
}

func startOvertaking(s *site, seed uint64) *overtaking {
	s.start(2)
	f := &overtaking{site: s, rand: rand.New(rand.NewPCG(seed, 0)), low: s.sub("low"), files: map[string]string{}}
	f.low.minion("low-1")
	f.low.minion("low-2")
	f.low.Await(2)
	s.write("runs", "")

	f.alice, f.bob = s.login("alice"), s.login("bob")
	rt.WriteKey(f.alice.home, "alice")
	rt.WriteKey(f.bob.home, "bob")
	const lines = `{operators: bob, methods: '*', targets: '*'},
  {operators: alice, methods: '*', targets: '*', approvals: 1, approvers: ops}`
	_, err := s.Conn.ProposeRoster(s.t.Context(), nil, rt.First(s.Pin, lines))
	noError(s.t, err)
	s.bubble.Settle()
	return f
}

// draw returns a change whose line has TARGET.
func (f *overtaking) draw() heldChange {
	f.bubble.Pass(time.Second)
	f.serial++
	c := heldChange{serial: f.serial, machine: []string{"m02", "low-2"}[f.rand.IntN(2)], value: fmt.Sprint("v", f.rand.IntN(3))}
	c.file = fmt.Sprint(c.machine, "-", f.rand.IntN(2))

	switch f.rand.IntN(3) {
	case 0:
		c.line = "call TARGET file.write " + f.path(c.file) + " " + c.value
	case 1:
		c.line = "copy " + f.write(fmt.Sprint("source", c.serial), c.value) + " TARGET:" + f.path(c.file)
	default:
		const list = "- {call: file.append, with: {path: %s, content: '%s', exact: true}}\n" +
			"- {call: file.write, with: {path: %s, content: %s}}"
		c.mark = fmt.Sprint(c.serial, ",")
		text := fmt.Sprintf(list, f.path("runs"), c.mark, f.path(c.file), c.value)
		c.line = "steps " + f.write(fmt.Sprint("list", c.serial), text) + " TARGET"
	}
	return c
}

func (c heldChange) lineFor(target string) string {
	return strings.Replace(c.line, "TARGET", target, 1)
}

func (f *overtaking) expectRun(c heldChange) {
	f.files[c.file] = c.value
	f.files["runs"] += c.mark
}

func (f *overtaking) giveAtOnce() {
	c := f.draw()
	c.job = f.bob.do(c.lineFor(c.machine) + " --async").word()
	f.bob.do("job watch " + c.job)
	f.expectRun(c)
	f.done = append(f.done, c)
}

func (f *overtaking) giveInStages() {
	c := f.draw()
	canary := strings.TrimSuffix(c.machine, "2") + "1"
	c.job = f.bob.do(c.lineFor(canary+","+c.machine) + " --batch 1 --confirm --async").word()
	f.bob.sees("job show "+c.job, "job resume")
	f.expectRun(c)
	f.held = append(f.held, c)
}

func (f *overtaking) giveForApproval() {
	const maxPending = 20 // The overlord refuses further requests of one operator.
	pending := slices.DeleteFunc(slices.Clone(f.held), func(c heldChange) bool { return c.request == "" })
	if len(pending) == maxPending {
		return
	}

	c := f.draw()
	asked := decode[struct{ Job, Request string }](f.alice.do(c.lineFor(c.machine) + " --async -o jsonl"))[0]
	c.job, c.request = asked.Job, asked.Request
	f.held = append(f.held, c)
}

func takeOne(f *overtaking, list *[]heldChange) heldChange {
	at := f.rand.IntN(len(*list))
	c := (*list)[at]
	*list = slices.Delete(*list, at, at+1)
	return c
}

func (f *overtaking) release() {
	if len(f.held) == 0 {
		return
	}
	c := takeOne(f, &f.held)
	if c.request != "" {
		f.bob.do("approve --yes " + c.request)
	} else {
		f.bob.do("job resume " + c.job)
	}

	isUndoneBy := func(n heldChange) bool { return n.serial > c.serial && n.file == c.file && n.value != c.value }
	if watch := f.bob.try("job watch " + c.job); slices.ContainsFunc(f.done, isUndoneBy) {
		watch.exits(3).tells("it would undo the newer job")
		f.skipped = append(f.skipped, c)
	} else {
		watch.exits(0)
		f.expectRun(c)
		f.done = append(f.done, c)
	}
}

// rerun carries out a change that was skipped, or finds nothing to do for one that has succeeded.
func (f *overtaking) rerun() {
	switch {
	case len(f.skipped) > 0:
		c := takeOne(f, &f.skipped)
		f.bubble.Pass(time.Second)
		f.serial++
		c.serial = f.serial
		f.bob.do(c.lineFor("*") + " --rerun " + c.job) // A further rerun of that job finds nothing to do.
		f.expectRun(c)
		f.done = append(f.done, c)
	case len(f.done) > 0:
		c := f.done[f.rand.IntN(len(f.done))]
		f.bob.ends(4, c.lineFor("*")+" --rerun "+c.job)
	}
}

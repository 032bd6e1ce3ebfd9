package job_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/job"
	"dominion/rollout"
)

// staged is a roll-out over web1 to webN whose machines answer after a second, or as the test says.
type staged struct {
	*fleet
	shelf *shelf
	fails map[string]call.Code
}

func roll(t *testing.T, rules string, n int, change func(*job.Request)) *staged {
	t.Helper()
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("web%d", i+1)
	}
	r := request(t, 10*time.Second, nil, names...)
	ro := job.Rollout{}
	var err error
	if ro.Rules, err = rollout.Parse(rules); err != nil {
		t.Fatal(err)
	}
	ro.Rules.NoHealthCheck = true
	if ro.Stages, err = ro.Rules.Stages(names, nil); err != nil {
		t.Fatal(err)
	}
	if r.Rollout = &ro; change != nil {
		change(&r)
	}
	s := &staged{fleet: &fleet{run: newRun(t, r)}, shelf: new(shelf), fails: make(map[string]call.Code)}
	s.answer = func(m string, _ *fleetpb.Call) (*call.Result, error) {
		time.AfterFunc(time.Second, func() { s.run.Deliver(call.Result{Machine: m, Code: s.fails[m]}) })
		return nil, nil
	}
	return s
}

// do carries the roll-out out, and gives what became of each machine as "web1 answered".
func (s *staged) do(t *testing.T) string {
	t.Helper()
	if err := s.run.Do(t.Context(), s, s.shelf); err != nil {
		t.Fatal(err)
	}
	of := make(map[call.Status]int)
	for _, g := range account(t, s.run, s.shelf) {
		of[g.Status]++
	}
	return fmt.Sprintf("%d answered, %d failed, %d unreachable, %d skipped", of[call.Answered], of[call.DidFail], of[call.Unreachable], of[call.Skipped])
}

// order is which machines were sent the call so far.
func (s *staged) order() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sent)
}

func TestStages(t *testing.T) {
	for _, tt := range []struct {
		rules  string
		fails  map[string]call.Code
		sent   int
		want   string
		reason string
	}{
		{"--canary 1,25%,100%", nil, 12, "12 answered, 0 failed, 0 unreachable, 0 skipped", ""},
		{
			"--canary 1,25%,100% --max-failures 1",
			map[string]call.Code{"web2": call.Failed, "web3": call.Failed},
			3, "1 answered, 2 failed, 0 unreachable, 9 skipped",
			"the rollout stopped in stage 2 of 3: 2 failed and 1 tolerated: web[2,3]",
		},
		{
			"--canary 1,25%,100% --max-failures 2",
			map[string]call.Code{"web2": call.Failed, "web4": call.Failed},
			12, "10 answered, 2 failed, 0 unreachable, 0 skipped", "",
		},
		{
			"--canary 1,3 --max-failures 2",
			map[string]call.Code{"web2": call.Failed, "web3": call.Failed},
			3, "1 answered, 2 failed, 0 unreachable, 9 skipped",
			"the rollout stopped after stage 2, because no canary has succeeded in it",
		},
		{
			"--batch 4",
			map[string]call.Code{"web5": call.NoSession},
			8, "7 answered, 0 failed, 1 unreachable, 4 skipped",
			"the rollout stopped in stage 2 of 3: 1 failed and 0 tolerated: web5",
		},
		{"--batch 4 --ignore-unreachable", map[string]call.Code{"web5": call.NoSession}, 12, "11 answered, 0 failed, 1 unreachable, 0 skipped", ""},
		// In the last stage nobody is left out, and there is nothing to say.
		{"--batch 6", map[string]call.Code{"web12": call.Failed}, 12, "11 answered, 1 failed, 0 unreachable, 0 skipped", ""},
	} {
		t.Run(tt.rules, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := roll(t, tt.rules, 12, nil)
				s.fails = tt.fails
				if got := s.do(t); got != tt.want {
					t.Errorf("%s; want %s", got, tt.want)
				}
				if got := len(s.order()); got != tt.sent {
					t.Errorf("%d machines were sent the call; want %d", got, tt.sent)
				}
				if s.shelf.reason != tt.reason {
					t.Errorf("reason %q; want %q", s.shelf.reason, tt.reason)
				}
			})
		})
	}
}

// What is held up waits, and begins at a word; meanwhile the run can be cancelled or expire.
func TestHeldStages(t *testing.T) {
	for _, tt := range []struct {
		name, rules string
		then        func(t *testing.T, s *staged) // after the first stage of three
		want        string
		within      time.Duration
	}{
		{"the pause is over", "--batch 4 --pause 30s", func(*testing.T, *staged) {}, "12 answered, 0 failed, 0 unreachable, 0 skipped", 64 * time.Second},
		{"confirmed", "--batch 4 --confirm", func(t *testing.T, s *staged) {
			for stage := 2; stage <= 3; stage++ {
				if n := len(s.order()); n != 4*(stage-1) {
					t.Errorf("%d machines were called before stage %d was confirmed", n, stage)
				}
				s.run.GoOn(stage)
				time.Sleep(2 * time.Second)
			}
		}, "12 answered, 0 failed, 0 unreachable, 0 skipped", 10 * time.Second},
		{"cancelled", "--batch 4 --confirm", func(_ *testing.T, s *staged) { s.run.Cancel() }, "4 answered, 0 failed, 0 unreachable, 8 skipped", 10 * time.Second},
		{"nobody says a word", "--batch 4 --confirm", func(*testing.T, *staged) {}, "4 answered, 0 failed, 0 unreachable, 8 skipped", time.Hour + time.Second},
		{"paused and resumed", "--batch 4 --pause 10s", func(t *testing.T, s *staged) {
			s.run.Hold("alice")
			time.Sleep(10 * time.Minute)
			if now := s.run.Watch(0).Rolling; now.Step != rollout.Paused || now.PausedBy != "alice" || now.Stage != 1 || now.Coming != 4 {
				t.Errorf("%+v; want stage 1 of 3, paused by alice", now)
			}
			s.run.GoOn(2)
		}, "12 answered, 0 failed, 0 unreachable, 0 skipped", 11 * time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := roll(t, tt.rules, 12, nil)
				began := time.Now()
				var then sync.WaitGroup
				defer then.Wait()
				then.Go(func() {
					time.Sleep(5 * time.Second)
					tt.then(t, s)
				})
				if got := s.do(t); got != tt.want {
					t.Errorf("%s; want %s", got, tt.want)
				}
				if d := time.Since(began); d > tt.within {
					t.Errorf("it took %s; want at most %s", d, tt.within)
				}
			})
		})
	}
}

// A run that goes on after a restart asks the machines of its stage, sends those of later
// ones the call, and counts the failures of before.
func TestResumedStages(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fails int
		want  string
		sent  string
	}{
		{"well", 0, "12 answered, 0 failed, 0 unreachable, 0 skipped", "web10 web11 web12 web9"},
		{"with failures before", 2, "6 answered, 2 failed, 0 unreachable, 4 skipped", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				names := make([]string, 12)
				for i := range names {
					names[i] = fmt.Sprintf("web%d", i+1)
				}
				w := world(names...)
				s := roll(t, "--batch 4 --max-failures 1", 12, func(r *job.Request) {
					r.Rollout.State = rollout.State{Begun: 2, Since: time.Now()}
				})
				w.run = s.run
				first := []string{"web1", "web2", "web3", "web4"}
				failed, well := first[:tt.fails], first[tt.fails:]
				s.run.Restore(job.Group{Names: well, Status: call.Answered})
				s.shelf.groups = append(s.shelf.groups, job.Group{Names: well, Status: call.Answered})
				if len(failed) > 0 {
					g := job.Group{Number: 1, Names: failed, Status: call.DidFail, Code: call.Failed}
					s.run.Restore(g)
					s.shelf.groups = append(s.shelf.groups, g)
				}
				for _, name := range names[4:8] { // they run it since before
					m := w.of[name]
					m.sent, m.started, m.running, m.runs = 1, 1, true, 5*time.Second
					go w.work(name, m)
				}
				s.run.Resume(false)
				if err := s.run.Do(t.Context(), w, s.shelf); err != nil {
					t.Fatal(err)
				}
				of := make(map[call.Status]int)
				for _, g := range account(t, s.run, s.shelf) {
					of[g.Status]++
				}
				got := fmt.Sprintf("%d answered, %d failed, %d unreachable, %d skipped", of[call.Answered], of[call.DidFail], of[call.Unreachable], of[call.Skipped])
				if got != tt.want {
					t.Errorf("%s; want %s", got, tt.want)
				}
				var sent []string
				for name, m := range w.of {
					if m.started > 1 {
						t.Errorf("%s ran it %d times", name, m.started)
					}
					if m.sent > 0 && !slices.Contains(names[:8], name) {
						sent = append(sent, name)
					}
				}
				if slices.Sort(sent); strings.Join(sent, " ") != tt.sent {
					t.Errorf("sent to %q; want %q", sent, tt.sent)
				}
			})
		})
	}
}

// returning is a wire whose machines come back one after the other, after a restart.
type returning struct {
	*staged
	back map[string]chan struct{} // closed when a machine has a session
}

func (r returning) Arrival(machine string) <-chan struct{} { return r.back[machine] }

func (r returning) Send(machine string, again bool, shared, part []byte) error {
	select {
	case <-r.back[machine]:
		return r.staged.Send(machine, again, shared, part)
	default:
		return call.Errorf(call.NoSession, "not connected since the overlord started")
	}
}

// A stage that begins right after a restart waits for its machines to come back, though not for ever.
func TestStageAfterRestart(t *testing.T) {
	for _, tt := range []struct {
		name  string
		after []time.Duration // of web3 and web4; zero: never
		want  string
		took  time.Duration
	}{
		{"all come back", []time.Duration{5 * time.Second, 2 * time.Second}, "4 answered, 0 failed, 0 unreachable, 0 skipped", 6 * time.Second},
		{"one does not", []time.Duration{2 * time.Second, 0}, "3 answered, 0 failed, 1 unreachable, 0 skipped", returnTime + time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := roll(t, "--batch 2", 4, func(r *job.Request) { r.Rollout.State = rollout.State{Begun: 1, Since: time.Now()} })
				w := returning{s, make(map[string]chan struct{})}
				for i, after := range tt.after {
					c := make(chan struct{})
					if w.back[fmt.Sprintf("web%d", i+3)] = c; after > 0 {
						time.AfterFunc(after, func() { close(c) })
					}
				}
				g := job.Group{Names: []string{"web1", "web2"}, Status: call.Answered}
				s.run.Restore(g)
				s.shelf.groups = append(s.shelf.groups, g)
				s.run.Resume(false)
				began := time.Now()
				if err := s.run.Do(t.Context(), w, s.shelf); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took > tt.took {
					t.Errorf("it took %s; want %s", took, tt.took)
				}
				of := make(map[call.Status]int)
				for _, g := range account(t, s.run, s.shelf) {
					of[g.Status]++
				}
				if got := fmt.Sprintf("%d answered, %d failed, %d unreachable, %d skipped", of[call.Answered], of[call.DidFail], of[call.Unreachable], of[call.Skipped]); got != tt.want {
					t.Errorf("%s; want %s", got, tt.want)
				}
			})
		})
	}
}

// A plan whose stages are not its machines is refused.
func TestBadStages(t *testing.T) {
	for name, change := range map[string]func(*job.Request){
		"empty":   func(r *job.Request) { r.Rollout.Stages[0].Names = nil },
		"twice":   func(r *job.Request) { r.Rollout.Stages[0] = r.Rollout.Stages[1] },
		"foreign": func(r *job.Request) { r.Rollout.Stages[0].Names = []string{"db1", "web1"} },
		"missing": func(r *job.Request) { r.Rollout.Stages = r.Rollout.Stages[:1] },
		"waiting": func(r *job.Request) { r.Wait = true },
	} {
		t.Run(name, func(t *testing.T) {
			r := request(t, time.Second, nil, "web1", "web2", "web3", "web4")
			r.Rollout = &job.Rollout{Stages: []rollout.Stage{{Names: []string{"web1", "web2"}}, {Names: []string{"web3", "web4"}}}}
			change(&r)
			if _, err := job.NewPlan(r); call.CodeOf(err) != call.Invalid {
				t.Errorf("NewPlan = %v; want invalid", err)
			}
		})
	}
}

func TestNextStageBeginsAtTheLastResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := roll(t, "--batch 2%", 3000, nil)
		began := time.Now()
		s.do(t)
		if took := time.Since(began); took != 50*time.Second {
			t.Errorf("50 stages of a second took %s", took)
		}
	})
}

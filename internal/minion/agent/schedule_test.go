package agent

import (
	"context"
	"crypto/ecdsa"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
	"dominion/module"
)

// station is an agent with a state directory.
type station struct {
	t      *testing.T
	f      *Fleet
	book   *Logbook
	dir    *pki.Dir
	key    *ecdsa.PrivateKey
	policy *policy.Policy
	jobs   *journal.Journal
	agent  *Agent
}

// underFakeTime runs a test of a station under synctest.
func underFakeTime(t *testing.T, test func(t *testing.T, s *station)) {
	synctest.Test(t, func(t *testing.T) {
		s := &station{t: t, f: NewFleet(t), book: new(Logbook), key: Must[*ecdsa.PrivateKey](t)(pki.NewKey())}
		s.dir = Must[*pki.Dir](t)(pki.OpenDir(filepath.Join(t.TempDir(), "state")))
		t.Cleanup(func() { s.dir.Close() })
		s.restart()
		test(t, s)
	})
}

// restart opens the state directory as a new process does.
func (s *station) restart() {
	if s.jobs != nil {
		WantNil(s.t, s.jobs.Close())
	}
	s.jobs = openJournal(s.t, s.path(DirJournal.Name))
	s.agent = newAgent(s.t, s.f, func(o *Options) {
		o.Dir, o.Key, o.Journal, o.Policy, o.Log = s.dir, s.key, s.jobs, s.policy, s.book.Logger()
	})
}

func (s *station) path(name string) string { return filepath.Join(s.dir.Path(), name) }

// timedStation is a station that keeps timed orders, with a session.
type timedStation struct {
	*station
	ledger *ledger
	peer   *Peer
	stop   context.CancelFunc
}

func withTimetable(t *testing.T, test func(t *testing.T, x *timedStation)) {
	underFakeTime(t, func(t *testing.T, s *station) {
		x := &timedStation{station: s, ledger: newLedger()}
		x.up()
		test(t, x)
	})
}

func (x *timedStation) up() {
	x.agent.SetTable(Must[*module.Table](x.t)(module.NewTable([]module.Module{x.ledger.module()})))
	s := x.agent.schedule
	var ctx context.Context
	ctx, x.stop = context.WithCancel(x.t.Context())
	s.resume(ctx)
	go s.run(ctx) // The test's bubble waits for it.
	x.peer = Piped(x.t, x.agent, NewOverlord(x.t, x.f))
}

// reboot stops the agent, lets the time pass, and starts another.
func (x *timedStation) reboot(after time.Duration) {
	x.stop()
	x.peer.Session.Close(call.Unavailable, "the machine went down")
	Pass(after)
	x.restart()
	x.up()
}

// order signs an order that is to run after a delay.
func (x *timedStation) order(delay time.Duration) (call.JobID, *fleetpb.Call) {
	c := x.f.Call(x.t, Draft{Method: "ledger.line"})
	o := Must[*call.Order](x.t)(call.ParseOrder(c.Order))
	o.NotBefore = o.IssuedAt.Add(delay)
	signed := Must[call.Signed](x.t)(call.Sign(o, x.f.Alice.Key, x.f.Alice.Cert.Raw))
	c.Order, c.Signature, c.Comment = signed.Order, signed.Signature, []byte("ticket 7")
	return o.Job, c
}

func (x *timedStation) send(delay time.Duration) (call.JobID, *Pending) {
	job, c := x.order(delay)
	answer := x.peer.Start(c)
	Pass(0)
	return job, answer
}

func (x *timedStation) want(job call.JobID, runs int, file bool) {
	x.t.Helper()
	if n, kept := x.ledger.count(job), Exists(x.path(timedFile(job).Name)); n != runs || kept != file {
		x.t.Errorf("it ran %d times, and has a file: %t; want %d and %t:\n%s", n, kept, runs, file, x.book)
	}
}

func TestTimedOrderRunsAtItsTime(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		job, answer := x.send(10 * time.Minute)
		Pass(10*time.Minute - time.Millisecond)
		x.want(job, 0, true)
		Pass(time.Millisecond)
		x.want(job, 1, false)
		WantCode(t, answer.Wait(), call.OK)
		x.book.Want(t, `comment="ticket 7"`, 2)
	})
}

func TestOverdueOrderSurvivesARestartAndWaitsForAnOverlord(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		runs, _ := x.send(time.Minute)
		stopped, _ := x.send(time.Minute)
		x.reboot(2 * time.Minute)
		x.peer.Told(stopped)
		if r := askOf(t, x.peer, stopped, true); call.Code(r.Code) != call.Cancelled {
			t.Errorf("the cancelled order is %+v", r)
		}
		Pass(SettleTime - time.Second)
		x.want(runs, 0, true)
		Pass(2 * time.Second)
		x.want(runs, 1, false)
		x.want(stopped, 0, false)
		if r := askOf(t, x.peer, runs, false); r.State != session.JobFinished || r.Code != 0 {
			t.Errorf("the order that ran is %+v", r)
		}
	})
}

func TestTimedOrderIsVerifiedAgainAfterARestart(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		seal := func(job call.JobID, body string) {
			file := timedFile(job).Name
			PutFile(t, x.path(file), string(x.agent.schedule.key.Seal([]byte(file), []byte("dc1\n"+body))))
		}
		damages := map[string]func(job call.JobID){
			"policy does not let": func(call.JobID) {},
			"is a directory":      func(job call.JobID) { PutFolder(t, x.path(timedFile(job).Name)) },
			"authentication":      func(job call.JobID) { PutFile(t, x.path(timedFile(job).Name), "noise") },
			"wire-format":         func(job call.JobID) { seal(job, "\xff") },
			"wrong length":        func(job call.JobID) { seal(job, "") },
		}
		for _, damage := range damages {
			job, _ := x.send(time.Minute)
			damage(job)
		}
		x.policy = Must[*policy.Policy](t)(policy.Parse([]byte("- {operators: bob, methods: '*', targets: '*'}")))
		x.reboot(0)
		for says := range damages {
			x.book.Want(t, says, 1)
		}
		if left := Must[[]string](t)(x.dir.List(dirTimed.Name)); len(left) != 1 || len(x.agent.schedule.all()) != 0 {
			t.Errorf("files %q and %d orders are left; want only the folder", left, len(x.agent.schedule.all()))
		}
	})
}

func TestTimedOrderThatCannotBeKeptMayComeAgain(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		PutFile(t, x.path(dirTimed.Name), "")
		x.reboot(0)
		x.book.Want(t, "cannot read the saved timed orders", 1)
		job, c := x.order(time.Minute)
		WantCode(t, x.peer.Do(c), call.Unavailable)
		WantNil(t, os.Remove(x.path(dirTimed.Name)))
		answer := x.peer.Start(c)
		Pass(0)
		PutFolder(t, x.path(timedFile(job).Name))
		if Pass(time.Minute); x.book.Count("cannot remove the file of a timed order") == 0 {
			t.Error("the file that is left is not reported")
		}
		WantCode(t, answer.Wait(), call.OK)

		WantNil(t, x.jobs.Close())
		job, answer = x.send(time.Minute)
		x.want(job, 0, false)
		WantCode(t, answer.Wait(), call.Unavailable)
	})
}

func TestTimedOrdersOfOneOperatorAreBounded(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		job, _ := x.send(time.Minute)
		s := x.agent.schedule
		s.mu.Lock()
		for len(s.waiting) < shareOf(maxTimed) {
			s.waiting[call.NewJobID(time.Now())] = s.waiting[job]
		}
		s.mu.Unlock()
		_, answer := x.send(time.Minute)
		WantCode(t, answer.Wait(), call.Busy)
	})
}

func TestTimedOrderWaitsUntilItCanBeRecorded(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		x, disk := &timedStation{station: s, ledger: newLedger()}, new(FullDisk)
		s.agent.own.log = disk
		x.up()
		job, answer := x.send(time.Second)
		WantCode(t, x.peer.Do(s.f.Call(t, Draft{Method: "ledger.look"})), call.OK) // Its record stays unwritten.
		Pass(5 * time.Second)
		x.want(job, 0, true)
		disk.Set(true)
		WantCode(t, answer.Wait(), call.OK)
	})
}

func TestTimedOrderThatIsWithdrawnAsItStartsDoesNotWaitAgain(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		x := &timedStation{station: s, ledger: newLedger()}
		s.agent.own.log = new(FullDisk)
		x.up()
		job, answer := x.send(time.Minute)
		WantCode(t, x.peer.Do(s.f.Call(t, Draft{Method: "ledger.look"})), call.OK) // Its record stays unwritten.
		w := s.agent.schedule.find(job)
		s.agent.schedule.withdraw(w)
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(call.Errorf(call.Cancelled, "withdrawn"))
		s.agent.work(ctx, w)
		x.want(job, 0, false)
		WantCode(t, answer.Wait(), call.Cancelled)
	})
}

func TestTimedOrderEndsWhenItMayNoLongerRun(t *testing.T) {
	t.Parallel()
	withTimetable(t, func(t *testing.T, x *timedStation) {
		refuse := func(code call.Code) func(call.JobID) {
			return func(job call.JobID) {
				in := session.JobArgs{Job: job.String(), Refuse: &session.Refusal{Code: uint32(code)}}
				Must[[]byte](t)(x.peer.Own(session.MethodJob, ToJSON(t, in)))
			}
		}
		nobody := Must[*policy.Policy](t)(policy.Parse(nil))
		for _, tt := range []struct {
			end  func(call.JobID)
			code call.Code
		}{
			{refuse(call.Revoked), call.Revoked},
			{refuse(call.OK), call.Denied},
			{func(call.JobID) { x.agent.SetPolicy(nobody); x.agent.SetPolicy(nil) }, call.Denied},
			{func(call.JobID) { x.agent.Dismiss("dc1", "stolen") }, call.Revoked},
		} {
			job, answer := x.send(time.Minute)
			tt.end(job)
			x.want(job, 0, false)
			WantCode(t, answer.Wait(), tt.code)
		}
		// The overlord stays dismissed until its next session.
		job, answer := x.send(0)
		WantCode(t, answer.Wait(), call.Revoked)
		x.want(job, 0, false)
	})
}

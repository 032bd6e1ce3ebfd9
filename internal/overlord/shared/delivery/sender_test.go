package delivery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// site is a Sender whose state is a number. Zero is not sent.
type site struct {
	*Sender
	t     *testing.T
	part  core.Part
	state atomic.Int64
	log   strings.Builder
}

func onSite(t *testing.T, test func(*testing.T, *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, co := &site{t: t}, coretest.Open(t)
		co.Log = slog.New(slog.NewTextHandler(&s.log, nil))
		s.Sender = New(co, Kind{
			Method: session.MethodRules, Subject: "rules", Prepare: sendToAll(s.state.Load),
			Version: func() any {
				if n := s.state.Load(); n != 0 {
					return n
				}
				return nil
			},
		})
		s.part = s.AddTo(core.Part{})
		test(t, s)
	})
}

// run does the background work of so many seconds.
func (s *site) run(seconds int) (err error) {
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { s.co.RunTasks(ctx, s.answering) })

	for range seconds {
		err = s.sendAndReport(s.t.Context())
		time.Sleep(time.Second)
	}
	return err
}

func (s *site) pass(seconds int) {
	s.t.Helper()
	if err := s.run(seconds); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) set(state int64) {
	s.state.Store(state)
	s.pass(1)
}

// useMessages replaces the encoding of the state.
func (s *site) useMessages(compose Compose) {
	s.kind.Prepare = func(context.Context) (Compose, error) { return compose, nil }
}

func (s *site) wantNotice(want string) {
	s.t.Helper()
	got := ""
	for _, n := range s.part.Notices() {
		got += n.Level + " " + n.Subject + " " + n.Text
	}
	if got != want {
		s.t.Errorf("the notice is %q; want %q", got, want)
	}
}

type machine struct {
	t         *testing.T
	near, far *session.Session
	answer    atomic.Pointer[fleetpb.Result] // answer is nil while the machine is silent.
	lastID    atomic.Uint64

	mu    sync.Mutex
	calls []string
}

func answerWith(code call.Code) *fleetpb.Result {
	return &fleetpb.Result{Code: uint32(code), Detail: "no room"}
}

func (s *site) connect(identity string, answer *fleetpb.Result) *machine {
	m := &machine{t: s.t}
	m.answer.Store(answer)
	m.near, m.far = sessiontest.Link(s.t, identity, nil, func(far *session.Session, id uint64, c *fleetpb.Call) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.calls = append(m.calls, string(c.Args))
		m.lastID.Store(id)
		if r := m.answer.Load(); r != nil {
			go func() { _ = far.Reply(id, r) }()
		}
	})
	s.co.Fleet.Join(m.near, time.Now(), func() bool { return false })
	return m
}

func (m *machine) takeCalls() (calls []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	calls, m.calls = m.calls, nil
	return calls
}

func (m *machine) want(calls ...string) {
	m.t.Helper()
	if got := m.takeCalls(); !slices.Equal(got, calls) {
		m.t.Errorf("%s got %q; want %q", m.near.Peer(), got, calls)
	}
}

func TestEachSessionGetsEachStateOnce(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		web, sub := s.connect("minion/web", answerWith(call.OK)), s.connect("overlord/sub", answerWith(call.OK))
		s.pass(1)
		s.set(1)
		s.set(2)
		renewed := s.connect("minion/web", answerWith(call.OK))
		s.pass(100)
		web.want("1", "2")
		sub.want("1", "2")
		renewed.want("2")
		s.wantNotice("")
	})
}

func TestQuietSecondLooksAtNoSession(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		composed, confirmed, m := 0, 0, NewMessage(7)
		m.OnConfirmed = func() { confirmed++ }
		s.useMessages(func(*session.Session) *Message {
			composed++
			return m
		})
		web := s.connect("minion/web", answerWith(call.OK))
		s.set(1)
		s.set(2)
		s.pass(100)
		web.want("7")
		if composed != 2 || confirmed != 2 || len(s.unsettled) != 0 {
			t.Errorf("%d composed, %d confirmed, %d unsettled; want 2, 2, 0", composed, confirmed, len(s.unsettled))
		}
	})
}

func TestLastingRefusalIsRepeatedAndShown(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		web := s.connect("minion/web", answerWith(call.Failed))
		s.set(1)
		s.pass(20)
		s.wantNotice("")
		s.pass(280)
		s.wantNotice("warning rules not confirmed by web; web: no room")
		if n := len(web.takeCalls()); n < 10 || n > 17 || strings.Count(s.log.String(), "\n") != 1 {
			t.Errorf("%d calls in five minutes; want 10 to 17, and one line in the log:\n%s", n, &s.log)
		}

		web.answer.Store(answerWith(call.OK))
		s.pass(200)
		web.want("1")
		s.wantNotice("")
	})
}

func TestChangeDoesNotWaitForTheBackoff(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		web := s.connect("minion/web", answerWith(call.OK))
		s.set(1)
		web.answer.Store(answerWith(call.Failed))
		s.set(2)
		s.pass(300)
		web.takeCalls()

		s.set(1) // The machine had confirmed this state, but may have applied a part of the next.
		web.want("1")
		s.pass(1)
		web.want("1")
	})
}

func TestSilentPeerHasOneCallAndDelaysNobody(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		silent := []*machine{s.connect("minion/hung1", nil), s.connect("overlord/hung2", nil)}
		web := s.connect("minion/web", answerWith(call.OK))
		s.set(1)
		s.set(2)
		s.set(3)
		web.want("1", "2", "3")
		s.pass(300)
		s.wantNotice("")

		_ = silent[0].far.Ack(1, new(fleetpb.Ack)) // Any frame shows that the machine is there.
		s.pass(2)
		s.wantNotice("warning rules not confirmed by hung1; hung1: it is connected, but does not answer")
		for _, m := range silent {
			m.want("1")
			_ = m.far.Reply(m.lastID.Load(), answerWith(call.OK))
			s.pass(1)
			m.want("3")
		}
	})
}

func TestEndedSessionIsForgotten(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		web := s.connect("minion/web", nil)
		s.set(1)
		web.near.Close(call.OK, "switched off")
		s.pass(10)
		s.co.Fleet.Leave(web.near, time.Now(), "switched off")
		s.pass(1)
		if len(s.peers)+len(s.unsettled)+s.log.Len() > 0 {
			t.Errorf("%d peers, %d unsettled, log %q; want nothing", len(s.peers), len(s.unsettled), &s.log)
		}
	})
}

func TestAwaitOutlastsBusyButNotARefusal(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		web := s.connect("minion/web", answerWith(call.Busy))
		s.connect("minion/db", answerWith(call.Denied))
		time.AfterFunc(100*time.Millisecond, func() { web.answer.Store(answerWith(call.OK)) })
		s.state.Store(1)
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		if err := s.Await(ctx); err != nil || strings.Contains(s.log.String(), "web") {
			t.Errorf("Await = %v, with the log %q", err, &s.log)
		}
		web.want("1", "1")
	})
}

func TestKindChoosesItsPeersAndWhetherAHoldStopsIt(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.kind.OnlySubs = true
		s.co.Fleet.EnrolledSub("sub")
		web, sub := s.connect("minion/web", answerWith(call.OK)), s.connect("overlord/sub", answerWith(call.OK))
		s.co.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() })
		s.set(1)
		s.kind.PrepareInHold = s.kind.Prepare
		s.set(2)
		sub.want("2")
		web.want()
	})
}

func TestNoOlderStateIsSentWhilePrepareFails(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.set(1)
		s.kind.Prepare = func(context.Context) (Compose, error) { return nil, store.ErrNotFound }
		s.state.Store(2)
		web := s.connect("minion/web", answerWith(call.OK))
		if err := s.run(2); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("the task returns %v; want the error of Prepare", err)
		}

		s.kind.Prepare = sendToAll(s.state.Load)
		s.pass(1)
		web.want("2")
	})
}

func TestRepeatDuringACallIsNotLost(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		web := s.connect("minion/web", nil)
		s.set(1)
		s.Repeat("web")
		s.pass(1)
		_ = web.far.Reply(web.lastID.Load(), answerWith(call.OK))
		s.pass(1)
		web.want("1", "1")
	})
}

func TestSubOverlordMayGiveALargeAnswer(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		size, m := 0, NewMessage(7)
		m.Receive = func(answer []byte) (Outcome, error) {
			size = len(answer)
			return Confirmed, nil
		}
		s.useMessages(func(*session.Session) *Message { return m })
		s.connect("overlord/sub", &fleetpb.Result{Output: make([]byte, session.MaxOutput+1)})
		s.set(1)
		if size != session.MaxOutput+1 {
			t.Errorf("the answer has %d bytes; want %d", size, session.MaxOutput+1)
		}
	})
}

func TestLargeStateIsPaced(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.pace.SetLimit(4)
		s.pace.SetBurst(4)
		web, db := s.connect("minion/web", nil), s.connect("minion/db", nil)
		for range 2 {
			s.set(1000)
			if calls := append(web.takeCalls(), db.takeCalls()...); len(calls) != 1 {
				t.Errorf("the calls of one second are %q; want four bytes", calls)
			}
		}
	})
}

func sendToAll[T any](state func() T) func(context.Context) (Compose, error) {
	return func(context.Context) (Compose, error) {
		m := NewMessage(state())
		return func(*session.Session) *Message { return m }, nil
	}
}

func TestStateOfAHoldReplacesTheOrdinaryOneWhileItLasts(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.kind.PrepareInHold = sendToAll(func() int64 { return 7 })
		web := s.connect("minion/web", answerWith(call.OK))
		s.set(1)

		s.co.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() })
		s.pass(1)
		s.co.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Time{} })
		s.pass(1)
		web.want("1", "7", "1")
	})
}

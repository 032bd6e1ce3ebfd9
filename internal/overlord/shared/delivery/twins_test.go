package delivery

import (
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// connectTwins connects two machines with one key. Each answers when its channel gets a value.
func (s *site) connectTwins(identity string) (sessions [2]*session.Session, answer [2]chan bool, leave func()) {
	key, err := pki.NewKey()
	if err != nil {
		s.t.Fatal(err)
	}

	s.co.Fleet.Load(nil, nil)
	for i := range sessions {
		answer[i] = make(chan bool, 1)
		hear := func(far *session.Session, id uint64, _ *fleetpb.Call) {
			go func() {
				select {
				case <-answer[i]:
					_ = far.Reply(id, new(fleetpb.Result))
				case <-far.Done():
				}
			}()
		}
		sessions[i], _ = sessiontest.LinkWithKey(s.t, key, identity, nil, hear)
		s.co.Fleet.Join(sessions[i], time.Now(), func() bool { return false })
	}
	_, leave = s.co.Fleet.AddTwin(sessions[0].Peer().Name, "key", "cloned")
	return sessions, answer, leave
}

// watchConfirmation returns a function that lets time pass, and checks whether the state counts as confirmed.
func (s *site) watchConfirmation() func(when string, want bool) {
	isConfirmed, m := false, NewMessage(7)
	m.OnConfirmed = func() { isConfirmed = true }
	s.useMessages(func(*session.Session) *Message { return m })
	s.state.Store(1)
	return func(when string, want bool) {
		s.t.Helper()
		s.pass(2)
		if isConfirmed != want {
			s.t.Errorf("%s: confirmed = %v; want %v", when, isConfirmed, want)
		}
	}
}

func TestClonedNameConfirmsOnlyWithAllItsSessions(t *testing.T) {
	for _, identity := range []string{"minion/web", "overlord/sub"} {
		t.Run(identity, func(t *testing.T) {
			onSite(t, func(_ *testing.T, s *site) {
				_, answer, _ := s.connectTwins(identity)
				s.co.Fleet.EnrolledSub("sub")
				s.kind.OnlySubs = identity == "overlord/sub"
				wantConfirmed := s.watchConfirmation()

				answer[1] <- true
				wantConfirmed("the clone has answered", false)
				answer[0] <- true
				wantConfirmed("both have answered", true)
			})
		})
	}
}

func TestTwinThatLeftInSilenceHasNotConfirmed(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		sessions, answer, leave := s.connectTwins("minion/web")
		wantConfirmed := s.watchConfirmation()
		answer[1] <- true
		s.co.Fleet.Leave(sessions[0], time.Now(), "cut off")
		leave()
		wantConfirmed("the twin has left", false)

		s.co.Fleet.CloneRenamed("web")
		wantConfirmed("the twin has another name", true)
	})
}

func TestSessionThatWasLeftOutGetsTheStateAgain(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		messages := map[int64]*Message{1: NewMessage(7), 3: NewMessage(7)}
		s.useMessages(func(*session.Session) *Message { return messages[s.state.Load()] })
		web := s.connect("minion/web", answerWith(call.OK))
		s.set(1)
		s.set(2)
		if err := s.Await(t.Context()); err != nil {
			t.Error(err)
		}
		web.want("7")

		s.set(3)
		web.want("7")
	})
}

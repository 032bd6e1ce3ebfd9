package presence

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/wire/session"
)

// joinRefusing connects a machine that has refused orders for an hour.
func (s *scene) joinRefusing(name string) *agent {
	a := s.join(name, time.Hour)
	a.refuses("its disk is full")
	s.Fleet.SetRefusal(a.Session, "", session.CheckpointResult{Refuses: "its disk is full"}, time.Now().Add(-time.Hour))
	return a
}

func (s *scene) wantChecked(when, want string) (texts string) {
	s.t.Helper()
	s.CheckRefusals()
	return s.wantEvents(when, want)
}

func (s *scene) whyRefuses(name string) string {
	state, _ := s.Fleet.State(name)
	return state.Refusal.Why(time.Now())
}

func TestRefusalHasOneEventThatSurvivesARestart(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	a := s.joinRefusing("web1")
	if got := s.wantChecked("it refuses", "critical web1"); !strings.Contains(got, "its disk is full") {
		t.Errorf("the event says %q", got)
	}
	state, _ := s.Fleet.State("web1")
	open, err := s.Storage.DB.OpenEventsOf(t.Context(), eventstore.OwnSource)
	if err != nil || len(open) != 1 || open[0].Since.UnixMilli() != state.Refusal.Since.UnixMilli() {
		t.Errorf("open are %v, %v; want one event since %s", open, err, state.Refusal.Since)
	}
	s.wantChecked("it still refuses", "")
	s.Fleet.SetRefusalEvent("web1", false)
	s.must(s.LoadRefusals(t.Context()))
	s.wantChecked("after a restart", "")
	a.refuses("")
	s.NoteAnswer(a.Session, "", session.CheckpointResult{})
	s.Fleet.SetRefusalEvent("web1", false) // After another restart, only its open event makes the overlord ask it.
	s.must(s.LoadRefusals(t.Context()))
	s.wantChecked("it is mended", "ok web1")
	s.wantChecked("it is still mended", "")
	s.wantLogged("a machine accepts orders again", 1)
}

func TestSilentMachineGetsNoEventAboutItsRefusal(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.joinRefusing("web1").hangUp()
	s.wantChecked("it does not answer", "")
}

func TestEventAboutARefusalIsRaisedAgainAfterAFaultOfTheStore(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.joinRefusing("web1")
	s.faults.FailAll("(*Keeper).Raise")
	s.wantChecked("the store fails", "")
	s.wantLogged("cannot store the events about refused orders", 1)
	s.faults.FailAll("raiseFleetRefusal")
	s.wantChecked("only the overlord's own event cannot be read", "critical web1")
	s.wantLogged("cannot store the event about refused orders", 1)
}

func TestOverlordGetsTheEventIfMostMachinesRefuse(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	var agents []*agent
	for i := range 5 {
		agents = append(agents, s.joinRefusing(fmt.Sprint("web", i)))
	}
	if got := s.wantChecked("all refuse", "critical overlord"); !strings.HasPrefix(got, "5 of 5 connected machines") {
		t.Errorf("the event says %q", got)
	}
	s.wantChecked("all still refuse", "")
	for _, a := range agents[1:] {
		a.refuses("")
	}
	s.wantChecked("one refuses", "ok overlord, critical web0")
}

func TestChecksOfRefusalsDoNotOverlap(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	a := s.joinRefusing("web1")
	s.asksRefusing.Lock()
	s.wantChecked("another check runs", "")
	if a.calls.Load() > 0 {
		t.Error("the machine was asked")
	}
	s.asksRefusing.Unlock()
}

func TestResultsOfCallsUpdateARefusal(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	a := s.join("web1", 0)
	a.answers(func(proof bool) *fleetpb.Result {
		if proof {
			return &fleetpb.Result{Code: uint32(call.AuditRefused), Detail: "the log has forked"}
		}
		return saying(session.CheckpointResult{})
	})
	for _, step := range []struct {
		code    call.Code
		refuses bool
	}{{call.Failed, false}, {call.AuditRefused, true}, {call.Denied, true}, {call.OK, false}} {
		s.Answered(a.Session, step.code)
		s.Background.Wait()
		if why := s.whyRefuses("web1"); strings.HasSuffix(why, "the log has forked") != step.refuses {
			t.Errorf("after %v the reason is %q; want one: %t", step.code, why, step.refuses)
		}
	}
	s.wantLogged("a machine refuses orders", 1)
}

// The agent refuses a proof if it has learnt another checkpoint since the question.
func TestRefusedProofCountsOnlyIfTheCheckpointsStay(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, c := range []struct {
		name        string
		checkpoints []string // Each question gets the next one.
		refusals    int
		want        string
	}{
		{"accepts", []string{"a"}, 0, "question proof"},
		{"learns", []string{"a", "b"}, 1, "question proof question proof"},
		{"refuses", []string{"a", "b", "b"}, 2, "question proof question proof question"},
	} {
		a, heard := s.join(c.name, 0), make(chan string, 10)
		questions, proofs := 0, 0
		a.answers(func(proof bool) *fleetpb.Result {
			if proof {
				heard <- "proof"
				if proofs++; proofs <= c.refusals {
					return &fleetpb.Result{Code: uint32(call.AuditRefused), Detail: "no proof"}
				}
				return saying(session.CheckpointResult{})
			}
			heard <- "question"
			if questions++; questions > len(c.checkpoints) {
				return &fleetpb.Result{Code: uint32(call.Busy)}
			}
			return saying(session.CheckpointResult{Checkpoints: [][]byte{[]byte(c.checkpoints[questions-1])}})
		})
		answered := s.checkMachine(a.Session)
		var got []string
		for len(heard) > 0 {
			got = append(got, <-heard)
		}
		if !answered || strings.Join(got, " ") != c.want {
			t.Errorf("%s: the agent heard %q, and has answered: %t; want %q", c.name, got, answered, c.want)
		}
	}
	if got := s.Fleet.Refusing(); !slices.Equal(got, []string{"refuses"}) {
		t.Errorf("%q refuse orders; want only the last", got)
	}
}

func TestMachineIsShownNoProofAfterABadAnswer(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.must(s.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: "test"}))
	_, note := s.Storage.DB.Checkpoint()
	s.must(s.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: "test"}))
	s.faults.FailAll("showCheckpoint")
	for want, answer := range map[call.Code]*fleetpb.Result{
		call.Failed:      {Code: uint32(call.Failed)},
		call.Invalid:     {Output: []byte("[]")},
		call.Unavailable: saying(session.CheckpointResult{Checkpoints: [][]byte{note}}), // The proof needs the store.
	} {
		a := s.join("web1", 0)
		a.answers(func(bool) *fleetpb.Result { return answer })
		if _, err := s.showCheckpoint(a.Session); call.CodeOf(err) != want || a.calls.Load() != 1 {
			t.Errorf("after %d calls: %v; want %v after one", a.calls.Load(), err, want)
		}
	}
}

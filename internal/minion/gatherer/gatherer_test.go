package gatherer

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
)

func newGatherer(t *testing.T) (*Gatherer, *parttest.Machine) {
	m := parttest.New(t, Part(t.TempDir(), nil))
	return agent.Find[Gatherer](m.Agent), m
}

func digest(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

func TestFactsAreToldOnceAndWhenTheyChange(t *testing.T) {
	t.Parallel()
	g, a := newGatherer(t)
	f := a.Fleet
	o := NewOverlord(t, f).Listen()
	g.Set(t.Context(), []byte(`{"os":"a"}`), digest(1))
	seen := func(n int) func() bool {
		return func() bool {
			return len(o.Facts()) == n
		}
	}
	Attach(t, a, o)
	wait.Until(t, "the first session is told the facts", seen(1))
	wait.Until(t, "and the agent has its answer", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.told["dc1"] != ""
	})
	p := Attach(t, a, o)
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	g.Set(t.Context(), []byte(`{"os":"a"}`), digest(1))
	if !seen(1)() {
		t.Error("facts that did not change are told again")
	}
	g.Set(t.Context(), []byte(`{"os":"b"}`), digest(2))
	wait.Until(t, "a change is told", seen(2))
	if out := Must[[]byte](t)(p.Own(session.MethodFacts, []byte("{}"))); string(out) != `{"os":"b"}` {
		t.Errorf("session.facts = %s", out)
	}
}

func TestBusyOverlordGetsTheFactsAgain(t *testing.T) {
	t.Parallel()
	g, a := newGatherer(t)
	f := a.Fleet
	o := NewOverlord(t, f)
	o.BusyFor = 2
	g.Set(t.Context(), []byte(`{"os":"a"}`), digest(1))
	Attach(t, a, o.Listen())
	wait.Until(t, "the facts are accepted", func() bool { g.mu.Lock(); defer g.mu.Unlock(); return g.told["dc1"] != "" })
}

func TestFactsAreSentUntilTheOverlordHasThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, a := newGatherer(t)
		f := a.Fleet
		log := a.Book
		o := NewOverlord(t, f)
		Piped(t, a, o)
		Pass(0)
		closed := a.FindLink("dc1")
		Piped(t, a, o)
		Pass(0)
		g.doc, g.digest = []byte("{}"), digest(1)
		WantErrorCode(t, g.send(t.Context(), closed), call.NoSession)
		log.Want(t, "cannot send the facts", 1)
		for range 2 {
			if g.Set(t.Context(), []byte("{}"), digest(1)); len(o.Facts()) != 1 {
				t.Errorf("the overlord got the facts %d times", len(o.Facts()))
			}
		}
	})
}

func TestFactsOfAnInterruptedGatheringAreNotUsed(t *testing.T) {
	t.Parallel()
	g, _ := newGatherer(t)
	_, errGather := g.Gather(Cancelled(t), "")
	if WantError(t, errGather, "gather facts"); g.doc != nil {
		t.Errorf("facts = %s", g.doc)
	}
}

func TestBusyOverlordGetsOnlyTheNewestFacts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, m := newGatherer(t)
		o := NewOverlord(t, m.Fleet)
		o.BusyFor = 1
		Piped(t, m, o)
		for _, doc := range []string{`{"os":"a"}`, `{"os":"b"}`} {
			g.Set(Cancelled(t), []byte(doc), []byte(doc))
			Pass(time.Millisecond)
		}

		Pass(2 * time.Second)
		if got := fmt.Sprintf("%s", o.Facts()); got != `[{"os":"a"} {"os":"b"}]` {
			t.Errorf("the overlord was sent %s", got)
		}
	})
}

func TestFactsAreUnavailableBeforeTheFirstGathering(t *testing.T) {
	t.Parallel()
	_, m := newGatherer(t)
	p, _ := m.Connect("")
	_, err := p.Own(session.MethodFacts, []byte("{}"))
	WantErrorCode(t, err, call.Unavailable)
}

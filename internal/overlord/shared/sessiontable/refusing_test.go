package sessiontable

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/internal/wire/session"
)

func TestRefusalLastsUntilTheMachineRunsAnOrder(t *testing.T) {
	t.Parallel()
	f, now := fleetOf("away"), time.UnixMilli(time.Now().UnixMilli())
	join(t, f, "fine")
	replaced, s := join(t, f, "web"), join(t, f, "web")
	ahead := session.CheckpointResult{TimeMs: now.Add(time.Hour).UnixMilli()}
	if f.SetRefusal(replaced, "", ahead, now); len(f.Refusing()) != 0 {
		t.Errorf("refusing %q; want nobody for the word of a replaced session", f.Refusing())
	}
	before, after := f.SetRefusal(s, "", ahead, now)
	problem := stateOf(f, "web").Problem(now, 0)
	if before.NeedsRecheck() || !after.TellsClock || !strings.Contains(problem, "1h0m0s ahead") {
		t.Errorf("before %+v, after %+v; want a clock that is an hour ahead", before, after)
	}
	f.ClearRefusal(replaced, now)
	var status apipb.StatusResponse
	f.AddRefusals(&status)
	if status.RefusingNames != "web" || !slices.Equal(f.SessionsToRecheck(), []*session.Session{s}) {
		t.Errorf("refusing %q, %d to recheck; want only web", status.RefusingNames, len(f.SessionsToRecheck()))
	}
	f.SetRefusalEvent("web", true)
	if f.ClearRefusal(s, now); len(f.Refusing()) != 0 || len(f.SessionsToRecheck()) != 1 {
		t.Errorf("after an order %q refuse; want nobody, and web rechecked for its open event", f.Refusing())
	}
	if f.SetRefusalEvent("web", false); len(f.SessionsToRecheck()) != 0 {
		t.Error("a machine is rechecked after the end of its event")
	}
}

func TestProblemOfAMachine(t *testing.T) {
	t.Parallel()
	f := fleetOf("away")
	(&agent{name: "ahead", hello: &fleetpb.Hello{RevocationNumber: 8}}).join(t, f)
	(&agent{name: "fine", hello: &fleetpb.Hello{RevocationNumber: 7}}).join(t, f)
	for name, want := range map[string]string{
		"away": "not connected since the overlord started", "fine": "",
		"ahead": "does not get new revocations: it has list 8, and this overlord has list 7",
	} {
		if got := stateOf(f, name).Problem(time.Now(), 7); got != want {
			t.Errorf("%s: %q; want %q", name, got, want)
		}
	}
}

func TestOverlordIsBlamedWhenMostMachinesRefuse(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, tt := range []struct {
		refuse, up int
		lasted     time.Duration
		blamed     bool
	}{
		{leastMost, 2*leastMost - 1, refusalAfter, true},
		{leastMost, 2 * leastMost, refusalAfter, false},
		{leastMost - 1, leastMost - 1, refusalAfter, false},
		{leastMost, leastMost, refusalAfter - time.Second, false},
	} {
		f := fleetOf()
		for i := range tt.up {
			m := f.addLocked(fmt.Sprintf("m%02d", i))
			m.Session, f.up = new(session.Session), f.up+1
			if i < tt.refuse {
				m.Refusal = refusal{audit: "an older copy", Since: now}
			}
		}
		got := f.RefusedByMost(now.Add(tt.lasted))
		if (got != "") != tt.blamed || tt.blamed && !strings.Contains(got, "its clock: m00 refuses every order") {
			t.Errorf("%+v: %q", tt, got)
		}
	}
}

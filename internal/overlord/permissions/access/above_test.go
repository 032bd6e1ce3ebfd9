package access

import (
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestLimitsOfTheParentTravelOn(t *testing.T) {
	t.Parallel()
	ac, got := New(coretest.Open(t), nil), ""
	near, _ := sessiontest.Link(t, "overlord/low", nil, func(far *session.Session, id uint64, c *fleetpb.Call) {
		got = string(c.Args)
		_ = far.Reply(id, new(fleetpb.Result))
	})
	ac.Fleet.EnrolledSub("low")
	ac.Fleet.Join(near, time.Now(), func() bool { return false })

	for _, want := range []string{`{"calls":true,"reading":true}`, `{}`} {
		if err := ac.InheritLimits(t.Context(), []byte(want)); err != nil {
			t.Fatal(err)
		}
		if err := ac.limits.sender.Await(t.Context()); err != nil || got != want {
			t.Errorf("the sub-overlord got %s, %v; want %s", got, err, want)
		}
	}
}

package sessiontable

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/call"
)

func TestEveryMachineGetsOnePong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := fleetOf("away")
		join(t, f, "up")
		join(t, f, "leaving").Close(call.OK, "goodbye")
		hung := (&agent{name: "hung", hangs: true}).join(t, f)
		lost, renewed := &agent{name: "lost", hangs: true}, &agent{name: "renewed", hangs: true}
		lost.join(t, f)
		renewed.join(t, f)
		newer := (&agent{name: "renewed"}).connect(t)
		time.AfterFunc(time.Second, func() {
			f.Join(newer, time.Now(), never)
			lost.conn.Close()
			renewed.conn.Close()
		})
		want := map[string]call.Code{
			"up": call.OK, "renewed": call.OK, "away": call.NoSession, "leaving": call.NoSession,
			"lost": call.SessionLost, "hung": call.NoAnswer,
		}
		names := slices.Sorted(maps.Keys(want))
		got, details, pongs := make(map[string]call.Code), make(map[string]string), 0
		must(t, f.Ping(t.Context(), 1, names, DefaultPing, func(some []*apipb.Pong) error {
			for _, p := range some {
				got[p.Machine], details[p.Machine] = call.Code(p.Code), p.Detail
				pongs++
			}
			return nil
		}))
		if !maps.Equal(got, want) || pongs != len(want) {
			t.Errorf("%d pongs: %v; want %v", pongs, got, want)
		}
		if details["away"] != f.WhyAway("away") || !strings.HasPrefix(details["leaving"], "the connection ended: ") {
			t.Errorf("details %q", details)
		}
		if ours, _ := hung.Pending(); ours != 0 {
			t.Error("the ping that timed out still takes a place in the session")
		}
	})
}

func TestPingEndsWhenItsCallerFails(t *testing.T) {
	t.Parallel()
	gone := errors.New("the client has left")
	err := fleetOf("away").Ping(t.Context(), 1, []string{"away"}, time.Hour, func([]*apipb.Pong) error { return gone })
	if !errors.Is(err, gone) {
		t.Errorf("Ping = %v; want %v", err, gone)
	}
}

func TestPongAfterTheTimeoutIsDropped(t *testing.T) {
	t.Parallel()
	f := fleetOf()
	s := join(t, f, "web")
	p := &pinger{fleet: f, id: 1, started: map[string]time.Time{"web": time.Now()}, wake: make(chan struct{}, 1)}
	p.abandon(time.Second)
	p.Result(s, 1, nil)
	if ready, _ := p.take(); len(ready) != 1 || call.Code(ready[0].Code) != call.NoAnswer {
		t.Errorf("pongs %v; want only the timeout", ready)
	}
}

package routes

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/wire/session"
)

func TestPingingProbeFindsHungMachinesAtEveryLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := mixedTree(t)
		top.join("hung1", nil, t.Context().Done())
		mid.join("hung2", nil, t.Context().Done())

		for _, timeout := range []time.Duration{time.Minute, time.Second} {
			probe := top.NewPingingProbe(func(text string) { t.Error(text) })
			m := must(delegation.Build(t.Context(), probe, delegation.Options{Name: "top", Timeout: timeout}))
			wantLines(t, "alive", delegation.OnlyAlive(m).Index().Names(),
				"a1", "b1", "c1", "low", "mid", "o1", "old", "twin")
		}
	})
}

func TestPingingProbeKeepsConnectedMachinesIfPingsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top := newSite(t, "top")
		top.join("mid", func(_ context.Context, method string, _ []byte) (any, error) {
			if method == session.MethodPings {
				return nil, call.Errorf(call.Failed, "broken")
			}
			return session.MapResult{Machines: []session.MapMachine{{Name: "b1", Alive: true}, {Name: "b2"}}}, nil
		}, nil)

		var warnings []string
		probe := top.NewPingingProbe(func(text string) { warnings = append(warnings, text) })
		m := must(delegation.Build(t.Context(), probe, delegation.Options{Name: "top"}))
		wantLines(t, "alive", delegation.OnlyAlive(m).Index().Names(), "b1", "mid")
		if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "mid did not ping its machines") {
			t.Errorf("warnings %q; want one about mid", warnings)
		}
	})
}

func TestPingingProbeWaitsForMachinesAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := newSite(t, "top"), newSite(t, "mid")
		top.Started = time.Now()
		top.Fleet.Load([]string{"a1", "dead", "mid"}, nil)
		mid.Fleet.Load([]string{"b1"}, nil)
		built := make(chan delegation.Map)
		go func() { built <- must(delegation.Build(t.Context(), top.NewPingingProbe(nil), delegation.Options{})) }()

		time.Sleep(reconnectTime - 2*time.Second)
		top.join("a1", nil, nil)
		top.join("mid", mid.answer, nil)
		time.Sleep(4 * time.Second)
		mid.join("b1", nil, nil)
		wantLines(t, "alive", delegation.OnlyAlive(<-built).Index().Names(), "a1", "b1", "mid")
	})
}

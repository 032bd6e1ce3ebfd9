package routes

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dominion/delegation"
)

func TestPingingProbeFindsHungMachinesAtEveryLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := mixedTree(t)
		top.join("hung1", nil, t.Context().Done())
		mid.join("hung2", nil, t.Context().Done())

		for _, timeout := range []time.Duration{time.Minute, time.Second} {
			warnings := make(chan string, 10) // It has room for each overlord.
			probe := top.NewPingingProbe(func(text string) { warnings <- text })
			m := must(delegation.Build(t.Context(), probe, delegation.Options{Name: "top", Timeout: timeout}))
			wantLines(t, "alive", delegation.OnlyAlive(m).Index().Names(),
				"a1", "b1", "c1", "low", "mid", "o1", "old", "twin")

			const text = " did not ping its machines, so those that are connected stay in the map: " +
				"it or an overlord above it is older than 0.3.0"
			got := []string{<-warnings, <-warnings}
			slices.Sort(got)
			wantLines(t, "warnings", got, "mid/low"+text, "old"+text)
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

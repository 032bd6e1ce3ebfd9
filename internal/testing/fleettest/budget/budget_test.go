package budget

import (
	"slices"
	"testing"
	"time"
)

type attributes []string

func (a *attributes) Attr(key, value string) { *a = append(*a, key+" "+value) }

func TestRowsShowEachValueBesideItsGoal(t *testing.T) {
	var got attributes
	Peers.Compare(&got, "run", 51*time.Millisecond, "ssh", 23*time.Millisecond, 1)
	Itself.Compare(&got, "copy", 1210*time.Second, "half", 605*time.Second, 2)
	Agent.Time(&got, "rounded", 999_600*time.Microsecond, NoGoal)
	Agent.Bytes(&got, "saved", -15_540, 2e6)
	Overlord.Number(&got, FormatCount(1_019_000), 191, 190)
	Itself.Compare(&got, "ping", 95*time.Second, "flat", 100*time.Second, NoGoal)
	Agent.ExtraTime(&got, "small", 21*time.Second, 20*time.Second, NoGoal)
	Agent.ExtraTime(&got, "large", 23*time.Second, 20*time.Second, NoGoal)

	want := attributes{
		"peers | run | 51 ms | ssh | 23 ms | 2.22 | 1, missed |",
		"itself | copy | 1210 s | half | 605 s | 2 | 2 |",
		"agent | rounded | 1 s | none |",
		"agent | saved | -15.5 KB | 2 MB |",
		"overlord | 1,019,000 | 191 | 190, missed |",
		"itself | ping | 95 s | flat | 100 s | 0.95 (within the noise) | none |",
		"agent | small | 1 s (within the noise) | none |",
		"agent | large | 3 s | none |",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the rows are\n%q; want\n%q", got, want)
	}
}

func TestWaysTakeTurnsAndATrialHasOneRound(t *testing.T) {
	for trial, want := range map[string][]time.Duration{"": {2, 30}, "1": {9, 10}} {
		t.Setenv(TrialVariable, trial)
		times, turn := []time.Duration{9, 10, 1, 30, 2, 80}, -1
		got := Alternate(3, 2, func(int) time.Duration {
			turn++
			return times[turn]
		})
		if !slices.Equal(got, want) {
			t.Errorf("with %s=%q the medians are %v; want %v", TrialVariable, trial, got, want)
		}
	}
}

package rollout_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/rollout"
)

// rules reads rules written as flags.
func rules(t testing.TB, text string) rollout.Rules {
	t.Helper()
	r, err := rollout.Parse(text)
	if err != nil {
		t.Fatalf("Parse(%q) = %v", text, err)
	}
	return r
}

// web returns web1 to webN, in an order that is none.
func web(n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("web%d", (i*7+3)%n+1)
	}
	if n%7 == 0 {
		panic("web: numbers would repeat")
	}
	return out
}

func TestStageSizes(t *testing.T) {
	for _, tt := range []struct {
		rules string
		n     int
		want  []int
	}{
		{"--canary 1,25%,100%", 12, []int{1, 2, 9}},
		{"--canary 1,10%", 12, []int{1, 1, 10}},
		{"--canary 1,10%,100%", 5, []int{1, 4}}, // 10 % is 1 again: a stage of nobody is none
		{"--canary 20", 12, []int{12}},
		{"--canary 0.01%", 12, []int{1, 11}},
		{"--batch 5", 12, []int{5, 5, 2}},
		{"--batch 10%", 12, []int{2, 2, 2, 2, 2, 2}},
		{"--batch 10%", 31, []int{4, 4, 4, 4, 4, 4, 4, 3}},
		{"--batch 100%", 12, []int{12}},
		{"--batch 100", 12, []int{12}},
		{"--canary 1 --batch 4", 12, []int{1, 4, 4, 3}},
		{"--canary 1,50% --batch 25%", 12, []int{1, 5, 3, 3}},
		{"--canary 1", 1, []int{1}},
	} {
		r := rules(t, tt.rules)
		stages, err := r.Stages(web(tt.n), nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []int
		seen := make(map[string]bool)
		for _, s := range stages {
			got = append(got, len(s.Names))
			for _, n := range s.Names {
				seen[n] = true
			}
		}
		if !slices.Equal(got, tt.want) || len(seen) != tt.n {
			t.Errorf("%s of %d machines: stages of %v, %d machines in all; want %v", tt.rules, tt.n, got, len(seen), tt.want)
		}
	}
}

func TestStagesInTheOrderOfNames(t *testing.T) {
	r := rules(t, "--batch 3")
	stages, err := r.Stages([]string{"web10", "db1", "web9", "web2", "web01", "web1", "web1a", "web"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range stages {
		got = append(got, strings.Join(s.Names, " "))
	}
	if want := []string{"db1 web web01", "web1 web1a web2", "web9 web10"}; !slices.Equal(got, want) {
		t.Errorf("stages %q; want %q", got, want)
	}
}

// No stage has machines of two racks; those of which none is known come last.
func TestStagesDoNotMix(t *testing.T) {
	keys := map[string]string{"a1": "r2", "a2": "r10", "a3": "r2", "a4": "r10", "a5": "r2", "a6": "r10", "a7": "r10"}
	names := []string{"a0", "a1", "a2", "a3", "a4", "a5", "a6", "a7"}
	for _, tt := range []struct {
		rules string
		want  []string
	}{
		{"--order-by facts.rack", []string{"r2: a1 a3 a5", "r10: a2 a4 a6 a7", ": a0"}},
		{"--batch 2 --order-by facts.rack", []string{"r2: a1 a3", "r2: a5", "r10: a2 a4", "r10: a6 a7", ": a0"}},
		{"--canary 1,50% --order-by facts.rack", []string{"r2: a1", "r2: a3 a5", "r10: a2", "r10: a4 a6 a7", ": a0"}},
	} {
		r := rules(t, tt.rules)
		stages, err := r.Stages(names, keys)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range stages {
			got = append(got, s.Key+": "+strings.Join(s.Names, " "))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q; want %q", tt.rules, got, tt.want)
		}
	}
}

func TestTooManyStages(t *testing.T) {
	r := rules(t, "--batch 1")
	if _, err := r.Stages(web(rollout.MaxStages+1), nil); call.CodeOf(err) != call.Invalid {
		t.Errorf("%d stages: %v; want invalid", rollout.MaxStages+1, err)
	}
}

// Which results are failures, and how many are tolerated.
func TestFailures(t *testing.T) {
	counts := call.Counts{Targeted: 40, Answered: 20, Failed: 3, Unreachable: 4, Skipped: 5}
	for _, tt := range []struct {
		rules               string
		machines            int
		failures, tolerated int
	}{
		{"--batch 1", 40, 7, 0},
		{"--batch 1 --ignore-unreachable", 40, 3, 0},
		{"--batch 1 --max-failures 2", 40, 7, 2},
		{"--batch 1 --max-failures 5%", 40, 7, 2},
		{"--batch 1 --max-failures 5%", 39, 7, 1}, // rounded down
		{"--batch 1 --max-failures 5%", 19, 7, 0},
	} {
		r := rules(t, tt.rules)
		if f, n := r.Failures(counts), r.Tolerated(tt.machines); f != tt.failures || n != tt.tolerated {
			t.Errorf("%s: %d failures, %d tolerated; want %d and %d", tt.rules, f, n, tt.failures, tt.tolerated)
		}
	}
}

func TestNext(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	begun := func(n int) rollout.State { return rollout.State{Begun: n, Since: now.Add(-time.Hour)} }
	rested := func(n int, ago time.Duration) rollout.State {
		return rollout.State{Begun: n, Since: now.Add(-time.Hour), Rested: now.Add(-ago)}
	}
	with := func(s rollout.State, set func(*rollout.State)) rollout.State { set(&s); return s }
	for _, tt := range []struct {
		name, rules string
		over, fails int
		state       rollout.State
		want        rollout.Step
		until       time.Duration
	}{
		{"the first stage waits for nothing", "--batch 4 --pause 30s --confirm", 0, 0, begun(0), rollout.Begin, 0},
		{"a stage runs", "--batch 4", 0, 0, begun(1), rollout.Await, 0},
		{"it is over", "--batch 4", 1, 0, rested(1, 0), rollout.Begin, 0},
		{"all are", "--batch 4", 3, 0, rested(3, 0), rollout.Done, 0},
		{"one failure", "--batch 4", 0, 1, begun(1), rollout.Stopped, 0},
		{"a tolerated failure", "--batch 4 --max-failures 1", 1, 1, rested(1, 0), rollout.Begin, 0},
		{"one more", "--batch 4 --max-failures 1", 1, 2, rested(1, 0), rollout.Stopped, 0},
		{"in the last stage", "--batch 4", 3, 1, rested(3, 0), rollout.Stopped, 0},
		{"in the pause", "--batch 4 --pause 30s", 1, 0, rested(1, 10*time.Second), rollout.Rest, 20 * time.Second},
		{"after it", "--batch 4 --pause 30s", 1, 0, rested(1, 30*time.Second), rollout.Begin, 0},
		{"unconfirmed", "--batch 4 --confirm", 1, 0, rested(1, 0), rollout.Ask, 0},
		{"confirmed before", "--batch 4 --confirm", 1, 0, with(rested(1, 0), func(s *rollout.State) { s.Confirmed = 1 }), rollout.Ask, 0},
		{"confirmed", "--batch 4 --confirm", 1, 0, with(rested(1, 0), func(s *rollout.State) { s.Confirmed = 2 }), rollout.Begin, 0},
		{"confirmed in the pause", "--batch 4 --confirm --pause 1m", 1, 0, with(rested(1, 0), func(s *rollout.State) { s.Confirmed = 2 }), rollout.Rest, time.Minute},
		{"held up", "--batch 4", 1, 0, with(rested(1, 0), func(s *rollout.State) { s.PausedBy = "alice" }), rollout.Paused, 0},
		{"held up in a stage", "--batch 4", 0, 0, with(begun(1), func(s *rollout.State) { s.PausedBy = "alice" }), rollout.Await, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := rules(t, tt.rules)
			step, until := r.Next(rollout.Position{Stages: 3, Machines: 12, Over: tt.over, Failures: tt.fails}, tt.state, now)
			var want time.Time
			if tt.until > 0 {
				want = now.Add(tt.until)
			}
			if step != tt.want || !until.Equal(want) {
				t.Errorf("Next = %v until %v; want %v until %v", step, until, tt.want, want)
			}
		})
	}
}

func TestBadRules(t *testing.T) {
	for _, text := range []string{
		"", "--max-failures 1", "--canary 10%,5%", "--canary 3,2", "--canary 0", "--canary 1,,2", "--canary 1,101%", "--batch 0", "--batch -1", "--batch 1.5",
		"--batch 5 --pause 25h", "--batch 5 --pause -1s", "--batch 5 --pause x", "--order-by rack", "--order-by facts.", "--order-by group=", "--batch", "--batch 5 --x 1",
		"--healthy-for 1m", "--batch 5 --healthy-for 1ms", "--batch 5 --healthy-for -1s", "--batch 5 --healthy-for 25h",
		"--canary " + strings.Repeat("1%,", 200) + "1%", strings.Repeat("x", 10<<10),
	} {
		if r, err := rollout.Parse(text); call.CodeOf(err) != call.Invalid {
			t.Errorf("Parse(%.60q) = %v, %v; want invalid", text, r, err)
		}
	}
}

func TestWaitsForHealthMustFitIntoADay(t *testing.T) {
	for text, want := range map[string]call.Code{
		"--batch 1 --healthy-for 8h":            call.OK,
		"--batch 1 --healthy-for 8h1s":          call.Invalid,
		"--batch 1 --healthy-for 6h --pause 3h": call.OK,
		"--batch 1 --healthy-for 6h --pause 4h": call.Invalid,
		"--batch 1 --pause 24h":                 call.OK,
	} {
		r, err := rollout.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Stages([]string{"a", "b", "c"}, nil); call.CodeOf(err) != want {
			t.Errorf("%s over three machines: %v; want %s", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{
		"--canary 1,25%,100% --max-failures 1", "--canary 1 --batch 10% --order-by group=rack* --max-failures 0.5% --ignore-unreachable --pause 30s --confirm", "--batch 5",
		"--no-turn --batch 1", "--batch 1 --healthy-for 3h",
	} {
		f.Add(s, 12)
	}
	f.Fuzz(func(t *testing.T, text string, n int) {
		r, err := rollout.Parse(text)
		if err != nil {
			if _, ok := errors.AsType[*call.Error](err); !ok {
				t.Fatalf("error %v is no *call.Error", err)
			}
			return
		}
		again, err := rollout.Parse(r.String())
		if err != nil || again.String() != r.String() {
			t.Fatalf("%q is %q, which is %q, %v", text, r.String(), again.String(), err)
		}
		if n < 1 || n > 1000 {
			return
		}
		names := make([]string, n)
		for i := range names {
			names[i] = fmt.Sprintf("m%d", i)
		}
		r.HealthyFor = 0 // It may refuse the stages.
		stages, err := r.Stages(names, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range stages {
			if len(s.Names) == 0 {
				t.Fatalf("%s of %d machines has an empty stage", text, n)
			}
			got = append(got, s.Names...)
		}
		if !slices.Equal(got, names) {
			t.Fatalf("%s of %d machines: %v", text, n, got)
		}
	})
}

func TestStagesKeepPartnersApart(t *testing.T) {
	values := map[string][]string{
		"a1": {"a"}, "a2": {"a"}, "a3": {"a"}, "b1": {"b"}, "b2": {"b"}, "c1": {"c"}, "x": {"b", "c"},
	}
	racks := map[string]string{"a1": "r1", "a2": "r1", "b1": "r1", "b2": "r2", "c1": "r2"}
	for _, tt := range []struct{ flags, names, want string }{
		{"", "a1 a2 a3 b1 b2 c1", "a1 b1 c1|a2 b2|a3"},
		{" --batch 2", "a1 a2 a3 b1 b2 c1", "a1 b1|c1 a2|b2 a3"},
		{" --canary 1,100%", "a1 a2 b1 b2 c1", "a1|b1 c1 a2|b2"},
		{" --order-by labels.rack", "a1 a2 b1 b2 c1", "a1 b1|a2|b2 c1"},
		{"", "b1 c1 x", "b1 c1|x"},
	} {
		rules, err := rollout.Parse("--one-per group" + tt.flags)
		if err != nil {
			t.Fatal(err)
		}
		var keys map[string]string
		if rules.OrderBy != "" {
			keys = racks
		}
		stages, err := rules.StagesApart(strings.Fields(tt.names), keys, values)
		var got []string
		for _, s := range stages {
			got = append(got, strings.Join(s.Names, " "))
		}
		if err != nil || strings.Join(got, "|") != tt.want {
			t.Errorf("%s on %s = %q, %v; want %s", &rules, tt.names, got, err, tt.want)
		}
	}
}

func TestLimitsSurviveTheirText(t *testing.T) {
	rules, err := rollout.Parse("--not-after 2027-01-05T05:00:00+01:00 --one-per labels.pair")
	if want := "--one-per labels.pair --not-after 2027-01-05T04:00:00Z"; err != nil || rules.String() != want {
		t.Errorf("Parse = %s, %v; want %s", &rules, err, want)
	}
	for _, bad := range []string{"--not-after 2027-01-05T04:00:00Z", "--batch 1 --not-after 04:00", "--one-per pair"} {
		if _, err := rollout.Parse(bad); err == nil {
			t.Errorf("Parse(%q) succeeds", bad)
		}
	}
}

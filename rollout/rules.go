package rollout

import (
	"cmp"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/input"
)

const (
	// Life is how long after its creation a rollout's order may start on a machine.
	Life = 24 * time.Hour
	// CanaryTime is the least pause after a stage of canaries whose health is checked before the next stage.
	CanaryTime = 10 * time.Second
	// MaxStages limits a rollout's stages; more would not fit into Life.
	MaxStages = 10_000

	maxCanary = 100     // entries of Canary
	maxWord   = 300     // bytes of OrderBy and OnePer
	maxText   = 8 << 10 // bytes of Parse's input
)

// Rules divide an order's machines into stages. The zero Rules mean no stages.
type Rules struct {
	Canary            []Share       // where the first stages end, counted from the first machine
	Batch             Share         // size of each later stage; zero: one stage for all the rest
	OrderBy           string        // "group", "group=GLOB", "labels.KEY", or a fact such as "facts.os"; empty: by name only
	OnePer            string        // a key like OrderBy; machines with the same value are partners, and never down together
	NotAfter          time.Time     // no stage begins later; it counts in whole seconds; zero: no limit but Life
	MaxFailures       Share         // failures tolerated
	IgnoreUnreachable bool          // an unreachable machine does not count as a failure
	Pause             time.Duration // between two stages
	HealthyFor        time.Duration // a success is final only if the machine is healthy so long after its stage
	NoHealthCheck     bool          // a stage does not first check the machines of the one before
	Confirm           bool          // an operator has to confirm each stage after the first
	NoTurn            bool          // no stage waits for another rollout that takes the same machines out of service
}

// On reports whether there are stages.
func (r *Rules) On() bool {
	hasSizes := len(r.Canary) > 0 || !r.Batch.None()
	return hasSizes || r.OrderBy != "" || r.OnePer != ""
}

// HasLimits reports whether OnePer or NotAfter is set.
func (r *Rules) HasLimits() bool { return r.OnePer != "" || !r.NotAfter.IsZero() }

// IsOverdue reports whether NotAfter lets no stage begin at a time.
func (r *Rules) IsOverdue(at time.Time) bool {
	return !r.NotAfter.IsZero() && !at.Before(r.NotAfter.Truncate(time.Second))
}

// Check validates the rules. The error has the code Invalid.
func (r *Rules) Check() error {
	bad := func(format string, args ...any) error { return call.Errorf(call.Invalid, format, args...) }
	if !r.On() && !r.NotAfter.IsZero() {
		return bad("--not-after needs stages: add --batch, --canary or --one-per, or --batch 100%% for a single " +
			"stage; to limit how long a call runs, use --timeout")
	}
	if !r.On() {
		return bad("no stages are defined: specify --batch, --canary or --order-by")
	}
	if len(r.Canary) > maxCanary {
		return bad("--canary: too many stages: %d (the limit is %d); use --batch for more", len(r.Canary), maxCanary)
	}
	for i, s := range r.Canary {
		if s.None() {
			return bad("--canary: a stage of %s would contain no machines", s)
		}
		if i > 0 && !grows(r.Canary[i-1], s) {
			return bad("--canary: %s is not greater than %s; the values are cumulative totals, so they must increase",
				s, r.Canary[i-1])
		}
	}
	switch {
	case r.Pause < 0 || r.Pause > Life:
		return bad("--pause %s: expected a duration of at most %gh", r.Pause, Life.Hours())
	case r.HealthyFor != 0 && (r.HealthyFor < time.Second || r.HealthyFor > Life):
		return bad("--healthy-for %s: expected a duration from 1s to %gh", r.HealthyFor, Life.Hours())
	case r.HealthyFor != 0 && r.NoHealthCheck:
		return bad("--healthy-for and --no-health-check exclude each other")
	}
	return cmp.Or(checkKey("--order-by", r.OrderBy), checkKey("--one-per", r.OnePer))
}

// checkKey validates the value of a flag that names a group, label or fact. It may be empty.
func checkKey(flag, key string) error {
	glob, isGlob := strings.CutPrefix(key, "group=")
	kind, path, _ := strings.Cut(key, ".")
	switch {
	case len(key) > maxWord, strings.ContainsAny(key, " \t\n"):
	case key == "", key == "group", isGlob && glob != "":
		return nil
	case (kind == "facts" || kind == "labels") && path != "":
		return nil
	}
	return call.Errorf(call.Invalid, "%s %.40q: expected group, group=GLOB, labels.KEY, or a fact such as facts.os",
		flag, key)
}

// grows reports whether b may follow a. A count and a percentage cannot be compared without the total.
func grows(a, b Share) bool {
	if (a.Count > 0) != (b.Count > 0) {
		return true
	}
	return b.Count > a.Count || b.Hundredths > a.Hundredths
}

// String returns the rules as flags, which Parse reads: "--canary 1,25% --max-failures 1".
func (r *Rules) String() string {
	var words []string
	add := func(name, value string) { words = append(words, "--"+name, value) }
	if r.NoTurn { // It comes first, so that an overlord that does not know it says so, instead of missing a value.
		words = append(words, "--no-turn")
	}
	if r.NoHealthCheck {
		words = append(words, "--no-health-check")
	}
	if len(r.Canary) > 0 {
		stages := make([]string, len(r.Canary))
		for i, s := range r.Canary {
			stages[i] = s.String()
		}
		add("canary", strings.Join(stages, ","))
	}
	if !r.Batch.None() {
		add("batch", r.Batch.String())
	}
	if r.OrderBy != "" {
		add("order-by", r.OrderBy)
	}
	if r.OnePer != "" {
		add("one-per", r.OnePer)
	}
	if !r.NotAfter.IsZero() {
		add("not-after", r.NotAfter.UTC().Format(time.RFC3339))
	}
	if !r.MaxFailures.None() {
		add("max-failures", r.MaxFailures.String())
	}
	if r.IgnoreUnreachable {
		words = append(words, "--ignore-unreachable")
	}
	if r.Pause > 0 {
		add("pause", r.Pause.String())
	}
	if r.HealthyFor > 0 {
		add("healthy-for", r.HealthyFor.String())
	}
	if r.Confirm {
		words = append(words, "--confirm")
	}
	return strings.Join(words, " ")
}

// Parse parses and checks the output of String. Errors have the code Invalid.
func Parse(text string) (Rules, error) {
	var r Rules
	if len(text) > maxText {
		return r, call.Errorf(call.Invalid, "the rollout options are too long: %d bytes (the limit is %d)",
			len(text), maxText)
	}
	words := strings.Split(text, " ")
	for i := 0; i < len(words); i++ {
		name := words[i]
		switch name {
		case "--ignore-unreachable":
			r.IgnoreUnreachable = true
			continue
		case "--no-turn":
			r.NoTurn = true
			continue
		case "--no-health-check":
			r.NoHealthCheck = true
			continue
		case "--confirm":
			r.Confirm = true
			continue
		}
		if i++; i == len(words) {
			return r, call.Errorf(call.Invalid, "the rollout option %.40q requires a value", name)
		}
		if err := r.set(name, words[i]); err != nil {
			return r, err
		}
	}
	return r, r.Check()
}

func (r *Rules) set(name, value string) (err error) {
	switch name {
	case "--canary":
		r.Canary, err = ParseStages(value)
	case "--batch":
		r.Batch, err = ParseBatch(value)
	case "--max-failures":
		r.MaxFailures, err = ParseFailures(value)
	case "--order-by":
		r.OrderBy = value
	case "--one-per":
		r.OnePer = value
	case "--not-after":
		r.NotAfter, err = ParseNotAfter(value)
	case "--pause":
		if r.Pause, err = input.Duration(value); err != nil {
			err = call.Errorf(call.Invalid, "--pause %.40q: %v", value, err)
		}
	case "--healthy-for":
		if r.HealthyFor, err = input.Duration(value); err != nil {
			err = call.Errorf(call.Invalid, "--healthy-for %.40q: %v", value, err)
		}
	default:
		err = call.Errorf(call.Invalid, "%.40q is not a valid rollout option", name)
	}
	return err
}

// ParseStages reads the value of --canary: "1,10%,100%".
func ParseStages(s string) ([]Share, error) {
	words := strings.Split(s, ",")
	out := make([]Share, len(words))
	for i, w := range words {
		var ok bool
		if out[i], ok = ParseShare(w); !ok || out[i].None() {
			return nil, call.Errorf(call.Invalid, "--canary %.80q: expected increasing numbers or percentages of "+
				"machines, such as 1,10%%,100%%", s)
		}
	}
	return out, nil
}

// ParseBatch reads the value of --batch: "5" or "10%".
func ParseBatch(s string) (Share, error) {
	b, ok := ParseShare(s)
	if !ok || b.None() {
		return b, call.Errorf(call.Invalid, "--batch %.40q: expected the size of a stage, such as 5 or 10%%", s)
	}
	return b, nil
}

// ParseFailures reads the value of --max-failures: "2" or "5%".
func ParseFailures(s string) (Share, error) {
	f, ok := ParseShare(s)
	if !ok {
		return f, call.Errorf(call.Invalid, "--max-failures %.40q: expected the number of machines that may fail, "+
			"such as 2 or 5%%", s)
	}
	return f, nil
}

// ParseNotAfter reads a time as String writes it: "2027-01-05T04:00:00Z". It may have another zone.
func ParseNotAfter(s string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339, s)
	t = t.UTC().Truncate(time.Second)
	if err != nil || t.Year() < 1970 || t.Year() > 9999 {
		return time.Time{}, call.Errorf(call.Invalid, "--not-after %.40q: expected a time such as 2027-01-05T04:00:00Z", s)
	}
	return t, nil
}

// Tolerated returns how many of n machines may fail.
func (r *Rules) Tolerated(n int) int { return r.MaxFailures.Down(n) }

// Failures returns how many of the counted results are failures.
func (r *Rules) Failures(c call.Counts) int {
	if r.IgnoreUnreachable {
		return c.Failed
	}
	return c.Failed + c.Unreachable
}

// Fails reports whether a result of that status is a failure.
func (r *Rules) Fails(s call.Status) bool {
	var c call.Counts
	c.Add(s, 1)
	return r.Failures(c) > 0
}

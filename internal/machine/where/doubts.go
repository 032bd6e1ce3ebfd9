package where

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	// MaxDoubts limits the different doubts about one condition. Machines choose the versions in them.
	MaxDoubts = 16
	maxNames  = 200 // maxNames limits the bytes of the folded machines in a message.
)

// A Doubt is a reason to think that a condition misjudges a machine. It holds no prose, because it also comes from
// sub-overlords, and must not put their words into the advice.
type Doubt struct {
	Kind string
	// Subject is a package of the condition, or its use of an own fact.
	Subject string
	// Detail is an epoch, the suffix of a version, or the length of a fact's path.
	Detail string
}

// These are the values of Doubt.Kind.
const (
	doubtEpoch   = "epoch"    // The installed version has an epoch, and the condition has none.
	doubtNoEpoch = "no-epoch" // The condition has an epoch, and the installed version has none.
	doubtSuffix  = "suffix"   // The installed version has a suffix such as +dfsg.
	doubtSource  = "source"   // Other packages are built from a source of that name.
	doubtText    = "text"     // An own fact is a text.
	doubtNotText = "not-text" // An own fact is a number, true or false.

	doubtUnfinished = "unfinished" // The package is only partly installed.
)

// Doubts has the machines of each doubt.
type Doubts map[Doubt][]string

// Add notes machines, unless there are MaxDoubts other doubts already.
func (d Doubts) Add(doubt Doubt, machines ...string) {
	if len(machines) > 0 && (d[doubt] != nil || len(d) < MaxDoubts) {
		d[doubt] = append(d[doubt], machines...)
	}
}

// FindDoubts examines a machine for which Judge has returned matches and lacks.
func (e *Expr) FindDoubts(ctx context.Context, m Machine, matches bool, lacks error) []Doubt {
	return append(e.doubtOwnFacts(m, lacks != nil), e.doubtPackages(ctx, m, matches)...)
}

// Advice is what an overlord tells the author of a condition.
type Advice struct {
	Hints    []string // Hints name things that may be mistyped, and may also be meant.
	Mistakes []string // Mistakes are likely mistakes; see package mistake.
}

// Add appends more advice.
func (a *Advice) Add(more Advice) {
	a.Hints = append(a.Hints, more.Hints...)
	a.Mistakes = append(a.Mistakes, more.Mistakes...)
}

// List returns the mistakes and the hints.
func (a *Advice) List() []string { return slices.Concat(a.Mistakes, a.Hints) }

// Advise puts doubts into words, and skips those that do not fit the expression. seen may be nil.
func (e *Expr) Advise(doubts Doubts, seen SeenPackages) (advice Advice) {
	seen = maps.Clone(seen)
	for doubt, machines := range doubts {
		names := truncate.Marked(target.Fold(slices.Compact(slices.Sorted(slices.Values(machines)))), maxNames)
		text := cmp.Or(e.describePackageDoubt(doubt, names), e.describeFactDoubt(doubt, names))
		if text == "" {
			continue
		}
		// An update may bring the first epoch, and an unfinished package is no fault of the condition.
		if doubt.Kind == doubtNoEpoch || doubt.Kind == doubtUnfinished {
			advice.Hints = append(advice.Hints, text)
			continue
		}

		advice.Mistakes = append(advice.Mistakes, text)
		if seen != nil {
			seen[doubt.Subject] = false // A hint would only repeat the mistake.
		}
	}

	slices.Sort(advice.Hints)
	slices.Sort(advice.Mistakes)
	advice.Mistakes = slices.Compact(advice.Mistakes)
	if seen != nil {
		advice.Hints = append(advice.Hints, e.HintAtPackages(seen)...)
	}
	return advice
}

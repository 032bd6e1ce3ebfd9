package conditions

import (
	"context"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/work/mistake"
)

func collectWarnings(t *testing.T) (context.Context, *strings.Builder) {
	warnings := new(strings.Builder)
	collector := &mistake.Collector{Warn: func(text string) { warnings.WriteString(text) }}
	return mistake.WithCollector(t.Context(), collector), warnings
}

func TestNoRequestIsMadeWithoutNeed(t *testing.T) {
	var checker Checker // Any request panics.
	ctx, _ := collectWarnings(t)
	checker.TryOn(ctx, Machines{}, "")
	checker.TryOn(t.Context(), Machines{}, "facts.cpus > 1")
}

func TestHintThatIsAMistakeIsShownOnce(t *testing.T) {
	answer := &apipb.ResolveResponse{WhereMistakes: []string{"typo"}, LabelHints: []string{"typo", "other"}}
	ctx, warnings := collectWarnings(t)
	if hints := ReportAnswer(ctx, answer); !slices.Equal(hints, []string{"other"}) || warnings.String() != "typo" {
		t.Errorf("got the hints %q and the warning %q", hints, warnings)
	}
	if hints := ReportAnswer(t.Context(), answer); !slices.Equal(hints, answer.LabelHints) {
		t.Errorf("without warnings the hints are %q; want both", hints)
	}
}

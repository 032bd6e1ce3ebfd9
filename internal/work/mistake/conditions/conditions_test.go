package conditions

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/work/mistake"
)

// fleet is an overlord with a new agent, two old ones, and a machine that has never connected.
type fleet struct {
	apipbconnect.FleetServiceClient
	isOld   bool
	refusal error
}

func (f fleet) Status(context.Context, *apipb.StatusRequest) (*apipb.StatusResponse, error) {
	status := &apipb.StatusResponse{Level: level}
	if f.isOld {
		status.Level--
	}
	return status, f.refusal
}

func (f fleet) Minions(context.Context, *apipb.MinionsRequest) (*apipb.MinionsResponse, error) {
	return &apipb.MinionsResponse{Minions: []*apipb.Minion{
		{Name: "new", Connected: true, HasStringFunctions: true},
		{Name: "offline", AgentVersion: "0.3.0"},
		{Name: "old", Connected: true},
		{Name: "unseen"},
	}}, f.refusal
}

func collectWarnings(t *testing.T, isForced bool) (context.Context, *strings.Builder) {
	warnings := new(strings.Builder)
	collector := &mistake.Collector{IsForced: isForced, Warn: func(text string) { warnings.WriteString(text) }}
	return mistake.WithCollector(t.Context(), collector), warnings
}

func TestOldAgentsCauseAWarningOrARefusal(t *testing.T) {
	const warning = "the agent of offline,old (2) is too old for trim, and will fail; upgrade it, or avoid trim"
	for name, tt := range map[string]struct {
		fleet             fleet
		refuses, isForced bool
		code              call.Code
		warning           string
	}{
		"usual":           {warning: warning},
		"refused":         {refuses: true, code: call.Invalid},
		"forced":          {refuses: true, isForced: true, warning: warning},
		"old overlord":    {fleet: fleet{isOld: true}, isForced: true, code: call.Unavailable},
		"no right to ask": {fleet: fleet{isOld: true, refusal: errors.New("denied")}, refuses: true},
	} {
		ctx, warnings := collectWarnings(t, tt.isForced)
		checker := Checker{Fleet: tt.fleet, RefusesOldAgents: tt.refuses}
		err := checker.CheckAgents(ctx, Machines{Target: "*"}, "trim", "will fail")
		if call.CodeOf(err) != tt.code || warnings.String() != tt.warning {
			t.Errorf("%s: got %v and %q; want %s and %q", name, err, warnings, tt.code, tt.warning)
		}
	}
}

func TestNoRequestIsMadeWithoutNeed(t *testing.T) {
	var checker Checker // Any request panics.
	ctx, _ := collectWarnings(t, false)
	checker.TryOn(ctx, Machines{}, "")
	checker.TryOn(t.Context(), Machines{}, "facts.cpus > 1")
	checker.CheckText(ctx, "facts.cpus > 1")
	if err := checker.CheckAgents(ctx, Machines{}, "", ""); err != nil {
		t.Error(err)
	}
}

func TestHintThatIsAMistakeIsShownOnce(t *testing.T) {
	answer := &apipb.ResolveResponse{WhereMistakes: []string{"typo"}, LabelHints: []string{"typo", "other"}}
	ctx, warnings := collectWarnings(t, false)
	if hints := ReportAnswer(ctx, answer); !slices.Equal(hints, []string{"other"}) || warnings.String() != "typo" {
		t.Errorf("got the hints %q and the warning %q", hints, warnings)
	}
	if hints := ReportAnswer(t.Context(), answer); !slices.Equal(hints, answer.LabelHints) {
		t.Errorf("without warnings the hints are %q; want both", hints)
	}
}

package roster_test

import (
	"strings"
	"testing"

	"dominion/internal/trust/roster"
)

func TestRespellChangesOnlyMethods(t *testing.T) {
	for _, draft := range []string{ // Only WORD must change.
		`policy: [{targets: "@read-only", methods: "WORD,a.b"}] # @read-only`,
		"policy:\n- {teams: ö, methods: 'WORD'}\n- methods:\n  - a.b\n  - 'WORD'\n  targets: '@read-only'\n",
		"policy: [{methods: 'WORD'}, {methods: 'WORD, WORD', targets: '@read-only'}]",
		"groups: {methods: '@read-only'}",
		"policy: [@read-only",
		"",
	} {
		text, want := strings.ReplaceAll(draft, "WORD", "@Read-Only"), strings.ReplaceAll(draft, "WORD", "@look")
		if got := string(roster.Respell([]byte(text))); got != want {
			t.Errorf("Respell(%q) = %q; want %q", text, got, want)
		}
	}
}

func FuzzRespell(f *testing.F) {
	f.Add(`policy: [{methods: "\x40read-only"}]`)
	f.Add("\ufeffpolicy:\r- methods: '@read-only'\r")
	f.Fuzz(func(t *testing.T, text string) {
		if got := roster.Respell([]byte(text)); len(got) > len(text) {
			t.Errorf("Respell(%q) = %q, which is longer", text, got)
		}
	})
}

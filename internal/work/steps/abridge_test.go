package steps_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"dominion/internal/sys/closedfile"
	"dominion/internal/work/steps"
)

func listWithOutput(text string) []byte {
	return []byte(`{"changed":true,"steps":[{"id":"a","status":"ok","result":{"changed":true,"exit":0,"stdout":"` +
		strings.Repeat(text, 2000) + `"}},{"status":"failed","reason":"exit 3","result":{"exit":3}}]}`)
}

func TestAbridgedListKeepsItsOutcomes(t *testing.T) {
	abridged := steps.Abridge(listWithOutput("x"))
	r := steps.ParseResult(abridged)
	if len(abridged) > 500 || !r.Changed || len(r.Steps) != 2 {
		t.Fatalf("Abridge = %s; want both outcomes", abridged)
	}
	first, second := r.Steps[0], r.Steps[1]
	if !first.Changed() || !slices.Equal(first.Cut, []string{"stdout"}) || string(second.Result) != `{"exit":3}` {
		t.Errorf("Abridge = %s; want all but stdout", abridged)
	}
	if bytes.Equal(abridged, steps.Abridge(listWithOutput("y"))) {
		t.Error("different outputs are equal when abridged")
	}
}

func FuzzAbridge(f *testing.F) {
	f.Add(listWithOutput("x"))
	f.Add([]byte(`{"size":7,"large":{` + string(closedfile.Shown) + `,"text":"` + strings.Repeat("x", 999) + `"}}`))
	f.Add([]byte(`[` + strings.Repeat("1,", 999) + `1]`))
	f.Fuzz(func(t *testing.T, output []byte) {
		abridged := steps.Abridge(output)
		if len(abridged) > len(output) {
			t.Fatalf("%d bytes have become %d", len(output), len(abridged))
		}
		if !json.Valid(output) {
			return
		}
		if !json.Valid(abridged) || closedfile.Shown.IsIn(output) && !closedfile.Shown.IsIn(abridged) {
			t.Fatalf("Abridge(%s) = %s; want JSON with the same marks", output, abridged)
		}
	})
}

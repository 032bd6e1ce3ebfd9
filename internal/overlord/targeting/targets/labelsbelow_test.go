package targets

import (
	"testing"

	"dominion/internal/wire/session"
	"dominion/target"
)

func FuzzLabelsFromParent(f *testing.F) {
	f.Add("rack", "a3", "web[01-20]")
	f.Add("", "", "web[1-")
	f.Fuzz(func(t *testing.T, key, value, folded string) {
		got, err := UnfoldLabels(session.Labels{key: {value: folded}})
		names, bad := target.Unfold(folded)
		if (err == nil) != (bad == nil) || len(got) != len(names) || len(names) > 0 && got[names[0]][key] != value {
			t.Errorf("%q gives %d machines, %v; want %d, %v", folded, len(got), err, len(names), bad)
		}
	})
}

package target_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"dominion/target"
)

func TestContains(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var all, some []string
		share := r.Float64()
		for i := range 110 {
			for _, name := range []string{fmt.Sprint("web", i), fmt.Sprintf("web%02d", i), fmt.Sprintf("web%03d", i), fmt.Sprintf("r%dn%02d.dc1", i%11, i/11), fmt.Sprint("10.0.0.", i)} {
				if all = append(all, name); r.Float64() < share {
					some = append(some, name)
				}
			}
		}
		folded := target.Fold(some)
		for _, name := range append(all, "web", "web1x", "eb1") {
			if got := target.Contains(folded, name); got != slices.Contains(some, name) {
				t.Fatalf("Contains(%s, %s) = %t", folded, name, got)
			}
		}
	}
}

func FuzzContains(f *testing.F) {
	f.Add("web[08-11],r[1-2]n[1,3]", "web9")
	f.Fuzz(func(t *testing.T, text, name string) {
		target.Contains(text, name) // any text is safe
		names, err := target.Expand(text)
		if err != nil || len(names) == 0 || len(names) > 1000 {
			return
		}
		for _, n := range append(names, name) {
			if got := target.Contains(target.Fold(names), n); got != slices.Contains(names, n) {
				t.Fatalf("Contains(%s, %s) = %t", target.Fold(names), n, got)
			}
		}
	})
}

package boot

import (
	"slices"
	"testing"
)

func FuzzDirectives(f *testing.F) {
	f.Add("search updates \\\n built-in\noverride a ( b\noverride a\n# x y\nexclude c")
	f.Fuzz(func(t *testing.T, text string) {
		order := newSearchOrder(parseDirectives("f", text), testVersion)
		if rank := order.rank("a", "kernel/a.ko"); rank < -1 || rank > len(order.dirs) || !slices.Contains(order.excluded, "build") {
			t.Fatalf("rank %d in %+v", rank, order)
		}
	})
}

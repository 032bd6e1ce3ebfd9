package boot_test

import (
	"strings"
	"testing"

	"dominion/internal/provision/boot"
)

func TestImportedPanicArgumentIsOnlyADefault(t *testing.T) {
	long := strings.Repeat("x", 1020)
	for _, c := range []struct{ common, capsule, want string }{
		{capsule: boot.PanicLine, want: "panic=30"},
		{common: "oops=panic", capsule: "quiet" + boot.PanicLine, want: "oops=panic quiet panic=30"},
		{common: "panic=0", capsule: boot.PanicLine, want: "panic=0"},
		{capsule: "panic=5" + boot.PanicLine, want: "panic=5"},
		{common: "panic=0", capsule: "panic=30" + boot.PanicLine, want: "panic=0 panic=30"},
		{common: "panic=0", capsule: "panic=30\n", want: "panic=0 panic=30"},
		{capsule: long + boot.PanicLine, want: long},
		{common: "quiet", capsule: "iommu=pt\n", want: "quiet iommu=pt"},
	} {
		if got := strings.Join(strings.Fields(boot.JoinArgs(c.common, c.capsule)), " "); got != c.want {
			t.Errorf("JoinArgs(%q, %q) = %q; want %q", c.common, c.capsule, got, c.want)
		}
	}
}

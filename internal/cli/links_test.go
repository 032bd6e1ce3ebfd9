package cli

import (
	"testing"
)

func TestLinkText(t *testing.T) {
	for _, tt := range []struct{ dir, program, want string }{
		{"/usr/local/bin", "/usr/local/bin/dominion", "dominion"},
		{"/usr/sbin", "/usr/local/bin/dominion", "../local/bin/dominion"},
		{"/usr/local/sbin", "/opt/dominion/dominion", "/opt/dominion/dominion"},
		{"/usr2/bin", "/usr/bin/dominion", "/usr/bin/dominion"},
	} {
		if got := linkText(tt.dir, tt.program); got != tt.want {
			t.Errorf("linkText(%q, %q) = %q; want %q", tt.dir, tt.program, got, tt.want)
		}
	}
}

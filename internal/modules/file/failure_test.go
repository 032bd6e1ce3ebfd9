package file

import (
	"strings"
	"testing"
)

// Not even root can make a name in /proc.
func TestFailureIsNoChange(t *testing.T) {
	dir := tree(t)
	for _, tt := range []struct{ method, args string }{
		{"write", `{"path":"/proc/dominion","content":"x"}`},
		{"append", `{"path":"/proc/dominion","content":"x"}`},
		{"block", `{"path":"/proc/dominion","content":"x"}`},
		{"link", `{"path":"/proc/dominion","target":"x"}`},
		{"mkdir", `{"path":"/proc/dominion"}`},
		{"mkdir", `{"path":"/proc/dominion/a/b","parents":true}`},
	} {
		if out, err := run(t, dir, tt.method, tt.args); err == nil || strings.Contains(out, "true") {
			t.Errorf("%s %s = %s, %v; want an error and no change", tt.method, tt.args, out, err)
		}
	}
}

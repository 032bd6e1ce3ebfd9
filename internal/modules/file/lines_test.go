package file

import (
	"fmt"
	"strings"
	"testing"
)

func TestLineEnds(t *testing.T) {
	const crlfBlock = "# BEGIN dominion\r\na\r\nb\r\n# END dominion\r\n"
	dir := tree(t)
	for _, tt := range []struct{ method, old, content, want string }{
		{"append", "one\r\ntwo\r\n", "two", "one\r\ntwo\r\n"},
		{"append", "one\r\ntwo", "one\ntwo\n", "one\r\ntwo"},
		{"append", "one\ntwo\n", "two\r\n", "one\ntwo\n"},
		{"append", "\ufeffone\r\n", "one", "\ufeffone\r\n"},
		{"append", "one\r\ntwo", "a\nb", "one\r\ntwo\r\na\r\nb\r\n"},
		{"append", "one\r\ntwo\r", "a", "one\r\ntwo\r\na\r\n"},
		{"append", "one\ntwo\r\n", "a\r\n", "one\ntwo\r\na\n"},
		{"append", "", "a\r\nb", "a\r\nb\r\n"},
		{"block", "one\r\ntwo", "a\nb", "one\r\ntwo\r\n" + crlfBlock},
		{"block", "\ufeff" + crlfBlock, "a\nb\n", "\ufeff" + crlfBlock},
		{"block", "", "a\r\nb", crlfBlock},
		{"block", "one\n", "a\r\n", "one\n# BEGIN dominion\na\n# END dominion\n"},
	} {
		put(t, dir+"/f", tt.old)
		args := fmt.Sprintf(`"path":"$D/f","content":%q`, tt.content)
		if tt.method == "append" {
			args += `,"once":true`
		}
		for _, changed := range []bool{tt.old != tt.want, false} {
			out, err := run(t, dir, tt.method, "{"+args+"}")
			if got := get(t, dir+"/f"); err != nil || got != tt.want || strings.Contains(out, `"changed":true`) != changed {
				t.Errorf("%s(%q, %q) = %q, %s, %v; want %q, changed %t", tt.method, tt.old, tt.content, got, out, err, tt.want, changed)
			}
		}
	}
}

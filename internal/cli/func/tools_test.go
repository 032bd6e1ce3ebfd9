package funccmd

import (
	"os/exec"
	"strings"
	"testing"
)

// A shell gives back each word as it was, and expands paths.
func TestQuoted(t *testing.T) {
	for _, word := range []string{"", "plain", "it's", "'", "''a", "$HOME `id` $(id)", "a\nb\\", "*.conf", "ä ;&|<>!", "~root", "-n", "#x", "a=b", "{a,b}"} {
		out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", "printf '%s|' "+quoted(word, "")).Output()
		if got := string(out); err != nil || got != word+"|" {
			t.Errorf("quoted(%q) = %s; a shell makes %q of it (%v)", word, quoted(word, ""), got, err)
		}
	}
	for _, c := range []struct {
		options, pattern string
		paths            []string
		want             string
	}{
		{"-n", "root", []string{"/etc/passwd"}, "/bin/grep -n root /etc/passwd"},
		{"-i  -l", "a b", []string{"/etc/*.conf", "/x y/[a-c]?", "-r"}, "/bin/grep -i -l 'a b' /etc/*.conf '/x y/'[a-c]? ./-r"},
		{"-n;id", "-v", []string{"/a;id", "$(id)*"}, "/bin/grep '-n;id' -e -v '/a;id' '$(id)'*"},
	} {
		if got := grepCommand(c.options, c.pattern, c.paths); got != c.want {
			t.Errorf("grepCommand(%s, %s, %s) = %s; want %s", c.options, c.pattern, strings.Join(c.paths, " "), got, c.want)
		}
	}
}

package file

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestReplaceChangesMatchingLinesOnce(t *testing.T) {
	for _, c := range []struct {
		name, old, pattern, content string
		add                         bool
		want, err                   string
	}{
		{name: "whole line", old: "a\n#Port 22\nb\n", pattern: `^#?Port `, content: "Port 2", want: "a\nPort 2\nb\n"},
		{name: "every match", old: "x=1\ny\nx=2", pattern: `^x=`, content: "x=3\n", want: "x=3\ny\nx=3"},
		{name: "result does not match", old: "old\n", pattern: `old`, content: "new", want: "new\n"},
		{name: "result is there", old: "new\n", pattern: `old`, content: "new", want: "new\n"},
		{name: "windows", old: "\ufeffa\r\nb\r\n", pattern: `^a$`, content: "c", want: "\ufeffc\r\nb\r\n"},
		{name: "added", old: "a\r\nb", pattern: `^x`, content: "y", add: true, want: "a\r\nb\r\ny\r\n"},
		{name: "not added after a match", old: "x\nb\n", pattern: `^x`, content: "y", add: true, want: "y\nb\n"},
		{name: "literal", old: "x\n", pattern: `(?:x)`, content: `$1 \1 &`, want: "$1 \\1 &\n"},
		{name: "group", old: "x\n", pattern: `(x|y)`, content: `$2`, want: "$2\n"},
		{name: "empty lines", old: "a\n\n", pattern: `^\s*$`, content: "#", want: "a\n#\n"},
		{name: "no match", old: "a new\n", pattern: `old`, content: "new", err: "no line of"},
		{name: "reference", old: "x\n", pattern: `(x)`, content: `\1y`, err: "literal text"},
		{name: "Python's reference", old: "x\n", pattern: `(x)`, content: `\g<1>0`, err: "literal text"},
		{name: "named reference", old: "x\n", pattern: `(?P<key>x)`, content: `${key}0`, err: "literal text"},
		{name: "sed's whole match", old: "x\n", pattern: `x`, content: `#&`, err: "literal text"},
		{name: "ampersands", old: "x\n", pattern: `x`, content: `a && $0 &`, want: "a && $0 &\n"},
		{name: "rsyslog", old: "x\n", pattern: `x`, content: `& stop`, want: "& stop\n"},
		{name: "every line", old: "x\n", pattern: `^#?`, content: "y", err: "matches every line"},
		{name: "two lines", old: "x\n", pattern: `x`, content: "y\nz", err: "one line"},
		{name: "bad pattern", old: "x\n", pattern: `(`, content: "y", err: "missing closing"},
		{name: "growth", old: strings.Repeat("x\n", 99), pattern: `x`, content: strings.Repeat("y", 65000), err: "too large"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := tree(t)
			put(t, dir+"/f", c.old)
			check := func(isDry, changes bool, want string) {
				t.Helper()
				args, err := json.Marshal(map[string]any{
					"path": "$D/f", "pattern": c.pattern, "content": c.content, "add": c.add, "dry_run": isDry,
				})
				must(t, err)
				answer := map[bool]string{true: `"changed":true`, false: `"changed":false`}[changes]
				step{method: "replace", args: string(args), want: answer, err: c.err}.check(t, dir)
				if got := get(t, dir+"/f"); got != want {
					t.Errorf("file = %q; want %q", got, want)
				}
			}
			if c.err != "" {
				check(false, false, c.old)
				return
			}
			check(true, c.want != c.old, c.old)
			check(false, c.want != c.old, c.want)
			check(false, false, c.want)
		})
	}
}

func TestReplaceCreatesAFileOnlyWithAdd(t *testing.T) {
	steps(t, tree(t),
		step{method: "replace", args: `{"path":"$D/f","pattern":"x","content":"y"}`, err: "does not exist"},
		step{method: "replace", args: `{"path":"$D/f","pattern":"x","content":"y","add":true}`, want: `"created":true`})
}

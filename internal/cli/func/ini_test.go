package funccmd

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestReadINI(t *testing.T) {
	options, problems := readINI([]byte(`lost = 1
# comment
; comment
[main]
Plain = a = b
colon: c ; comment
list = a;b
  , c

	d
empty =
=nothing
word
[open
lost = 2
[]
[other] rest
x=1`))
	want := []iniOption{
		{"main", "plain", "a = b", 5}, {"main", "colon", "c", 6}, {"main", "list", "a;b\n, c\nd", 7}, {"main", "empty", "", 11}, {"other", "x", "1", 18},
	}
	if d := cmp.Diff(want, options); d != "" {
		t.Errorf("options (-want +got):\n%s", d)
	}
	var lines []int
	for _, p := range problems {
		lines = append(lines, p.Line)
	}
	if d := cmp.Diff([]int{1, 12, 13, 14, 15, 16}, lines); d != "" {
		t.Errorf("lines with problems (-want +got):\n%s", d)
	}
}

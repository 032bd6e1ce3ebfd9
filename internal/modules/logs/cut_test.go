package logs

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestTailWarnsOnlyIfItsTextIsCut(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	write(t, file, strings.Repeat(strings.Repeat("x", 99)+"\n", 10_000))
	for lines, isCut := range map[int]bool{100: false, 10_000: true} {
		got, err := tail(t.Context(), nil, TailIn{Path: file, Lines: lines})
		if err != nil || (got.Warning != "") != isCut {
			t.Errorf("tail of %d lines has the warning %q, %v; want one: %t", lines, got.Warning, err, isCut)
		}
	}
}

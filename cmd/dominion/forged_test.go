package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/forged"
)

// The tree of commands comes from the program's own man pages.
func TestEveryCommandIsRunAgainstForgedAnswers(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "dominion", "man", dir).CombinedOutput(); err != nil {
		t.Fatalf("dominion man: %v\n%s", err, out)
	}
	pages, err := os.ReadDir(dir)
	if err != nil || len(pages) < 100 {
		t.Fatalf("there are %d man pages (%v); want at least 100", len(pages), err)
	}

	lines, excused := forged.ReadCommands(t)
	for _, page := range pages {
		name := strings.TrimPrefix(strings.TrimSuffix(page.Name(), ".1"), "dominion-")
		isRun := slices.ContainsFunc(lines, func(line string) bool {
			line = strings.Replace(line, "func web1 ", "func ", 1)
			return strings.HasPrefix(strings.ReplaceAll(line, " ", "-")+"-", name+"-")
		})
		isExcused := slices.ContainsFunc(excused, func(pattern string) bool {
			matches, err := filepath.Match(pattern, name)
			return err == nil && matches
		})
		if !isRun && !isExcused {
			t.Errorf("testdata/forged-commands.txt of its package lacks the command %s", name)
		}
	}
}

// Package forged reads the command lines that a system test runs against an overlord that forges its answers.
package forged

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// ReadCommands returns the lines of all files forged-commands.txt, and the commands and RPCs that those files excuse.
func ReadCommands(t testing.TB) (lines, excused []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(program.Source(t), "internal/*/*/testdata/forged-commands.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("there is no forged-commands.txt (%v)", err)
	}

	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "!") {
				excused = append(excused, strings.Fields(line[1:])...)
			} else if line != "" && line[0] != '#' {
				lines = append(lines, line)
			}
		}
	}

	// The commands share one login, so their order must not depend on their packages.
	slices.SortStableFunc(lines, func(a, b string) int {
		return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0])
	})
	return lines, excused
}

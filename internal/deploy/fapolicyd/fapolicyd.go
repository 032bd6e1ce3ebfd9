// Package fapolicyd helps on machines where fapolicyd lets only trusted programs run.
//
// It never adds a program to the trusted ones. With the usual rules, a trusted program of root may run any other, so
// that decision is the administrator's.
package fapolicyd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"dominion/internal/text/shellword"
)

const (
	tool     = "/usr/sbin/fapolicyd-cli"
	toolTime = time.Minute
)

// IsRunning reports whether the daemon runs.
func IsRunning() bool {
	_, beforeVersion2 := os.Stat("/run/fapolicyd.pid")
	_, sinceVersion2 := os.Stat("/run/fapolicyd/fapolicyd.pid")
	return beforeVersion2 == nil || sinceVersion2 == nil
}

// IsListed reports whether an administrator has put a program into one of the files of fapolicyd.trust(5).
func IsListed(program string) bool { return isListedBelow("/etc/fapolicyd", program) }

func isListedBelow(dir, program string) bool {
	files, _ := filepath.Glob(dir + "/trust.d/*") // The pattern is valid.
	for _, file := range append(files, dir+"/fapolicyd.trust") {
		text, _ := os.ReadFile(file) // A file that is missing lists nothing.
		if strings.Contains("\n"+string(text), "\n"+program+" ") {
			return true
		}
	}
	return false
}

// DescribeStep returns the commands that make the daemon trust the agent's program.
func DescribeStep(program string) string {
	return "sudo fapolicyd-cli --file add " + shellword.Quote(program) +
		" && sudo fapolicyd-cli --update && sudo systemctl restart dominion-minion"
}

// RefreshTrust records the size and digest of a listed program that has been replaced. With an integrity check, the
// daemon would otherwise refuse it to all users but root.
func RefreshTrust(ctx context.Context, program string) error {
	if !IsListed(program) {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, toolTime)
	defer stop()

	steps := [][]string{{"--file", "update", program}}
	if IsRunning() {
		steps = append(steps, []string{"--update"})
	}
	for _, args := range steps {
		out, err := exec.CommandContext(ctx, tool, args...).CombinedOutput() //nolint:gosec // It is the agent's path.
		if err != nil {
			return fmt.Errorf("%s %s: %w: %.500s", tool, strings.Join(args, " "), err, out)
		}
	}
	return nil
}

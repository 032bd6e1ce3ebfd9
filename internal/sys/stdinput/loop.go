package stdinput

import (
	"bytes"
	"fmt"
	"os"

	"dominion/internal/text/lazyregexp"
)

const (
	// forkedWithoutExec is PF_FORKNOEXEC among the flags of a process (proc_pid_stat(5)).
	forkedWithoutExec = 0x40
	maxScript         = 1 << 20 // bytes
)

// mayRead matches the builtins that read standard input, or load code that may.
var mayRead = lazyregexp.New(`\b(?:read|readarray|mapfile|source)\b|(?m:^|[;&|{])\s*\.\s`)

// leavesInput reports whether a shell is evidently no loop over its input.
func leavesInput(pid, flags int) bool {
	dir := fmt.Sprint("/proc/", pid)
	if flags&forkedWithoutExec != 0 { // A subshell counts its reads from the fork on, and a loop has read a line.
		counts, _ := os.ReadFile(fmt.Sprint(dir, "/task/", pid, "/io")) // Not every kernel has them.
		return bytes.Contains(counts, []byte("\nsyscr: 0\n"))
	}
	script := readScript(dir)
	return script != nil && !mayRead().Match(script)
}

// readScript returns nil if a shell's code cannot be seen, as when that comes from its input.
func readScript(dir string) []byte {
	line, _ := os.ReadFile(dir + "/cmdline") // The process may be gone.
	if commandOption().Match(line) {
		return line
	}
	for _, fd := range []string{"255", "10", "11"} { // Here bash, dash and zsh keep their script.
		if info, err := os.Stat(dir + "/fd/" + fd); err == nil && info.Mode().IsRegular() && info.Size() < maxScript {
			script, _ := os.ReadFile(dir + "/fd/" + fd)
			return script
		}
	}
	return nil
}

// commandOption matches a shell's command line that has its code.
var commandOption = lazyregexp.New(`^[^\x00]*(?:\x00-[a-z-]+)*\x00-[a-z]*c\x00`)

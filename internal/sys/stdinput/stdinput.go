// Package stdinput tells whether the standard input of this process was meant for it. It reads none, and never waits.
package stdinput

import (
	"fmt"
	"io"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Source says whose input it is.
type Source int

// The sources.
const (
	None   Source = iota // No data can come, as from /dev/null, or it is a terminal.
	Idle                 // It is an empty pipe that a program has left open for its children.
	Shared               // It may belong to a loop around this process.
	Passed               // It was piped into a function or a script that does not read it, for one of its commands.
	Given                // Somebody has redirected it to this process.
)

// Programs, by their names in /proc.
const (
	shells = "ash bash busybox csh dash fish ksh ksh93 mksh sh tcsh zsh"
	// A wrapper starts one command, and leaves its input to it.
	wrappers = "chronic doas env flock ionice nice nohup runuser setpriv setsid stdbuf su sudo sudo-rs time timeout"
)

// maxAncestors bounds the search for the process that made a pipe.
const maxAncestors = 8

// ancestor is a process above this one.
type ancestor struct {
	name string
	// input is a pipe's name. It is empty if this user may not see it.
	input string
	// leavesInput reports whether it is a shell that evidently does not read its input itself.
	leavesInput bool
}

// Find returns the source of f, which is standard input.
func Find(f *os.File) Source {
	info, err := f.Stat()
	switch {
	case err != nil:
		return None
	case info.Mode().IsRegular():
		return judgeFile(f, info.Size())
	case info.Mode()&os.ModeNamedPipe == 0:
		return None
	}

	hasData := info.Size() > 0 // On macOS, poll takes an empty, closed pipe for readable.
	if runtime.GOOS != "darwin" {
		waiting := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
		_, err = unix.Poll(waiting, 0)
		hasData = err == nil && waiting[0].Revents&unix.POLLIN != 0
	}
	pipe, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", f.Fd())) // Without /proc there are no ancestors either.
	return judgePipe(pipe, listAncestors(pipe), hasData)
}

// judgeFile leaves a file to whoever has begun to read it.
func judgeFile(f *os.File, size int64) Source {
	at, err := f.Seek(0, io.SeekCurrent)
	switch {
	case err != nil, at >= size:
		return None
	case at > 0:
		return Shared
	}
	return Given
}

// judgePipe asks who made a pipe. A shell that reads another one has made it for this command, so its producer counts
// before it has written. Programs also leave pipes idle for their children, so theirs count only with data.
func judgePipe(pipe string, ancestors []ancestor, hasData bool) Source {
	source := Given
	expectsData := hasData
	for _, a := range ancestors {
		if isAmong(wrappers, a.name) {
			continue
		}
		if !isAmong(shells, a.name) || a.input == "" {
			break
		}
		if a.input != pipe {
			expectsData = true
			break
		}
		if source != Shared && a.leavesInput {
			source = Passed
		} else {
			source = Shared
		}
	}

	if !expectsData {
		return Idle
	}
	return source
}

func isAmong(names, program string) bool {
	return slices.Contains(strings.Fields(names), path.Base(strings.TrimSuffix(program, " (deleted)")))
}

func listAncestors(pipe string) (ancestors []ancestor) {
	for pid := os.Getppid(); pid > 0 && len(ancestors) < maxAncestors; {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			break
		}
		input, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", pid)) // Another user's process does not tell.

		// proc_pid_stat(5): the name is in parentheses, and the state and the parent follow.
		_, rest, _ := strings.Cut(string(stat), "(")
		end := max(strings.LastIndexByte(rest, ')'), 0)
		name := rest[:end]
		if program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil && isAmong(shells, program) {
			name = program // The shell of a script has the script's name.
		}
		var state string
		var parent, unused, flags int
		_, err = fmt.Sscanf(rest[end:], ") %s %d %d %d %d %d %d", &state, &parent, &unused, &unused, &unused, &unused,
			&flags)
		if err != nil {
			break
		}

		a := ancestor{name: name, input: input}
		if isAmong(shells, name) && input == pipe {
			a.leavesInput = leavesInput(pid, flags)
		}
		ancestors = append(ancestors, a)
		pid = parent
	}
	return ancestors
}

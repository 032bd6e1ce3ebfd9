package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"dominion/call"
	"dominion/module"
)

// Limits of the output that Tool keeps.
const (
	KeepOutput = 4 << 20 // bytes of standard output
	keepWords  = 3 << 10 // bytes of standard error, for the text of an error
)

// Path is the PATH of the programs that methods run.
const Path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// toolDirs are the directories that Find searches. They exclude /usr/local, where an administrator's
// program may not behave as a method expects.
var toolDirs = [...]string{"/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// Find returns the path of the first of these programs that is installed. The error is a *call.Error with
// code Failed, because Unavailable would make a waiting order retry the machine again and again.
func Find(names ...string) (string, error) {
	for _, name := range names {
		for _, dir := range toolDirs {
			file := filepath.Join(dir, name)
			if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
				return file, nil
			}
		}
	}
	return "", call.Errorf(call.Failed, "program %s not found on this machine (looked in %s)",
		strings.Join(names, " or "), strings.Join(toolDirs[:], ", "))
}

// Environment returns the minimal environment for a method's programs: the C locale, a PATH, and the
// KEY=VALUE pairs in more.
func Environment(more ...string) []string {
	return append([]string{"LC_ALL=C", "PATH=" + Path}, more...)
}

// Tool returns the Command for a program whose output a method parses. It has no live output and keeps
// KeepOutput bytes of standard output. file must be absolute.
func Tool(env *module.Env, file string, args ...string) Command {
	c := Command{
		Path: file, Args: append([]string{file}, args...), Env: Environment(), Dir: "/",
		KeepStdout: KeepOutput, KeepStderr: keepWords,
	}
	if env != nil {
		c.Job = env.Job
	}
	return c
}

// Output runs a program with the settings of Tool. It returns the standard output that was written,
// even after an error. The error names the program and includes its standard error. If it wraps an
// *ExitError, Status returns the exit status.
func Output(ctx context.Context, env *module.Env, file string, args ...string) ([]byte, error) {
	return System.Output(ctx, Tool(env, file, args...))
}

// Output is like the function Output, for any command. Truncated output is an error.
func (t Runner) Output(ctx context.Context, c Command) ([]byte, error) {
	r, err := t.Run(ctx, c)
	name := filepath.Base(c.Path)
	switch {
	case r == nil:
		return nil, err
	case err != nil:
		return r.Stdout.Bytes(), fmt.Errorf("%s: %w%s", name, err, r.Words())
	case r.Stdout.Cut() > 0:
		return r.Stdout.Bytes(), fmt.Errorf("%s wrote more than %d bytes", name, c.KeepStdout)
	}
	return r.Stdout.Bytes(), nil
}

// Words returns the program's standard error as a suffix for an error message, or "" if it is empty.
func (r *Result) Words() string {
	s := strings.TrimSpace(string(r.Stderr.Bytes()))
	if s == "" {
		return ""
	}
	if r.Stderr.Cut() > 0 {
		s += "…"
	}
	if !utf8.ValidString(s) {
		s = strings.ToValidUTF8(s, "\ufffd")
	}
	return ": " + s
}

// Status returns the exit status if err means that a program exited with one other than 0. For any other
// error, including death by a signal, it returns false.
func Status(err error) (int, bool) {
	if e, ok := errors.AsType[*ExitError](err); ok && e.Result.Signal == "" {
		return e.Result.Exit, true
	}
	return 0, false
}

// Package command runs programs on a machine: run starts one without a shell, and shell passes a script to
// a shell.
//
// A program gets a clean environment and inherits nothing from the agent's. If the call ends early, the
// program gets SIGTERM and then SIGKILL: 5 s later after a timeout, 1.5 s later after a cancellation.
// Package process has the details.
//
// An exit status other than zero is a failure. The call then returns both the result and an error such as
// "exit 3".
package command

import (
	"context"
	"encoding/base64"
	"unicode/utf8"

	"dominion/internal/modules/nextstart"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Limits of the output that is kept, in bytes of JSON.
const (
	keepStdout = 384 << 10
	keepStderr = 128 << 10
)

// Module is the module's method table.
var Module = module.Module{
	Name: "command",
	Doc: "Runs programs. When a call times out or is cancelled, the program and its children get SIGTERM. SIGKILL " +
		"follows 5 s after a timeout, or 1.5 s after a cancellation. The agent gives each call its own cgroup if " +
		"it can (this needs Linux 5.7 and cgroup v2), and the signals then also reach processes that have left " +
		"the process group. If a program exits by itself, its background processes keep running, and their later " +
		"output is discarded. Under systemd they also survive a restart or upgrade of the agent.",
	Methods: []module.Method{
		module.Func("run", "Runs a program with arguments, without a shell.", module.Change,
			nextstart.Guard(runProgram), module.MethodOptions{}),
		module.Func("shell", "Runs a script with a shell.", module.Change,
			nextstart.Guard(runScript), module.MethodOptions{}),
		module.Func("script", "Runs a script file with its interpreter. dominion script fills in the arguments.",
			module.Change,
			nextstart.Guard(runFile), module.MethodOptions{}),
	},
}

// RunIn is the input of run.
type RunIn struct {
	Argv []string `json:"argv" doc:"the program, looked up in PATH, and its arguments" required:"true" min:"1" max:"8192"`
	callargs.Options
}

// ShellIn is the input of shell.
type ShellIn struct {
	Script string `json:"script" doc:"the script, given to the shell as the argument of -c" required:"true" max:"131071"`
	Shell  string `json:"shell" doc:"the shell, looked up in PATH" default:"/bin/sh" min:"1" max:"4095"`
	callargs.Options
}

// Result is the outcome of a program. It has either stdout or stdout_base64, and likewise for stderr. At
// most 384 KiB of stdout and 128 KiB of stderr are kept, measured as JSON. Of the bytes that follow, the tail
// has the last 32 KiB of stdout and 16 KiB of stderr.
type Result struct {
	Exit         int     `json:"exit" doc:"the exit status; 128 plus the signal's number if the program was killed"`
	Signal       string  `json:"signal,omitempty" doc:"the signal that killed it, such as SIGKILL"`
	Stdout       *string `json:"stdout,omitempty" doc:"its standard output"`
	StdoutBase64 *string `json:"stdout_base64,omitempty" doc:"its standard output in base64, if the output is not valid UTF-8"`
	StdoutCut    uint64  `json:"stdout_cut,omitempty" doc:"if stdout was truncated: the number of bytes omitted from it"`
	Stderr       *string `json:"stderr,omitempty" doc:"its standard error"`
	StderrBase64 *string `json:"stderr_base64,omitempty" doc:"its standard error in base64, if the output is not valid UTF-8"`
	StderrCut    uint64  `json:"stderr_cut,omitempty" doc:"if stderr was truncated: the number of bytes omitted from it"`

	StdoutTail       string `json:"stdout_tail,omitempty" doc:"if stdout was truncated: the last 32 KiB of the omitted part"`
	StdoutTailBase64 string `json:"stdout_tail_base64,omitempty" doc:"stdout_tail in base64, if it is not valid UTF-8"`
	StderrTail       string `json:"stderr_tail,omitempty" doc:"if stderr was truncated: the last 16 KiB of the omitted part"`
	StderrTailBase64 string `json:"stderr_tail_base64,omitempty" doc:"stderr_tail in base64, if it is not valid UTF-8"`

	StdoutSum string `json:"stdout_whole_sha256,omitempty" doc:"if stdout was truncated: the SHA-256 of all of it"`
	StderrSum string `json:"stderr_whole_sha256,omitempty" doc:"if stderr was truncated: the SHA-256 of all of it"`
}

func runProgram(ctx context.Context, env *module.Env, in RunIn) (Result, error) {
	return system.run(ctx, env, in.Argv, in.Options)
}

func runScript(ctx context.Context, env *module.Env, in ShellIn) (Result, error) {
	return system.run(ctx, env, []string{in.Shell, "-c", in.Script}, in.Options)
}

// text returns output as plain text if it is valid UTF-8, and otherwise as base64.
func text(l *module.Limit) (plain, coded *string, cut uint64) {
	b := l.Bytes()
	if utf8.Valid(b) {
		return new(string(b)), nil, l.Cut()
	}
	return nil, new(base64.StdEncoding.EncodeToString(b)), l.Cut()
}

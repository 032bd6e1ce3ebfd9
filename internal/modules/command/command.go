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
	"dominion/internal/work/printed"
	"dominion/module"
)

// Limits of the output that is kept, in bytes of JSON.
const (
	keepStdout = 384 << 10
	keepStderr = 128 << 10
)

var options = module.MethodOptions{Timeout: callargs.LongTimeout}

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
			nextstart.Guard(runProgram), options),
		module.Func("shell", "Runs a script with a shell.", module.Change,
			nextstart.Guard(runScript), options),
		module.Func("script", "Runs a script file with its interpreter. dominion script fills in the arguments.",
			module.Change,
			nextstart.Guard(runFile), options),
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

func runProgram(ctx context.Context, env *module.Env, in RunIn) (printed.Result, error) {
	return system.run(ctx, env, in.Argv, in.Options)
}

func runScript(ctx context.Context, env *module.Env, in ShellIn) (printed.Result, error) {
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

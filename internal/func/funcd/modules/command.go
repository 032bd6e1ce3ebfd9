package modules

import (
	"context"
	"encoding/base64"
	"os/exec"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func command() funcd.Module {
	return funcd.Module{
		Name: "command", Version: "0.0.1", APIVersion: "0.0.2", Doc: "Works with shell commands.",
		Methods: []funcd.Method{
			{
				Name: "run", Doc: "Runs a command with a shell, and returns [exit status, stdout, stderr].", Effect: module.Change, Timeout: -1,
				Args: []funcd.Arg{
					{Name: "command", Type: "string", Doc: "command line to run in the shell"},
					{Name: "env", Type: "hash", Optional: true, Doc: "environment variables"},
				},
				Run: runCommand,
			},
			{
				Name: "exists", Doc: "Checks whether a path is a program.", Effect: module.Read, Args: []funcd.Arg{{Name: "command", Type: "string", Doc: "its path"}},
				Run: func(_ context.Context, _ *funcd.Env, args []any) (any, error) {
					path := funcd.Args(args).Text(0, "")
					_, err := exec.LookPath(path)
					return err == nil && strings.Contains(path, "/"), nil
				},
			},
		},
	}
}

func runCommand(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	out := ended{Exit: -1}
	err := env.Call(ctx, "command.shell", map[string]any{"script": a.Text(0, ""), "env": a.Map(1), "dir": "/"}, &out)
	if out.Exit < 0 || err != nil && ctx.Err() != nil { // it did not exit by itself
		return nil, err
	}
	if out.StdoutCut+out.StderrCut > 0 { // Func's form has no place to say that.
		return nil, funcd.Raise("the command has run and exited with %d, but its output is too long to return; "+
			"redirect it to a file", out.Exit)
	}
	return out.triple(), nil
}

// ended is the answer of command.shell and command.run.
type ended struct {
	Exit         int    `json:"exit"`
	Stdout       string `json:"stdout"`
	StdoutBase64 string `json:"stdout_base64"`
	Stderr       string `json:"stderr"`
	StderrBase64 string `json:"stderr_base64"`
	StdoutCut    uint64 `json:"stdout_cut"`
	StderrCut    uint64 `json:"stderr_cut"`
}

// triple returns Func's form: [exit status, stdout, stderr].
func (e ended) triple() []any {
	return []any{e.Exit, output(e.Stdout, e.StdoutBase64), output(e.Stderr, e.StderrBase64)}
}

func output(plain, coded string) any {
	if b, err := base64.StdEncoding.DecodeString(coded); err == nil && len(b) > 0 {
		return xmlrpc.Text(string(b))
	}
	return xmlrpc.Text(plain)
}

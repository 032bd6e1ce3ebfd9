package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// tour runs a few commands and shows their output.
func (d *demo) tour(ctx context.Context) error {
	for _, s := range []struct {
		why  string
		args []string
	}{
		{"Check which machines answer. This needs no order and no job.", []string{"ping", "*"}},
		{"A method: the order is signed for exactly these machines. Equal answers are shown once.", []string{"call", "*", "test.ping"}},
		{"Typed arguments, checked before anything is sent.", []string{"call", "web*", "test.add", "a=1", "b=2"}},
		{"A command on every machine, without a shell.", []string{"run", "*", "--fold", "--", "uname", "-r"}},
		{"Failures are listed with their reasons, and set the exit status.", []string{"call", "web01,nosuch", "test.fail", "disk is full"}},
		{"Verify every record and checkpoint of the audit log.", []string{"audit", "verify"}},
	} {
		if err := d.show(ctx, s.why, s.args); err != nil {
			return err
		}
	}
	return nil
}

// command prepares a command for the demo's overlord.
func (d *demo) command(ctx context.Context, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, d.exe, args...) //nolint:gosec // this very program
	cmd.Env = append(slices.Clone(d.env), "DOMINION_STATE="+d.state(), "XDG_CONFIG_HOME="+filepath.Join(d.dir, "config"))
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = demoGrace
	return cmd
}

// show runs one command as the user would.
func (d *demo) show(ctx context.Context, why string, args []string) error {
	if err := d.say("\n# %s\n$ dominion %s\n", why, shellLine(args)); err != nil {
		return err
	}
	cmd := d.command(ctx, args)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	err := cmd.Run()
	if ctx.Err() != nil {
		return errInterrupted
	}
	if ee, ok := errors.AsType[*exec.ExitError](err); ok && ee.ExitCode() == ExitIncomplete {
		return d.say("(exit status %d: incomplete)\n", ExitIncomplete)
	}
	if err != nil {
		return fmt.Errorf("dominion %s: %w", shellLine(args), err)
	}
	return nil
}

// shellLine joins args, quoted for a shell.
func shellLine(args []string) string {
	out := make([]string, len(args))
	for i, a := range args {
		out[i] = a
		if strings.ContainsAny(a, "*?[]@! '\"$&;|<>(){}\\") || a == "" {
			out[i] = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}

package command

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/modules/run"
	"dominion/module"
)

// ForTerminal prepares a program as run does. Without argv, the program is the user's login shell, and the
// default directory is the user's home.
func ForTerminal(ctx context.Context, env *module.Env, argv []string, opt Options) (run.Command, error) {
	who, err := findAccount(ctx, opt.User)
	if err != nil {
		return run.Command{}, err
	}
	shell := loginShell(ctx, who.name)
	vars := map[string]string{"SHELL": shell}
	maps.Copy(vars, opt.Env)
	opt.Env = vars
	if len(argv) > 0 {
		opt.Dir = cmp.Or(opt.Dir, "/")
		return prepare(ctx, env, argv, opt)
	}
	if directory(who.home) != nil {
		who.home = "/"
	}
	opt.Dir = cmp.Or(opt.Dir, who.home)
	c, err := prepare(ctx, env, []string{shell}, opt)
	c.Args = []string{"-" + filepath.Base(shell)} // the dash makes it a login shell
	return c, err
}

// loginShell returns the last field of a user's line in passwd(5).
func loginShell(ctx context.Context, user string) string {
	local, _ := os.ReadFile("/etc/passwd") // without it, getent may still know the user
	shell, found := shellIn(string(local), user)
	if !found {
		entry, _ := ask(ctx, getent, "passwd", "--", user) // the agent's own user may have no entry
		shell, _ = shellIn(entry, user)
	}
	return cmp.Or(shell, "/bin/sh")
}

func shellIn(passwd, user string) (shell string, found bool) {
	for line := range strings.SplitSeq(passwd, "\n") {
		if f := strings.Split(line, ":"); len(f) == 7 && f[0] == user {
			return f[6], true
		}
	}
	return "", false
}

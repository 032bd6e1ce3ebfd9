package command

import (
	"cmp"
	"context"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/sys/login"
	"dominion/internal/sys/process"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// ForTerminal prepares a program as run does with login. Without argv, the program is the user's login shell.
func ForTerminal(ctx context.Context, env *module.Env, argv []string, opt callargs.Options) (process.Command, error) {
	opt.Login = true
	if len(argv) > 0 {
		return prepare(ctx, env, argv, opt)
	}

	who, err := findAccount(ctx, opt.User)
	if err != nil {
		return process.Command{}, err
	}
	shell := loginShell(ctx, who.name)
	c, err := prepare(ctx, env, []string{shell}, opt)
	c.Args = []string{"-" + filepath.Base(shell)} // the dash makes it a login shell
	return c, err
}

// loginSettings returns what a login would give the user.
func (a account) loginSettings(ctx context.Context) (*login.Settings, error) {
	u := login.User{Name: a.name, GroupID: func(name string) (uint32, bool) { return groupID(ctx, name) }}
	if c := a.credential; c != nil {
		u.UID, u.GID, u.Groups = c.Uid, c.Gid, c.Groups
	} else {
		u.UID, u.GID = uint32(os.Getuid()), uint32(os.Getgid())
		own, _ := os.Getgroups() // Without them the primary group remains.
		for _, gid := range append(own, os.Getgid()) {
			u.Groups = append(u.Groups, uint32(gid))
		}
	}
	s, err := login.Read(os.DirFS("/"), u)
	if err != nil {
		return nil, call.Errorf(call.Failed, "%v", err)
	}
	s.Env["SHELL"] = loginShell(ctx, a.name)
	return s, nil
}

// groupID returns the number of a local group, or of one in a directory service.
func groupID(ctx context.Context, name string) (gid uint32, found bool) {
	var number string
	if g, err := user.LookupGroup(name); err == nil {
		number = g.Gid
	} else if entry, _ := ask(ctx, getent, "group", "--", name); strings.Count(entry, ":") >= 2 {
		number = strings.Split(entry, ":")[2]
	}
	n, err := strconv.ParseUint(number, 10, 32)
	return uint32(n), err == nil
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

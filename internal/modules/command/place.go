package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/process"
)

const defaultPath = process.Path

// account is the user that a program runs as.
type account struct {
	name, home string
	credential *syscall.Credential // nil: the agent's own
}

// findAccount looks a user up; an empty name is the agent's own user.
func findAccount(ctx context.Context, name string) (account, error) {
	own := os.Getuid()
	if name == "" {
		u, err := user.LookupId(strconv.Itoa(own))
		if err != nil {
			return account{name: strconv.Itoa(own), home: "/"}, nil // a user without an entry can still run programs
		}
		return account{name: u.Username, home: u.HomeDir}, nil
	}
	u, err := lookUser(ctx, name)
	if err != nil {
		return account{}, err
	}
	a := account{name: u.Username, home: u.HomeDir}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q has an invalid uid %q", name, u.Uid)
	}
	if int(uid) == own {
		return a, nil
	}
	if own != 0 {
		return account{}, call.Errorf(call.Failed, "the agent runs as uid %d and cannot switch to user %s",
			own, u.Username)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q has an invalid gid %q", name, u.Gid)
	}
	ids, err := groupsOf(ctx, u)
	if err != nil {
		return account{}, fmt.Errorf("look up groups of %s: %w", u.Username, err)
	}
	a.credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	for _, id := range ids {
		g, err := strconv.ParseUint(id, 10, 32)
		if err != nil {
			return account{}, fmt.Errorf("user %q is in a group with an invalid gid %q", name, id)
		}
		a.credential.Groups = append(a.credential.Groups, uint32(g))
	}
	return a, nil
}

// withRights runs check with the user's rights on files. Root's are no substitute: on NFS it may have fewer.
func (a account) withRights(check func() error) error {
	if a.credential == nil {
		return check()
	}
	own, err := os.Getgroups()
	if err != nil {
		return fmt.Errorf("read the agent's groups: %w", err)
	}
	var groups []int
	for _, gid := range a.credential.Groups {
		groups = append(groups, int(gid))
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		err := linux.SetFileUser(int(a.credential.Uid), int(a.credential.Gid), groups)
		if err == nil {
			err = check()
		} else {
			err = call.Errorf(call.Failed, "switch to user %s: %v", a.name, err)
		}
		if linux.SetFileUser(os.Geteuid(), os.Getegid(), own) == nil { // Otherwise the thread ends with the goroutine.
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// RunAs makes a program run as a user, with that user's groups and home.
func RunAs(ctx context.Context, c *process.Command, name string) error {
	who, err := findAccount(ctx, name)
	if err != nil {
		return err
	}
	c.Credential = who.credential
	c.Env = append(c.Env, "HOME="+who.home, "USER="+who.name, "LOGNAME="+who.name)
	return nil
}

// CheckUser returns an error if this machine does not know a user.
func CheckUser(ctx context.Context, name string) error {
	_, err := lookUser(ctx, name)
	return err
}

// environment returns a clean, sorted environment. The variables in more override the defaults.
func environment(a account, machine string, more map[string]string) (list []string, path string, err error) {
	vars := map[string]string{
		"PATH": defaultPath, "HOME": a.home, "USER": a.name, "LOGNAME": a.name, "LANG": "C.UTF-8", "DOMINION_MACHINE": machine,
	}
	for k, v := range more {
		if k == "" || strings.ContainsAny(k, "= \t\n\x00") || strings.ContainsRune(v, 0) {
			return nil, "", call.Errorf(call.Invalid, "environment variable %q: the name must not be empty or "+
				"contain = or whitespace, and neither the name nor the value may contain a NUL byte", k)
		}
		vars[k] = v
	}
	for _, k := range slices.Sorted(maps.Keys(vars)) {
		list = append(list, k+"="+vars[k])
	}
	return list, vars["PATH"], nil
}

// lookPath finds a program's file. A name with a slash is resolved against dir. Other names are searched
// for in the absolute directories of path.
func lookPath(name, dir, path string) (string, error) {
	hint := shellHint(name)
	if strings.Contains(name, "/") {
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		if err := executable(name); err != nil {
			if _, e := os.Lstat(name); e == nil {
				hint = ""
			}
			return "", call.Errorf(call.Failed, "%s: %v%s", name, err, hint)
		}
		return name, nil
	}
	found := fmt.Errorf("not found in %s", path)
	for _, d := range filepath.SplitList(path) {
		if !filepath.IsAbs(d) {
			continue // an empty or relative entry would depend on the working directory
		}
		file := filepath.Join(d, name)
		err := executable(file)
		if err == nil {
			return file, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			found = fmt.Errorf("%s: %w", file, err)
		}
	}
	return "", call.Errorf(call.Failed, "%q: %v%s", name, found, hint)
}

// shellHint returns advice for a program's name that looks like a command line, or "".
func shellHint(name string) string {
	first, _, _ := strings.Cut(name, " ")
	switch {
	case strings.ContainsAny(name, "|&;<>$*`\n") || strings.Contains(first, "=") || slices.Contains([]string{"cd", "export", "source", "ulimit", "umask"}, first):
		return "; this needs a shell: add --shell before --"
	case strings.ContainsAny(name, " \t"):
		return "; remove the quotes, or add --shell"
	}
	return ""
}

func executable(file string) error {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		if pe, ok := errors.AsType[*fs.PathError](err); ok {
			return pe.Err
		}
		return err
	case info.IsDir():
		return errors.New("is a directory")
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return errors.New("is not an executable file")
	}
	return permitted(file)
}

// permitted returns an error if the thread may not execute a file, or enter a directory.
func permitted(path string) error {
	if err := unix.Faccessat(unix.AT_FDCWD, path, unix.X_OK, unix.AT_EACCESS); errors.Is(err, unix.EACCES) {
		return err
	}
	return nil // The start reports any other error.
}

// directory checks the working directory. Otherwise the kernel would report a missing directory as a
// missing program.
func directory(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return call.Errorf(call.Failed, "working directory: %v", err)
	}
	if !info.IsDir() {
		return call.Errorf(call.Failed, "working directory: %s is not a directory", dir)
	}
	if err := permitted(dir); err != nil {
		return call.Errorf(call.Failed, "working directory: %s: %v", dir, err)
	}
	return nil
}

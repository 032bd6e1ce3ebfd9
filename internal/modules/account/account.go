// Package account reads a machine's local users and groups from passwd(5), shadow(5) and group(5). It
// changes them with the programs of the shadow suite, which lock these files. The files do not list the
// users and groups of a directory service; LookUpUser and LookUpGroup find those too.
package account

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/internal/sys/turn"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

// NamePattern matches the names that the shadow suite accepts for a new account. It includes the dots and
// capitals that directory services and other systems allow.
const NamePattern = `[A-Za-z_][A-Za-z0-9_.-]*[$]?`

var newName = lazyregexp.New(`^` + NamePattern + `$`)

// CheckNewName returns an Invalid error for a bad new user or group name. Existing names need not pass.
func CheckNewName(name string) error {
	if len(name) > 32 || !newName().MatchString(name) {
		return call.Errorf(call.Invalid, "%q is not a valid name for a new user or group: use at most 32 letters, "+
			"digits, dots, hyphens and underscores, and begin with a letter or an underscore", name)
	}
	return nil
}

// WithLock makes a method wait for other changes of accounts. Users and groups have one lock, since most programs of
// the shadow suite change both.
func WithLock[In, Out any](
	method func(context.Context, *module.Env, In) (Out, error),
) func(context.Context, *module.Env, In) (Out, error) {
	return func(ctx context.Context, env *module.Env, in In) (none Out, _ error) {
		unlock, err := turn.Lock(ctx, "accounts")
		if err != nil {
			return none, err
		}
		defer unlock()
		return method(ctx, env, in)
	}
}

const maxFile = 32 << 20 // bytes per file

// Machine is the local machine or, in tests, a directory that imitates one.
type Machine struct {
	Root string // empty: the real root directory
}

// User is a line of passwd(5).
type User struct {
	Name, Comment, Home, Shell string
	UID, GID                   uint32
}

// LocateHome returns the clean, absolute path of a user's home.
func (m Machine) LocateHome(u User) string { return filepath.Join("/", m.Root, u.Home) }

// Group is a line of group(5).
type Group struct {
	Name    string
	GID     uint32
	Members []string
}

// Secret holds the password state from a line of shadow(5).
type Secret struct {
	Password string    // "none": no password login; "empty": login without a password; "set"
	Locked   bool      // the password was locked
	Hash     string    // as in the file
	Expires  time.Time // account expiry; zero: never
	Inactive int       // days after the password's expiry until the account is locked; -1: never
	IsUnused bool      // IsUnused reports that passwd(5) has the hash, so that PAM ignores the line with its dates.
}

// read returns the content of a file below the root, or "" if the file does not exist.
func (m Machine) read(name string) (string, error) {
	f, err := os.Open(filepath.Join("/", m.Root, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(b) > maxFile {
		err = fmt.Errorf("%s is larger than %d bytes", name, maxFile)
	}
	return string(b), err
}

// Users returns the users in file order. It skips lines that do not describe a user.
func (m Machine) Users() ([]User, error) {
	text, err := m.read("etc/passwd")
	return parseUsers(text), err
}

func parseUsers(text string) []User {
	var users []User
	for f := range lines(text, 7) {
		uid, err1 := strconv.ParseUint(f[2], 10, 32)
		gid, err2 := strconv.ParseUint(f[3], 10, 32)
		if err1 == nil && err2 == nil {
			users = append(users, User{Name: f[0], UID: uint32(uid), GID: uint32(gid), Comment: f[4], Home: f[5], Shell: f[6]})
		}
	}
	return users
}

// Groups returns the groups, in the order of the file.
func (m Machine) Groups() ([]Group, error) {
	text, err := m.read("etc/group")
	return parseGroups(text), err
}

func parseGroups(text string) []Group {
	var groups []Group
	for f := range lines(text, 4) {
		if gid, err := strconv.ParseUint(f[2], 10, 32); err == nil {
			g := Group{Name: f[0], GID: uint32(gid)}
			for name := range strings.SplitSeq(f[3], ",") {
				if name = strings.TrimLeft(name, " \t"); name != "" { // as the C library reads it
					g.Members = append(g.Members, name)
				}
			}
			groups = append(groups, g)
		}
	}
	return groups
}

// ShadowMembers returns the members that gshadow(5) lists for a group. newgrp admits them, whatever group(5) says.
func (m Machine) ShadowMembers(group string) (members []string) {
	text, _ := m.read("etc/gshadow") // Whoever cannot read it cannot change a group either.
	for f := range lines(text, 4) {
		if f[0] == group {
			members = append(members, strings.Split(f[3], ",")...)
		}
	}
	return members
}

var userGroups = lazyregexp.New(`(?mi)^\s*USERGROUPS_ENAB\s+"?yes`)

// HasUserGroups reports whether useradd gives each account a group of the same name (login.defs(5)).
func (m Machine) HasUserGroups() bool {
	text, _ := m.read("etc/login.defs")
	return userGroups().MatchString(text)
}

// Secrets returns the entries of the shadow file by user name. A hash in passwd(5) takes precedence, as in a login.
func (m Machine) Secrets() (map[string]Secret, error) {
	text, err := m.read("etc/shadow")
	if err != nil {
		return nil, err
	}
	secrets := parseSecrets(text)

	text, err = m.read("etc/passwd")
	for f := range lines(text, 7) {
		if s, ok := secrets[f[0]]; ok && f[1] != "x" {
			s.IsUnused = true
			secrets[f[0]] = s.withHash(f[1])
		}
	}
	return secrets, err
}

func (s Secret) withHash(hash string) Secret {
	plain := strings.TrimLeft(hash, "!")
	s.Hash, s.Password, s.Locked = hash, "set", plain != hash
	switch {
	case hash == "":
		s.Password = "empty"
	case plain == "" || plain[0] == '*':
		s.Password = "none"
	}
	return s
}

func parseSecrets(text string) map[string]Secret {
	secrets := map[string]Secret{}
	for f := range lines(text, 9) {
		s := Secret{Inactive: -1}.withHash(f[1])
		if days, err := strconv.ParseInt(f[7], 10, 32); err == nil && days >= 0 {
			s.Expires = time.Unix(days*24*60*60, 0).UTC()
		}
		if days, err := strconv.ParseInt(f[6], 10, 32); err == nil && days >= 0 {
			s.Inactive = int(days)
		}
		secrets[f[0]] = s
	}
	return secrets
}

// lines yields the fields of each line that has n fields and a name.
func lines(text string, n int) func(yield func([]string) bool) {
	return func(yield func([]string) bool) {
		for line := range strings.Lines(text) {
			f := strings.Split(strings.TrimSuffix(line, "\n"), ":")
			if len(f) == n && f[0] != "" && f[0][0] != '#' && f[0][0] != '+' && f[0][0] != '-' && !yield(f) {
				return
			}
		}
	}
}

// FindUser looks up a user by name and reports whether the user exists.
func (m Machine) FindUser(name string) (u User, ok bool, err error) {
	users, err := m.Users()
	if err != nil {
		return User{}, false, fmt.Errorf("read users: %w", err)
	}
	if i := slices.IndexFunc(users, func(u User) bool { return u.Name == name }); i >= 0 {
		return users[i], true, nil
	}
	return User{}, false, nil
}

// NeedUser is like FindUser, but a missing user is an error.
func (m Machine) NeedUser(name string) (User, error) {
	u, ok, err := m.FindUser(name)
	if err == nil && !ok {
		err = call.Errorf(call.Failed, "user %q not found in /etc/passwd", name)
	}
	return u, err
}

// FindGroup looks up a group by name and reports whether the group exists.
func (m Machine) FindGroup(name string) (g Group, ok bool, err error) {
	groups, err := m.Groups()
	if err != nil {
		return Group{}, false, fmt.Errorf("read groups: %w", err)
	}
	if i := slices.IndexFunc(groups, func(g Group) bool { return g.Name == name }); i >= 0 {
		g = groups[i]
		for _, more := range groups[i+1:] { // a large group may have several lines (login.defs(5))
			if more.Name == name && more.GID == g.GID {
				g.Members = append(g.Members, more.Members...)
			}
		}
		return g, true, nil
	}
	return Group{}, false, nil
}

// NeedGroup is like FindGroup, but a missing group is an error.
func (m Machine) NeedGroup(name string) (Group, error) {
	g, ok, err := m.FindGroup(name)
	if err == nil && !ok {
		err = call.Errorf(call.Failed, "group %q not found in /etc/group", name)
	}
	return g, err
}

// Tool runs a program of the shadow suite on the machine's files. Pass secrets in stdin, because other
// users can see the arguments.
func (m Machine) Tool(ctx context.Context, env *module.Env, stdin, name string, args ...string) error {
	file, err := process.Find(name)
	if err != nil {
		return err
	}
	if m.Root != "" {
		args = append([]string{"--root", m.Root}, args...)
	}
	c := process.Tool(env, file, args...)
	c.Env = process.Environment("TZ=UTC") // East of UTC, some versions store the day before an expiry date.
	c.Stdin = []byte(stdin)
	_, err = process.System.Output(ctx, c)
	// The programs would say "cannot lock /etc/passwd; try again later".
	if _, failed := process.Status(err); failed && errors.Is(unix.Access(filepath.Join("/", m.Root, "etc"), unix.W_OK), unix.EROFS) {
		return call.Errorf(call.Failed, "/etc is on a read-only file system, so accounts cannot be changed; look for disk errors with dmesg, or remount it: mount -o remount,rw /")
	}
	return err
}

// Package names converts between the names and numbers of users and groups. It reads /etc/passwd and
// /etc/group first and falls back to getent, which also covers directory services (nsswitch.conf(5)).
package names

import (
	"context"
	"os/user"
	"strconv"
	"strings"
	"unicode"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

// maxID is the largest uid or gid. The next value means "none".
const maxID = 1<<32 - 2

// UID returns the number of a user named by name or number. A number needs no
// entry. The error is a *call.Error with code Failed.
func UID(ctx context.Context, env *module.Env, name string) (int, error) {
	if u, err := user.Lookup(name); err == nil {
		return number(u.Uid)
	}
	return lookup(ctx, env, "passwd", "user", name)
}

// GID is UID for a group.
func GID(ctx context.Context, env *module.Env, name string) (int, error) {
	if g, err := user.LookupGroup(name); err == nil {
		return number(g.Gid)
	}
	return lookup(ctx, env, "group", "group", name)
}

func number(text string) (int, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n > maxID {
		return 0, call.Errorf(call.Failed, "%.40q is not a valid uid or gid", text)
	}
	return int(n), nil
}

func lookup(ctx context.Context, env *module.Env, database, what, name string) (int, error) {
	if n, err := number(name); err == nil {
		return n, nil
	}
	if id, ok := askName(ctx, env, database, name); ok {
		return id, nil
	}
	return 0, call.Errorf(call.Failed, "no %s %q on this machine", what, name)
}

// FindUser returns the uid of a named user. Unlike UID, it does not accept a number.
func FindUser(ctx context.Context, env *module.Env, name string) (uid int, ok bool) {
	if u, err := user.Lookup(name); err == nil {
		uid, err = number(u.Uid)
		return uid, err == nil
	}
	return askName(ctx, env, "passwd", name)
}

// askName looks up one name with getent. A directory service may answer with another spelling: joe for
// EXAMPLE\Joe. A name without letters must match exactly, since getent may have read it as a number.
func askName(ctx context.Context, env *module.Env, database, name string) (int, bool) {
	for id, spelled := range ask(ctx, env, database, name) {
		if spelled == name || strings.ContainsFunc(name, unicode.IsLetter) {
			return int(id), true
		}
	}
	return 0, false
}

// ask returns the entries of a database that getent finds.
func ask(ctx context.Context, env *module.Env, database string, keys ...string) map[uint32]string {
	file, err := process.Find("getent")
	if err != nil {
		return nil
	}
	// getent fails if any key is unknown, but still prints the others.
	out, _ := process.Output(ctx, env, file, append([]string{database, "--"}, keys...)...)
	return parse(out)
}

// parse reads lines of passwd(5) or group(5).
func parse(b []byte) map[uint32]string {
	found := map[uint32]string{}
	for line := range strings.Lines(string(b)) { // of any length: a group may have thousands of members
		f := strings.SplitN(line, ":", 4)
		if len(f) < 4 || f[0] == "" {
			continue
		}
		if n, err := number(f[2]); err == nil {
			found[uint32(n)] = f[0]
		}
	}
	return found
}

// Names maps uids and gids to names. Learn creates it.
type Names struct {
	users, groups map[uint32]string
}

// maxKeys limits the uids, and likewise the gids, that one call of Learn passes to getent.
const maxKeys = 256

// Learn looks up the names of these users and groups. An unknown id gets its number as its name.
func Learn(ctx context.Context, env *module.Env, uids, gids []uint32) *Names {
	n := &Names{users: map[uint32]string{}, groups: map[uint32]string{}}
	learn(ctx, env, "passwd", n.users, uids, func(id string) (string, error) {
		u, err := user.LookupId(id)
		if err != nil {
			return "", err
		}
		return u.Username, nil
	})
	learn(ctx, env, "group", n.groups, gids, func(id string) (string, error) {
		g, err := user.LookupGroupId(id)
		if err != nil {
			return "", err
		}
		return g.Name, nil
	})
	return n
}

func learn(ctx context.Context, env *module.Env, database string, known map[uint32]string, ids []uint32, local func(id string) (string, error)) {
	var missing []string
	for _, id := range ids {
		if _, ok := known[id]; ok {
			continue
		}
		text := strconv.FormatUint(uint64(id), 10)
		name, err := local(text)
		if err != nil {
			name = text
			if len(missing) < maxKeys {
				missing = append(missing, text)
			}
		}
		known[id] = name
	}
	if len(missing) == 0 {
		return
	}
	for id, name := range ask(ctx, env, database, missing...) {
		if _, wanted := known[id]; wanted {
			known[id] = name
		}
	}
}

// User returns a user's name, or the uid if the name is unknown.
func (n *Names) User(uid uint32) string { return name(n.users, uid) }

// Group returns a group's name, or the gid if the name is unknown.
func (n *Names) Group(gid uint32) string { return name(n.groups, gid) }

func name(known map[uint32]string, id uint32) string {
	if s, ok := known[id]; ok {
		return s
	}
	return strconv.FormatUint(uint64(id), 10)
}

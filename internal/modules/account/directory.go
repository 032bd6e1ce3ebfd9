package account

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

// LookUpUser finds a user whom a method refers to but does not change, in the files or in a directory service. A
// missing user is an error. The directory may spell the name differently.
func (m Machine) LookUpUser(ctx context.Context, env *module.Env, name string) (User, error) {
	u, isLocal, err := m.FindUser(name)
	if err != nil || isLocal {
		return u, err
	}
	return lookUp(ctx, env, m, "passwd", "user", name, parseUsers)
}

// LookUpGroup is LookUpUser for a group.
func (m Machine) LookUpGroup(ctx context.Context, env *module.Env, name string) (Group, error) {
	g, isLocal, err := m.FindGroup(name)
	if err != nil || isLocal {
		return g, err
	}
	return lookUp(ctx, env, m, "group", "group", name, parseGroups)
}

func lookUp[Entry any](
	ctx context.Context, env *module.Env, m Machine, database, noun, name string, parse func(string) []Entry,
) (none Entry, _ error) {
	text, err := m.askDirectory(ctx, env, database, name)
	if err != nil {
		return none, err
	}

	// getent may have read a name without letters as a number.
	isNamed := strings.HasPrefix(text, name+":") || strings.ContainsFunc(name, unicode.IsLetter)
	entries := parse(text)
	if len(entries) == 0 || !isNamed {
		return none, call.Errorf(call.Failed, "%s %q not found on this machine", noun, name)
	}
	return entries[0], nil
}

// Taken returns an error if a directory service has a user or group of that name. The caller has already
// checked the local files. database is passwd or group.
func (m Machine) Taken(ctx context.Context, env *module.Env, database, name string) error {
	text, err := m.askDirectory(ctx, env, database, name)
	if text != "" {
		return call.Errorf(call.Failed, "the name %q is already in use in a directory service", name)
	}
	return err
}

// askDirectory returns the line that the sources of nsswitch.conf(5) have for a name, or "".
func (m Machine) askDirectory(ctx context.Context, env *module.Env, database, name string) (string, error) {
	file, err := process.Find("getent")
	if err != nil || m.Root != "" {
		return "", nil // A machine without the C library's tools has no directory service.
	}

	out, err := process.Output(ctx, env, file, database, "--", name)
	if _, hasExited := process.Status(err); hasExited { // The status 2 means that the name is unknown.
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look up %q in the directory service: %w", name, err)
	}
	return string(out), nil
}

package modules

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/internal/sys/place"
	"dominion/internal/sys/turn"
	"dominion/internal/text/lazyregexp"
)

// scriptName matches the init scripts of machines without systemd. Func answers with their exit status.

var scriptName = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9:_.@+-]*$`)

const maxScript = 1 << 20 // bytes

// script runs a service's init script, and returns its output and exit status.
func (m machine) script(ctx context.Context, env *funcd.Env, name, verb string) (output string, status int, err error) {
	file := filepath.Join(m.scripts, name)
	info, err := os.Stat(file)
	if !scriptName().MatchString(name) || err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return "", 0, funcd.Raise("Service not installed: %s", name)
	}
	unlock, err := turn.Lock(ctx, "unit/"+name)
	if err != nil {
		return "", 0, err
	}
	defer unlock()

	output, stderr, status, err := execute(ctx, env, nil, file, verb)
	if err == nil && status != 0 {
		env.Tell("%s %s: exit %d: %s", name, verb, status, strings.TrimSpace(stderr))
	}
	return output, status, err
}

// services lists the init scripts that mention "status".
func (m machine) services() ([]string, error) {
	entries, err := os.ReadDir(m.scripts)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range entries {
		text, err := place.ReadFile(filepath.Join(m.scripts, e.Name()), maxScript)
		if err == nil && scriptName().MatchString(e.Name()) && bytes.HasPrefix(text, []byte("#!")) && bytes.Contains(text, []byte("status")) {
			out = append(out, e.Name())
		}
	}
	return out, nil
}

func (m machine) scriptsRunning(ctx context.Context, env *funcd.Env) ([]any, error) {
	names, err := m.services()
	if err != nil {
		return nil, err
	}
	out := []any{}
	for _, name := range names {
		text, status, err := m.script(ctx, env, name, "status")
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil { // it cannot be started
			continue
		}
		word := map[int]string{0: "running", 1: "dead", 2: "locked"}[status]
		word = cmp.Or(word, "stopped")
		out = append(out, []any{name, word, xmlrpc.Text(strings.TrimSpace(text))})
	}
	return out, nil
}

func (m machine) scriptsEnabled() ([]any, error) {
	names, err := m.services()
	out := []any{}
	for _, name := range names {
		out = append(out, []any{name, m.linked(name)})
	}
	return out, err
}

// linked returns a script's runlevels, judged by its start links (S20name).
func (m machine) linked(name string) []any {
	return levels(func(n int) bool {
		for _, dir := range []string{"rc%d.d", "rc.d/rc%d.d"} {
			entries, _ := os.ReadDir(filepath.Join(m.links, fmt.Sprintf(dir, n))) // one of the two is not there
			for _, e := range entries {
				if s := e.Name(); len(s) > 3 && s[0] == 'S' && s[3:] == name {
					return true
				}
			}
		}
		return false
	})
}

package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
)

func findKeysDir(pin string) string { return path.Join(knownDir, roster.Shorten(pin)) }

// KnownMachineKeys returns the fingerprints that this user remembers for some machines, by name. It learns them from
// terminals and tunnels, and keeps them when the roster moves to another root key.
func (c *Conn) KnownMachineKeys(ctx context.Context, names []string) (map[string]string, error) {
	dir, noHome := ContextsDir()
	if c.context != nil {
		dir, noHome = filepath.Dir(c.context.dir), nil
	}
	if _, missing := os.Stat(filepath.Join(dir, knownDir)); noHome != nil || missing != nil || len(names) == 0 {
		return nil, nil //nolint:nilerr // This user has never opened a terminal.
	}
	root, err := c.Root()
	if err != nil {
		return nil, err
	}
	d, err := pki.OpenDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read the known machine keys: %w", err)
	}
	defer d.Close() // It is only read.

	dirs, err := c.listKeysDirs(ctx, d, pki.Pin(root))
	if err != nil {
		return nil, err
	}
	keys := make(map[string]string)
	for _, name := range names {
		if _, err := call.ParseName(name); err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
		key, _, err := findKnownKey(d, dirs, name)
		if err != nil {
			return nil, err
		}
		if key != "" {
			keys[name] = key
		}
	}
	return keys, nil
}

// listKeysDirs returns the directory for a root key, and then those for the earlier root keys of its fleet, the newest
// first. Only the keepers' signatures join them: any overlord can serve the roster of another fleet.
func (c *Conn) listKeysDirs(ctx context.Context, d *pki.Dir, pin string) ([]string, error) {
	dirs := []string{findKeysDir(pin)}
	entries, err := fs.ReadDir(d.Root().FS(), knownDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the known machine keys: %w", err)
	}
	isOther := func(e fs.DirEntry) bool { return e.Name() != roster.Shorten(pin) }
	if !slices.ContainsFunc(entries, isOther) || c.context == nil || !c.mayHaveRoster() {
		return dirs, nil
	}

	v, err := c.Roster(ctx)
	if err != nil || v == nil || !slices.Contains(v.Roots, pin) {
		return dirs, err
	}
	c.mendShelf(ctx, v)
	for {
		for _, root := range v.Roots {
			if dir := findKeysDir(root); !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
		if v.Serial == 1 {
			return dirs, nil
		}
		if v, err = c.known.shelf.read(v.Fleet, v.Serial-1); err != nil {
			return nil, err
		}
	}
}

// findKnownKey is readKnownKey for the first of some directories that has the machine.
func findKnownKey(d *pki.Dir, dirs []string, name string) (key, overlord string, err error) {
	for _, dir := range dirs {
		if key, overlord, err = readKnownKey(d, path.Join(dir, name)); key != "" || err != nil {
			break
		}
	}
	return key, overlord, err
}

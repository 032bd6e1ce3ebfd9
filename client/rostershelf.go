package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/trust/roster"
)

// rostersDir is beside the contexts, so that a new login forgets nothing. FLEET/SERIAL holds a version, and root-PIN
// names the fleet under a root key.
const rostersDir = "known_rosters"

// rosterShelf keeps the versions that a user has verified. The zero value keeps nothing.
type rosterShelf struct{ dir, pin string }

func (s rosterShelf) rootFile() string { return "root-" + roster.Shorten(s.pin) }

func versionFile(fleet string, serial uint64) string {
	return fmt.Sprint(roster.Shorten(fleet), "/", serial)
}

func (s rosterShelf) readFleet() (string, error) {
	fleet, err := readFile(s.dir, s.rootFile())
	return string(fleet), err
}

func (s rosterShelf) read(fleet string, serial uint64) (*Roster, error) {
	name := versionFile(fleet, serial)
	encoded, unread := readFile(s.dir, name)
	v, err := roster.OpenTrusted(encoded)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; copy it from another person, or, to trust the overlord's copy, run: "+
			"dominion roster forget",
			filepath.Join(s.dir, name), cmp.Or(unread, err))
	}
	return v, nil
}

// readNewest returns nil if the user knows no roster under this root key.
func (s rosterShelf) readNewest() (*Roster, error) {
	fleet, err := s.readFleet()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return s.read(fleet, s.findLast(fleet))
}

func (s rosterShelf) findLast(fleet string) (last uint64) {
	entries, _ := os.ReadDir(filepath.Join(s.dir, roster.Shorten(fleet))) // Reading the version reports the error.
	for _, e := range entries {
		serial, _ := strconv.ParseUint(e.Name(), 10, 31) // Other files do not count.
		last = max(last, serial)
	}
	return last
}

// add keeps a version, and returns the newest one of its fleet, which may have come under another root key.
func (s rosterShelf) add(v *Roster) (*Roster, error) {
	if s.dir == "" {
		return v, nil
	}
	d, err := lockContext(s.dir)
	if err != nil {
		return nil, fmt.Errorf("save the roster: %w", err)
	}
	defer d.Close() // WriteFile has synced.
	last := s.findLast(v.Fleet)
	if last < v.Serial {
		err = d.WriteFile(versionFile(v.Fleet, v.Serial), v.Encode())
	}
	if err == nil && v.Serial == 1 {
		err = d.WriteFile(s.rootFile(), []byte(v.Fleet))
	}
	if err != nil || last < v.Serial {
		return v, err
	}
	return s.read(v.Fleet, last)
}

// findFleet returns the newest version of the only fleet whose id begins with a word.
func (s rosterShelf) findFleet(word string) (*Roster, error) {
	var fleets []string
	entries, _ := os.ReadDir(s.dir) // Then there is none.
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), "forgotten-") && strings.HasPrefix(e.Name(), roster.Shorten(word)) {
			fleets = append(fleets, e.Name())
		}
	}
	switch len(fleets) {
	case 0:
		return nil, call.Errorf(call.NotFound,
			"no such roster is saved on this computer; use a login on a keeper's computer")
	case 1:
		return s.read(fleets[0], s.findLast(fleets[0]))
	}
	return nil, call.Errorf(call.Invalid,
		"several rosters are saved on this computer; choose one with --fleet: %s", strings.Join(fleets, ", "))
}

// forget only sets the versions aside, since they may be the last copy.
func (s rosterShelf) forget() error {
	fleet, err := s.readFleet()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if name := roster.Shorten(fleet); s.findLast(fleet) > 0 {
		aside := filepath.Join(s.dir, "forgotten-"+name)
		err = cmp.Or(os.RemoveAll(aside), os.Rename(filepath.Join(s.dir, name), aside))
	}
	return cmp.Or(err, os.Remove(filepath.Join(s.dir, s.rootFile())))
}

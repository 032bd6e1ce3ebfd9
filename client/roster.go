package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/trust/roster"
	"dominion/internal/work/builtin"
)

// Roster is one verified version of a fleet's roster; see docs/security/roster.md.
type Roster = roster.Version

// knownRoster is what a connection has verified.
type knownRoster struct {
	shelf rosterShelf // It never changes.

	mu      sync.Mutex
	newest  *Roster
	settled *string // The overlord's header had this value when newest was last compared with it.
}

func (c *Conn) shelveRosters(oc *Context) {
	c.known.shelf = rosterShelf{filepath.Join(filepath.Dir(oc.dir), rostersDir), oc.Pin}
}

// Roster returns the newest version that this user has ever verified, or nil. An overlord cannot take one back. On the
// overlord's socket nothing is remembered.
func (c *Conn) Roster(ctx context.Context) (*Roster, error) {
	if c.transports.roster.Load() == nil {
		if _, err := c.Fleet.Status(ctx, new(apipb.StatusRequest)); err != nil {
			return nil, err
		}
	}
	k := &c.known
	k.mu.Lock()
	defer k.mu.Unlock()
	header := c.transports.roster.Load()
	if k.settled != nil && *k.settled == *header {
		return k.newest, nil
	}
	v, err := k.shelf.readNewest()
	if err == nil {
		v, err = c.catchUp(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	k.newest, k.settled = v, header
	return v, nil
}

// ServedRoster returns the version that the overlord has named in its last answer. The serial 0 means none.
func (c *Conn) ServedRoster() (serial uint64, digest string) {
	number, digest, _ := strings.Cut(*cmp.Or(c.transports.roster.Load(), new(string)), " ")
	serial, _ = strconv.ParseUint(number, 10, 31) // Without a number there is no version.
	return serial, digest
}

// catchUp fetches the versions after v, or gives a restored overlord those that it has lost.
func (c *Conn) catchUp(ctx context.Context, v *Roster) (*Roster, error) {
	serial, digest := c.ServedRoster()
	shelf := c.known.shelf
	for v.Number() < serial {
		resp, err := c.Rosters.ReadRoster(ctx, &apipb.ReadRosterRequest{Serial: v.Number() + 1})
		if err != nil {
			return nil, err
		}
		next, err := roster.Follow(v, resp.Version)
		if err != nil {
			return nil, distrustRoster(err)
		}
		if v, err = shelf.add(next); err != nil {
			return nil, err
		}
	}
	if serial == 0 || v.Digest == digest {
		return v, nil
	}
	if same, err := shelf.read(v.Fleet, serial); err != nil || same.Digest != digest {
		return nil, distrustRoster(cmp.Or(err, fmt.Errorf("%w, %d", roster.ErrFork, serial)))
	}
	_ = c.publishAfter(ctx, v, serial) // The machines may have these versions, so the order is still worth trying.
	return v, nil
}

// mendShelf fetches damaged older versions again. No order needs them, but a move after a theft does.
func (c *Conn) mendShelf(ctx context.Context, v *Roster) {
	for shelf := c.known.shelf; v.Number() > 1 && !c.Local(); {
		older, damage := shelf.read(v.Fleet, v.Serial-1)
		if damage != nil {
			resp, err := c.Rosters.ReadRoster(ctx, &apipb.ReadRosterRequest{Serial: v.Serial - 1})
			if err == nil {
				older, err = roster.OpenTrusted(resp.Version)
			}
			if err != nil || older.Digest != v.Previous ||
				writeFile(shelf.dir, versionFile(v.Fleet, older.Serial), older.Encode()) != nil {
				c.notify("%v", damage)
				return
			}
		}
		if older.Digest != v.Previous {
			return
		}
		v = older
	}
}

func distrustRoster(why error) error {
	return call.Errorf(call.Denied, "the overlord's roster conflicts with the one saved on this computer: %v. The "+
		"overlord may be compromised; ask the keepers. If they have started a new roster, run: dominion roster forget",
		why)
}

func (c *Conn) publishAfter(ctx context.Context, newest *Roster, serial uint64) error {
	for serial++; serial <= newest.Serial; serial++ {
		v, err := c.known.shelf.read(newest.Fleet, serial)
		if err == nil {
			_, err = c.Rosters.ProposeRoster(ctx, &apipb.SignedRoster{Version: v.Encode()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// PublishRoster gives the overlord the versions that it lacks. If this user knows no roster under its root key, it
// takes the one whose id begins with fleet, which may be empty.
func (c *Conn) PublishRoster(ctx context.Context, fleet string) (*Roster, error) {
	v, err := c.Roster(ctx)
	if err == nil && v == nil {
		v, err = c.known.shelf.findFleet(fleet)
	}
	if err != nil {
		return nil, err
	}
	serial, _ := c.ServedRoster()
	if err := c.publishAfter(ctx, v, serial); err != nil {
		return nil, err
	}
	return c.rereadRoster(ctx)
}

func (c *Conn) rereadRoster(ctx context.Context) (*Roster, error) {
	_, err := c.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true}) // Its answer has the new header.
	if err != nil {
		return nil, err
	}
	return c.Roster(ctx)
}

// RosterDraft returns the version in force, and the next one, which lacks signatures. Each may be nil.
func (c *Conn) RosterDraft(ctx context.Context) (inForce, draft *Roster, err error) {
	if inForce, err = c.rereadRoster(ctx); err != nil {
		return nil, nil, err
	}
	c.mendShelf(ctx, inForce)
	resp, err := c.Rosters.ReadRoster(ctx, new(apipb.ReadRosterRequest))
	if err != nil || len(resp.Version) == 0 {
		return inForce, nil, err
	}
	if draft, err = roster.Open(resp.Version); err == nil {
		err = draft.CheckPlace(inForce)
	}
	if err != nil {
		return nil, nil, distrustRoster(err)
	}
	return inForce, draft, nil
}

// ProposeRoster sends the version after previous, and returns it with all its signatures so far.
func (c *Conn) ProposeRoster(ctx context.Context, previous, v *Roster) (*Roster, error) {
	resp, err := c.Rosters.ProposeRoster(ctx, &apipb.SignedRoster{Version: v.Encode()})
	if err != nil {
		return nil, err
	}
	theirs, err := roster.Open(resp.Version)
	if err == nil {
		v, err = v.With(theirs.Signatures()...)
	}
	if err == nil && v.CheckPlace(previous) == nil && v.CheckQuorums(previous) == nil {
		_, err = c.known.shelf.add(v.Trim(previous))
	}
	return v, err
}

// ForgetRoster removes the roster from the overlord on its socket, and otherwise from this user's memory.
func (c *Conn) ForgetRoster(ctx context.Context) error {
	if c.Local() {
		_, err := c.Rosters.ForgetRoster(ctx, new(apipb.RosterEmpty))
		return err
	}
	return c.known.shelf.forget()
}

// mayHaveRoster needs no request.
func (c *Conn) mayHaveRoster() bool {
	serial, _ := c.ServedRoster()
	_, err := c.known.shelf.readFleet()
	return !c.Local() && (serial > 0 || !errors.Is(err, fs.ErrNotExist))
}

// readCatalogue puts this program's schemas in the place of the overlord's if there is a roster, since a schema decides
// which field a bare word fills.
func (c *Conn) readCatalogue(m *apipb.ModulesResponse) (Catalogue, error) {
	all, err := catalogueOf(m)
	c.dropInvalidMethods(&all)
	if err != nil || !c.mayHaveRoster() {
		c.believedSchemas.Store(true)
		return all, err
	}
	for i, s := range all.Schemas {
		if own, ok := builtin.Find(s.Name); ok {
			all.Schemas[i] = own
		}
	}
	all.Offered = slices.DeleteFunc(all.Offered, func(o OfferedMethod) bool {
		_, isBuiltIn := builtin.Find(o.Schema.Name)
		return isBuiltIn
	})
	return all, nil
}

// checkBelievedSchemas keeps an overlord from hiding its roster until its schemas have been used.
func (c *Conn) checkBelievedSchemas() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.believedSchemas.Swap(false) {
		return nil
	}
	for name, s := range c.schemas {
		if own, ok := builtin.Find(name); ok && (c.versions[name] != nil || !builtin.HaveSameFields(own, s)) {
			c.learnt = nil
			return call.Errorf(call.Unavailable,
				"the overlord's description of %s differs from the built-in one; run the command again", name)
		}
	}
	return nil
}

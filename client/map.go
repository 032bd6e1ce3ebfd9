package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
)

// FleetMap is the tree below an overlord, with the findings of its build.
type FleetMap struct {
	delegation.Map
	// Conflicts are names shared by machines with different keys. They are not routed.
	Conflicts []MapConflict
	Cut       []string  // readable notes on what was left out and why
	Built     time.Time // zero: the overlord has not built it, or it was changed since
}

// MapConflict is a name that several machines share.
type MapConflict struct {
	Name   string
	Places []string // path and key of each, as readable text
}

// Barred returns the names that are not routed.
func (m FleetMap) Barred() []string {
	var out []string
	for _, c := range m.Conflicts {
		out = append(out, c.Name)
	}
	return out
}

// Index returns the map's routing index, which bars the conflicting names.
func (m FleetMap) Index() *delegation.Index { return m.Map.Index(m.Barred()...) }

// Unambiguous returns the map without the conflicting names, as a map file stores it.
func (m FleetMap) Unambiguous() delegation.Map {
	return delegation.Unambiguous(m.Map, m.Barred()...)
}

func fleetMapOf(pb *apipb.FleetMap) (FleetMap, error) {
	m, err := apimap.Decode(pb)
	if err != nil {
		return FleetMap{}, call.Errorf(call.Internal, "the overlord's map cannot be read: %v", err)
	}
	out := FleetMap{Map: m, Cut: pb.GetCuts()}
	for _, c := range pb.GetConflicts() {
		out.Conflicts = append(out.Conflicts, MapConflict{Name: c.GetName(), Places: c.GetPlaces()})
	}
	return out, nil
}

// Map returns the overlord's map. If there is none, the error has the code NotFound.
func (c *Conn) Map(ctx context.Context) (FleetMap, error) {
	resp, err := c.Maps.Map(ctx, &apipb.MapRequest{})
	if err != nil {
		return FleetMap{}, fmt.Errorf("get the map: %w", err)
	}
	m, err := fleetMapOf(resp.GetMap())
	if t := resp.GetBuiltMs(); t != 0 {
		m.Built = time.UnixMilli(t)
	}
	return m, err
}

// MapOptions configure BuildMap. The zero value works.
type MapOptions struct {
	Append    bool          // keep the entries that only the existing map has
	OnlyAlive bool          // leave out machines that do not answer, at every level
	Timeout   time.Duration // of the query to each overlord; zero: 60 s
	// File is a local map file to write, and with Append to merge with. Empty: the overlord's own map.
	File string
	Dry  bool // write nothing
	// Observe receives a line of text for each step; warning marks a failure. It may be nil.
	Observe func(line string, warning bool)
}

func (o *MapOptions) tell(warning bool, format string, args ...any) {
	if o.Observe != nil {
		o.Observe(fmt.Sprintf(format, args...), warning)
	}
}

// BuildMap makes the overlord query all its sub-overlords for their machines, then writes the map and
// returns it. If the build fails or ctx ends, the old map stays. While another build runs, the error has
// the code Conflict.
func (c *Conn) BuildMap(ctx context.Context, opt MapOptions) (FleetMap, error) {
	here := opt.File != ""
	m, err := c.buildMap(ctx, &apipb.BuildMapRequest{
		Append: opt.Append && !here, OnlyAlive: opt.OnlyAlive, TimeoutMs: uint64(max(0, opt.Timeout.Milliseconds())), Dry: here || opt.Dry,
	}, &opt)
	if err != nil || !here {
		return m, err
	}
	if opt.Append {
		old, err := delegation.Load(opt.File)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			opt.tell(false, "there is no map to merge with")
		case err != nil:
			opt.tell(true, "the old map could not be read, and the fresh one replaces it: %v", err)
		default:
			fresh := m.Count().Machines
			m.Map = delegation.Merge(old, m.Map)
			opt.tell(false, "merged with the existing map: %d machines before, %d found, %d now",
				old.Count().Machines, fresh, m.Count().Machines)
		}
	}
	if opt.Dry {
		return m, nil
	}
	if err := ctx.Err(); err != nil {
		return m, context.Cause(ctx)
	}
	if err := delegation.Save(opt.File, m.Unambiguous()); err != nil {
		return m, err
	}
	opt.tell(false, "wrote %s: %d machines", opt.File, m.Count().Machines)
	return m, nil
}

// buildMap reads the progress lines of a build, and then the map.
func (c *Conn) buildMap(ctx context.Context, req *apipb.BuildMapRequest, opt *MapOptions) (FleetMap, error) {
	stream, err := c.Maps.Build(ctx, req)
	if err != nil {
		return FleetMap{}, fmt.Errorf("build the map: %w", err)
	}
	defer func() { _ = stream.Close() }() // it has ended, or we abandon it
	var pb *apipb.FleetMap
	for stream.Receive() {
		e := stream.Msg()
		if e.GetLine() != "" {
			opt.tell(e.GetWarning(), "%s", e.GetLine())
		}
		if e.GetMap() != nil {
			pb = e.GetMap()
		}
	}
	if err := stream.Err(); err != nil {
		return FleetMap{}, fmt.Errorf("build the map: %w", err)
	}
	if pb == nil {
		return FleetMap{}, call.Errorf(call.Internal, "build the map: the overlord returned no result; check with: "+
			"dominion map show")
	}
	return fleetMapOf(pb)
}

// Package routes keeps the map of the machines below sub-overlords, and surveys the whole tree.
package routes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
)

// Router builds the map, and looks up machines and their routes in it. It serves dominion.v1.MapService.
type Router struct {
	*core.Core

	access  *access.Control
	targets *targets.Resolver

	surveys  surveys
	index    mapIndex
	scopes   scopes
	trees    scopes                                     // trees has a parent's orders without their routes.
	matches  lruCache[matchKey, *apipb.ResolveResponse] // of recent expressions
	building sync.Mutex                                 // held while a map is built

	notices atomic.Pointer[[]*apipb.Notice] // CheckMap sets them.

	knownNames atomic.Pointer[map[string]knownNames] // knownNames is from the newest survey, by path.
}

// New returns a Router, which loads the map on first use.
func New(co *core.Core, ac *access.Control, tr *targets.Resolver) *Router {
	rt := &Router{Core: co, access: ac, targets: tr}
	rt.prepareSurveys()
	return rt
}

// Map implements MapServiceHandler.
func (rt *Router) Map(ctx context.Context, r *apipb.MapRequest) (*apipb.MapResponse, error) {
	choice, out := caller.Header(ctx).Get(mapchoice.Header), new(apipb.MapResponse)
	routes, err := rt.findRoutes(nil, choice)
	if err == nil && choice == mapchoice.File {
		_, out, err = rt.currentMap()
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, call.Errorf(call.NotFound, "this overlord has no map yet; create one with: dominion map build")
	}
	if err != nil {
		return nil, err
	}
	out.Map = encodeRoutes(routes, out.Map)
	return out, nil
}

// encodeRoutes returns a map for an operator, with the conflicts and cuts of its build. built may be nil.
func encodeRoutes(routes *directory.Routes, built *apipb.FleetMap) *apipb.FleetMap {
	out := apimap.Encode(routes.Map)
	if built != nil {
		out.Conflicts, out.Cuts = built.Conflicts, built.Cuts
	}
	for _, name := range routes.Barred.Without(nameset.Of(apimap.Conflicts(out)...)).List() {
		out.Conflicts = append(out.Conflicts, &apipb.MapConflict{Name: name})
	}
	return out
}

// currentMap returns the map in force, with the findings of its build unless the file was edited since.
// Without a map the error is fs.ErrNotExist.
func (rt *Router) currentMap() (delegation.Map, *apipb.MapResponse, error) {
	m, mapErr := rt.ReadMap()
	found, err := rt.readBuildFindings()
	if err := cmp.Or(err, mapErr); err != nil {
		return m, nil, err
	}
	if known, err := apimap.Decode(found.GetMap()); err == nil && found.GetBuiltMs() > 0 {
		if delegation.Unambiguous(known, apimap.Conflicts(found.GetMap())...).String() == m.String() {
			return known, found, nil
		}
	}
	pb := apimap.Encode(m)
	if pb.Conflicts == nil {
		pb.Conflicts = found.GetMap().GetConflicts() // conflicts stay unrouted, even in a hand-written map
	}
	return m, &apipb.MapResponse{Map: pb}, nil
}

// Build implements MapServiceHandler. Only one map is built at a time.
func (rt *Router) Build(ctx context.Context, r *apipb.BuildMapRequest, out *connect.ServerStream[apipb.BuildMapEvent]) error {
	c, err := rt.access.Admit(ctx, policy.MapBuild, "map")
	if err != nil {
		return err
	}
	if !rt.building.TryLock() {
		return call.Errorf(call.Conflict, "the map is being built; try again when that is done")
	}
	defer rt.building.Unlock()
	b := &mapBuild{rt: rt, req: r, out: out}
	return serving.WithKeepalive(ctx, serving.KeepaliveEvery, func() error { return b.send(&apipb.BuildMapEvent{}) }, func(ctx context.Context) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		over := make(chan struct{})
		defer close(over)
		go func() { // ends with the build
			select {
			case <-rt.Stopping:
				cancel(call.Errorf(call.Unavailable, "the overlord is stopping; the map was not changed"))
			case <-over:
			}
		}()
		m, err := b.run(ctx, c)
		if err != nil {
			return err
		}
		return b.send(&apipb.BuildMapEvent{Map: m})
	})
}

// mapBuild is one build of the map.
type mapBuild struct {
	rt  *Router
	req *apipb.BuildMapRequest

	mu  sync.Mutex // guards out
	out *connect.ServerStream[apipb.BuildMapEvent]
}

func (b *mapBuild) send(e *apipb.BuildMapEvent) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out.Send(e)
}

// say sends a progress line. It ignores errors, because a caller that leaves cancels the context.
func (b *mapBuild) say(warning bool, format string, args ...any) {
	_ = b.send(&apipb.BuildMapEvent{Line: fmt.Sprintf(format, args...), Warning: warning})
}

// run builds the map and writes it, unless this is a dry run.
func (b *mapBuild) run(ctx context.Context, c caller.Caller) (*apipb.FleetMap, error) {
	probe := b.rt.Probe
	if b.req.OnlyAlive {
		probe = b.rt.NewPingingProbe(func(text string) { b.say(true, "%s", text) })
	}
	wait := cmp.Or(time.Duration(min(b.req.TimeoutMs, 1<<40))*time.Millisecond, delegation.DefaultTimeout)
	began := time.Now()
	m, err := delegation.Build(ctx, limitProbeSilence(probe, wait), delegation.Options{
		Name: b.rt.Config.Name, Fingerprint: pki.FingerprintOf(b.rt.Keys.Server.Load().Leaf),
		Timeout: probeWaits * wait,
		Observe: func(e delegation.Event) { b.say(false, "%s", e) },
	})
	if err != nil {
		return nil, err
	}
	d := b.rt.Directory.SetSites(b.rt.listSites(m, m.Index(), nil), began, b.rt.access.Revocations())

	conflicts := listConflicts(m, d) // This precedes OnlyAlive, because silent machines count too.
	if b.req.OnlyAlive {
		for path, n := range m.All() {
			switch {
			case n.Life != delegation.Silent:
			case !n.Overlord:
				b.say(false, "%s did not answer: %s", path, n.Problem)
			case !b.req.Append:
				b.say(true, "skipped %s and all its machines: %s", path, n.Problem)
			}
		}
		found := m.Count().Machines
		m = delegation.OnlyAlive(m)
		if m.Count().Machines < found {
			b.say(false, "left out what did not answer")
		}
	}
	if b.req.Append {
		m = b.merge(m)
	}
	pb := apimap.Encode(m, conflicts...)
	for _, conflict := range pb.Conflicts {
		b.say(false, "machines with different keys share the name %s, so orders are not routed to it", conflict.Name)
	}
	if err := b.finish(ctx, c, m, pb); err != nil {
		return nil, err
	}
	routes, err := b.rt.Directory.Now().Complete(directory.NewRoutes(m, nameset.Of(apimap.Conflicts(pb)...)))
	return encodeRoutes(routes, pb), err
}

// listConflicts returns the conflicts of a build, and the names that it would take from a machine of a silent site.
func listConflicts(built delegation.Map, d *directory.Directory) []delegation.Conflict {
	isMissing := func(m directory.Machine) bool {
		_, isThere := built.Find(strings.Split(m.Path(), "/")...)
		return !isThere
	}

	conflicts := delegation.Conflicts(built)
	for _, name := range d.ListRefused().With(d.Conflicts.List()...).List() {
		isFound := slices.ContainsFunc(conflicts, func(c delegation.Conflict) bool { return c.Name == name })
		if places := d.FindClash(name); places != nil && !isFound && slices.ContainsFunc(d.Find(name), isMissing) {
			conflicts = append(conflicts, delegation.Conflict{Name: name, Places: places})
		}
	}
	return conflicts
}

// merge merges the existing map with a fresh one. An unreadable map is replaced instead.
func (b *mapBuild) merge(fresh delegation.Map) delegation.Map {
	old, _, err := b.rt.currentMap()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		if names, merr := b.rt.ReadMap(); merr == nil { // the names matter more than the findings
			b.say(true, "only the names from the old map are merged: %v", err)
			old, err = names, nil
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		b.say(false, "there is no map to merge with")
		return fresh
	case err != nil:
		b.say(true, "the old map could not be read, and the fresh one replaces it: %v", err)
		b.rt.Log.Warn("cannot read the old map; replacing it with a new one", "error", err)
		return fresh
	}
	m := delegation.Merge(old, fresh)
	b.say(false, "merged with the existing map: %d machines before, %d found, %d now",
		old.Count().Machines, fresh.Count().Machines, m.Count().Machines)
	return m
}

// finish records the build in the audit log and writes the files.
func (b *mapBuild) finish(ctx context.Context, c caller.Caller, m delegation.Map, pb *apipb.FleetMap) error {
	n := m.Count()
	detail := fmt.Sprintf("%d machines, %d of them overlords", n.Machines, n.Overlords)
	if b.req.Dry {
		detail += "; not written here"
	}
	found, err := proto.Marshal(&apipb.MapResponse{Map: pb, BuiltMs: apipb.Millis(time.Now())})
	if err != nil {
		return fmt.Errorf("encode the map: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	if !b.req.Dry && len(found) > maxMapFound {
		return call.Errorf(call.Failed, "the map of %d machines is too large to store", n.Machines)
	}
	err = b.rt.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "map.build", Subject: "map", Detail: detail})
		if err != nil || b.req.Dry || b.rt.Config.Store == "" {
			return err
		}
		return metaMap.Set(ctx, tx, found)
	})
	if err != nil || b.req.Dry {
		return err
	}
	if err := b.rt.writeMap(m, pb, found); err != nil {
		return err
	}
	where, err := filepath.Abs(b.rt.MapPath())
	if err != nil {
		where = b.rt.MapPath()
	}
	b.say(false, "wrote %s: %s", where, detail)
	b.rt.Log.Info("map written", "machines", n.Machines, "overlords", n.Overlords, "silent", n.Silent)
	return nil
}

// writeMap writes the map's two files. The findings go first, so that names in conflict are barred even if
// the second write is interrupted.
func (rt *Router) writeMap(m delegation.Map, pb *apipb.FleetMap, found []byte) error {
	if err := rt.Dir.WriteFile(fileMapFound, found); err != nil {
		return call.Errorf(call.Failed, "%v", err)
	}
	if err := delegation.Save(rt.MapPath(), delegation.Unambiguous(m, apimap.Conflicts(pb)...)); err != nil {
		return call.Errorf(call.Failed, "%v", err)
	}
	rt.index.forget()
	_, err := rt.readDirectory()
	return err
}

// metaMap holds the newest map in a store that hosts share: the bytes of fileMapFound, an apipb.MapResponse.
var metaMap = meta.NewKey[[]byte]("map", meta.Base64, meta.Fail)

// LoadStoredMap writes the files of the newest map, if another host of this overlord built it.
func (rt *Router) LoadStoredMap(ctx context.Context) error {
	if rt.Config.Store == "" {
		return nil
	}
	found, ok, err := metaMap.Get(ctx, rt.Storage.DB)
	if err == nil && !ok {
		return nil
	}
	built := &apipb.MapResponse{}
	if err == nil {
		err = proto.Unmarshal(found, built)
	}
	var m delegation.Map
	if err == nil {
		m, err = apimap.Decode(built.GetMap())
	}
	if err != nil {
		return fmt.Errorf("read the map in the store: %w", err)
	}
	if here, err := rt.readBuildFindings(); err == nil && here.GetBuiltMs() == built.GetBuiltMs() {
		return nil // same build; keep any later edits to the file
	}
	rt.Log.Info("loading the map that another host of this overlord built", "built",
		time.UnixMilli(built.GetBuiltMs()).UTC().Format(time.RFC3339))
	return rt.writeMap(m, built.GetMap(), found)
}

package routes

import (
	"context"
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/text/nameset"
)

func TestHostTakesTheMapThatAnotherHostBuilt(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t, "top"), t.Context()
	s.Fleet.EnrolledSub("mid")
	put := func(text string) {
		check(t, s.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metatest.Set(ctx, tx, "map", text) }))
	}
	built := func(ms int64, text string) string {
		m := must(s.ownMap(must(delegation.Parse([]byte(text)))))
		found := &apipb.MapResponse{Map: apimap.Encode(m), BuiltMs: ms}
		return base64.StdEncoding.EncodeToString(must(proto.Marshal(found)))
	}
	wantBelow := func(when string, want ...string) {
		t.Helper()
		check(t, s.LoadStoredMap(ctx))
		var got []string
		if file := must(s.readDirectory()).File; file != nil {
			got = nameset.Subtract(file.Index.Names(), []string{"a1", "mid"})
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q are below mid; want %q", when, got, want)
		}
	}
	s.Config.Store = "shared"
	wantBelow("before the first build")
	put(built(1, "{a1, mid: {b1, low: {c1}}}"))
	s.Config.Store = ""
	wantBelow("with a store of its own")
	s.Config.Store = "shared"
	s.faults.Sweep(t, "LoadStoredMap", func() error { return s.LoadStoredMap(ctx) })
	wantBelow("after a build elsewhere", "b1", "c1", "low")
	coretest.WriteFile(t, s.Core, fileMap, "{mid: {edited}}")
	wantBelow("after an edit", "edited")
	for _, damaged := range []string{"!", "AAAA"} {
		put(damaged)
		if err := s.LoadStoredMap(ctx); err == nil || !strings.Contains(err.Error(), "read the map in the store") {
			t.Errorf("the stored map %q: %v", damaged, err)
		}
	}
	put(built(2, "{mid: {b2}}"))
	wantBelow("after the next build", "b2")
}

func TestBuildThatCannotBeKeptFails(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	m := must(delegation.Parse([]byte("{a1}")))
	finish := func(ctx context.Context, dry bool) error {
		b := &mapBuild{rt: s.Router, req: &apipb.BuildMapRequest{Dry: dry}}
		return b.finish(ctx, caller.Caller{}, m, apimap.Encode(m))
	}
	stopping := errors.New("the overlord is stopping")
	ended, end := context.WithCancelCause(t.Context())
	if end(stopping); !errors.Is(finish(ended, false), stopping) {
		t.Error("a build that was ended does not say why")
	}
	s.faults.Sweep(t, "finish", func() error { return finish(t.Context(), true) })
	for _, name := range []string{fileMapFound, fileMap} {
		path := filepath.Join(s.Dir.Path(), name)
		check(t, os.MkdirAll(filepath.Join(path, "full"), 0o700))
		wantCode(t, finish(t.Context(), false), call.Failed, name)
		check(t, os.RemoveAll(path))
		if _, err := s.ReadMap(); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s cannot be written, and the map's file gives: %v", name, err)
		}
	}
	if _, err := metatest.Get(t.Context(), s.Storage.DB, "map"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("the map in a store that no other host shares: %v; want none", err)
	}
}

func TestUnreadableFilesAreNotTakenForNoMap(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	check(t, os.Symlink(fileMap, s.MapPath()))
	if _, err := s.indexOf(nil); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a map that is a link to itself: %v", err)
	}
	check(t, os.Remove(s.MapPath()))
	coretest.WriteFile(t, s.Core, fileMap, "{a1}")
	check(t, os.Symlink(fileMapFound, s.mapFoundPath()))
	if _, err := s.byFile("*"); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("findings that are a link to themselves: %v", err)
	}
}

func TestReplacedMapIsReadAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	for _, name := range []string{"a1", "b1"} { // Size and time stay the same, as with rsync.
		coretest.WriteFile(t, s.Core, fileMap, "{"+name+"}")
		check(t, os.Chtimes(s.MapPath(), time.Unix(1, 0), time.Unix(1, 0)))
		if first, again := must(s.byFile("*")), must(s.byFile("*")); first.Names != name || again.Names != name {
			t.Errorf("the map has %s, then %s; want %s", first.Names, again.Names, name)
		}
	}
	if n := len(s.matches.kept); n != 2 {
		t.Errorf("%d matches are kept; want one for each map", n)
	}
}

func TestNamesInConflictStayBarredInAnEditedMap(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	conflicts := []*apipb.MapConflict{{Name: "listed"}, {Name: "omitted"}}
	found := &apipb.MapResponse{Map: &apipb.FleetMap{Conflicts: conflicts}}
	coretest.WriteFile(t, s.Core, fileMapFound, string(must(proto.Marshal(found))))
	coretest.WriteFile(t, s.Core, fileMap, "{a1, listed}")
	names := []string{"a1", "listed", "omitted"}
	got, _ := s.ExplainUnknown(&apipb.CallRequest{Delegate: true, Map: []byte("{a1, listed}")}, names)
	wantLines(t, "by a given map", slices.Compact(slices.Sorted(slices.Values(got))), "listed")
	got, _ = s.ExplainUnknown(&apipb.CallRequest{}, names)
	wantLines(t, "without the map", got)
	if found := must(s.byFile("*")); found.Names != "a1" || found.Conflicts != "listed,omitted" {
		t.Errorf("by the file: %v; want a1, and both conflicts", found)
	}
}

package routes

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/mapchoice"
)

// The map's files in the state directory.
const (
	fileMap      = "map"       // YAML: delegation.Save
	fileMapFound = "map.found" // findings of the last build, an encoded apipb.MapResponse
)

const maxMapFound = 512 << 20 // bytes

// mapIndex caches the contents of the map's files. The zero value is ready.
type mapIndex struct {
	mu     sync.Mutex
	stamps [2]fileStamp      // of fileMap and fileMapFound
	file   *directory.Routes // file is nil if there is no map.
	err    error             // err says why the files cannot be read. file is the last readable one then.
}

// fileStamp identifies a version of a file. The zero value means that there is no file.
type fileStamp struct {
	size  int64
	mtime time.Time
	inode uint64
}

// stampOf returns the stamp of a file, or the zero stamp if the file does not exist.
func stampOf(path string) (fileStamp, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fileStamp{}, nil
	}
	if err != nil {
		return fileStamp{}, fmt.Errorf("check the map file: %w", err)
	}
	s := fileStamp{size: info.Size(), mtime: info.ModTime()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		s.inode = st.Ino
	}
	return s, nil
}

// MapPath returns the path of the map's file.
func (rt *Router) MapPath() string { return filepath.Join(rt.Dir.Path(), fileMap) }

func (rt *Router) mapFoundPath() string { return filepath.Join(rt.Dir.Path(), fileMapFound) }

// readDirectory returns the directory, with the map's file as it is now. The error concerns only that file.
func (rt *Router) readDirectory() (*directory.Directory, error) {
	x := &rt.index
	x.mu.Lock()
	defer x.mu.Unlock()
	mapStamp, mapErr := stampOf(rt.MapPath())
	foundStamp, foundErr := stampOf(rt.mapFoundPath())
	if now := [2]fileStamp{mapStamp, foundStamp}; now != x.stamps {
		m, found, err := rt.currentMap()
		switch x.stamps, x.err = now, err; {
		case errors.Is(err, fs.ErrNotExist):
			x.file, x.err = nil, nil
		case err == nil:
			x.file = directory.NewRoutes(m, nameset.Of(apimap.Conflicts(found.GetMap())...))
		}
	}
	return rt.Directory.SetFile(x.file), cmp.Or(mapErr, foundErr, x.err)
}

// findRoutes returns the routes of a map that came with a request, or the directory's if text is empty. The choice of
// the map's file counts only if there is one.
func (rt *Router) findRoutes(text []byte, choice string) (*directory.Routes, error) {
	switch d, err := rt.readDirectory(); {
	case len(text) > 0:
		return rt.parseRoutes(text, d)
	case choice != mapchoice.File:
		return d.Live()
	case err != nil:
		return nil, err
	case d.File == nil:
		return d.Live()
	default:
		return d.ByFile()
	}
}

func (rt *Router) parseRoutes(text []byte, d *directory.Directory) (*directory.Routes, error) {
	m, err := delegation.Parse(text)
	if err == nil {
		m, err = rt.ownMap(m)
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the map sent with the request is invalid: %v", err)
	}

	barred := cmp.Or(d.File, new(directory.Routes)).Barred
	ix := m.Index(barred.List()...)
	if misrouted := d.ListMisrouted(ix); misrouted.Len() > 0 {
		ix = m.Index(barred.With(misrouted.List()...).List()...)
	}
	return &directory.Routes{Index: ix}, nil
}

// ownMap makes this overlord the root of a parsed map. It does not appear again below itself.
func (rt *Router) ownMap(m delegation.Map) (delegation.Map, error) {
	own, err := delegation.New(delegation.Node{Name: rt.Config.Name, Below: m.Self.Below})
	own.Self.Life, own.Self.Overlord = delegation.Alive, true
	own.Cuts = append(m.Cuts, own.Cuts...)
	return own, err
}

// forget invalidates the cache.
func (x *mapIndex) forget() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.stamps = [2]fileStamp{}
}

// ReadMap reads the map's file. If it is missing, the error is fs.ErrNotExist.
func (rt *Router) ReadMap() (delegation.Map, error) {
	m, err := delegation.Load(rt.MapPath())
	if err == nil {
		m, err = rt.ownMap(m)
	}
	if errors.Is(err, delegation.ErrMap) {
		err = call.Errorf(call.Failed, "%v", err) // the code of ErrMap would blame the request
	}
	return m, err
}

// readBuildFindings reads the findings of the last build. They are empty if there has been none.
func (rt *Router) readBuildFindings() (*apipb.MapResponse, error) {
	out := &apipb.MapResponse{}
	f, err := rt.Dir.Root().Open(fileMapFound)
	if errors.Is(err, fs.ErrNotExist) {
		return out, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the results of the last map build: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxMapFound))
	if err == nil {
		err = proto.Unmarshal(b, out)
	}
	if err != nil {
		return nil, call.Errorf(call.Failed, "read %s: %v; rebuild the map: dominion map build", rt.mapFoundPath(), err)
	}
	return out, nil
}

package routes

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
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
	stamps [2]FileStamp // of fileMap and fileMapFound
	index  *delegation.Index
	barred []string // names that the last build found with different keys

	known *delegation.Map // It is the map with its findings; nil until loadKnownMap reads it.
	live  *liveMap        // It is nil without ephemeral machines.
}

// FileStamp identifies a version of a file. The zero value means that there is no file.
type FileStamp struct {
	size  int64
	mtime time.Time
	inode uint64
}

// StampOf returns the stamp of a file, or the zero stamp if the file does not exist.
func StampOf(path string) (FileStamp, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return FileStamp{}, nil
	}
	if err != nil {
		return FileStamp{}, fmt.Errorf("look at the map: %w", err)
	}
	s := FileStamp{size: info.Size(), mtime: info.ModTime()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		s.inode = st.Ino
	}
	return s, nil
}

// MapPath returns the path of the map's file.
func (rt *Router) MapPath() string { return filepath.Join(rt.Dir.Path(), fileMap) }

func (rt *Router) mapFoundPath() string { return filepath.Join(rt.Dir.Path(), fileMapFound) }

// fleetIndex returns the index of this overlord's map, and reloads it if the files have changed. Names
// that the last build found with different keys are not routed. Without a map the error has code NotFound.
func (rt *Router) fleetIndex() (*delegation.Index, error) {
	rt.index.mu.Lock()
	defer rt.index.mu.Unlock()
	if err := rt.freshIndex(); err != nil {
		return nil, err
	}
	if rt.index.index == nil {
		return nil, errNoMap()
	}
	if live, err := rt.findLiveMap(); err != nil {
		return nil, err
	} else if live != nil {
		return live.index, nil
	}
	return rt.index.index, nil
}

// knownMap returns the map with the findings of its build, and its index. Without a map the index is nil.
func (rt *Router) knownMap() (delegation.Map, *delegation.Index, error) {
	rt.index.mu.Lock()
	defer rt.index.mu.Unlock()
	if err := rt.freshIndex(); err != nil || rt.index.index == nil {
		return delegation.Map{}, nil, err
	}
	if err := rt.loadKnownMap(); err != nil {
		return delegation.Map{}, nil, err
	}
	if live, err := rt.findLiveMap(); err != nil {
		return delegation.Map{}, nil, err
	} else if live != nil {
		return live.known, live.index, nil
	}
	return *rt.index.known, rt.index.index, nil
}

// loadKnownMap sets rt.index.known. The caller holds rt.index.mu.
func (rt *Router) loadKnownMap() error {
	if rt.index.known != nil {
		return nil
	}
	m, _, err := rt.currentMap()
	if err == nil {
		rt.index.known = &m
	}
	return err
}

func errNoMap() error {
	return call.Errorf(call.NotFound, "this overlord has no map yet; make one with: dominion map build")
}

// indexOf returns the index of a map that came with a request, or fleetIndex if text is empty.
func (rt *Router) indexOf(text []byte) (*delegation.Index, error) {
	if len(text) == 0 {
		return rt.fleetIndex()
	}
	m, err := delegation.Parse(text)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the map that came with the request: %v", err)
	}
	if m, err = rt.ownMap(m); err != nil {
		return nil, call.Errorf(call.Invalid, "the map that came with the request: %v", err)
	}
	rt.index.mu.Lock()
	defer rt.index.mu.Unlock()
	if err := rt.freshIndex(); err != nil {
		rt.Log.Warn("own map not read; conflicts are those known before", "error", err)
	}
	return m.Index(rt.index.barred...), nil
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
	x.stamps = [2]FileStamp{}
}

// freshIndex reloads the files if they have changed. The caller holds rt.index.mu.
func (rt *Router) freshIndex() error {
	var now [2]FileStamp
	for i, path := range []string{rt.MapPath(), rt.mapFoundPath()} {
		var err error
		if now[i], err = StampOf(path); err != nil {
			return err
		}
	}
	if now == rt.index.stamps {
		return nil
	}
	found, err := rt.readBuildFindings()
	if err != nil {
		return err
	}
	barred := apimap.Conflicts(found.GetMap())
	rt.index.barred = barred
	var index *delegation.Index
	if now[0] != (FileStamp{}) {
		m, err := rt.ReadMap()
		if err != nil {
			return err
		}
		index = m.Index(barred...)
	}
	rt.index.stamps, rt.index.index, rt.index.known = now, index, nil
	return nil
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
		return nil, fmt.Errorf("read the findings of the map's build: %w", err)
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

// MachinesBelow returns the machines that the map has below a sub-overlord, or nil without a map.
func (rt *Router) MachinesBelow(sub string) []string {
	m, err := rt.ReadMap()
	if err != nil {
		return nil
	}
	names := make(map[string]bool)
	for path, n := range m.All() {
		if n.Name != sub && slices.Contains(path, sub) {
			names[n.Name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

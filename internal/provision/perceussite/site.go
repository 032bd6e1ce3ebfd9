package perceussite

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/internal/provision/nodescript"
)

// Site is a saved master of Perceus.
type Site struct {
	Dir       string // its state directory, without links
	Nodes     []Node
	HasConfig bool // HasConfig reports whether its perceus.conf was found.
	// Menus has the boot menus that are not carried over, each with the nodes that may have used it.
	Menus []Difference

	root string // the master's /, or the copy of it; empty: only the state directory was saved
	keys []Key  // the settings that nobody has claimed
}

// usualPlaces lists where a master has its state directory.
func usualPlaces() []string {
	return []string{"/usr/local/var/lib/perceus", "/usr/var/lib/perceus", "/var/lib/perceus"}
}

// Open finds the state directory: dir itself, or the usual place in a copy of the master's /. It marks the
// nodes that Perceus booted from their disks.
func Open(dir string, nodes []Node) (*Site, error) {
	abs, err := filepath.Abs(dir)
	if err == nil {
		_, err = os.Stat(abs)
	}
	if err != nil {
		return nil, fmt.Errorf("open the state directory of Perceus: %w", err)
	}
	places := append(usualPlaces(), "")
	slices.Reverse(places)
	at := slices.IndexFunc(places, func(place string) bool { return exists(filepath.Join(abs, place, scripts)) })
	if at < 0 {
		return nil, fmt.Errorf("%s has neither nodescripts nor var/lib/perceus/nodescripts; specify the state "+
			"directory of Perceus", dir)
	}

	s := &Site{Nodes: nodes, root: findRoot(abs + places[at])}
	if s.Dir, err = filepath.EvalSymlinks(abs + places[at]); err != nil {
		return nil, err
	}
	if s.root != "" {
		if s.root, err = filepath.EvalSymlinks(s.root); err != nil {
			return nil, err
		}
		if err := s.readConfig(); err != nil {
			return nil, err
		}
	}
	return s, s.readMenus()
}

// findRoot returns the master's / above its state directory, or "" if the path does not show it.
func findRoot(statedir string) (root string) {
	for _, place := range usualPlaces() {
		above, ok := strings.CutSuffix(filepath.Clean(statedir), place)
		if !ok {
			continue
		}
		if root == "" || exists(above+nodescript.EtcDir) {
			root = above + "/"
		}
	}
	return root
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// Folders of a state directory.
const (
	scripts  = "nodescripts"
	capsules = "vnfs"
)

// maxText limits a script or a setting that is read into memory, in bytes.
const maxText = 16 << 20

// read returns the start of a file of the site.
func (s *Site) read(name string) ([]byte, error) {
	name, _, err := s.resolve(name)
	if err != nil {
		return nil, err
	}
	return readStart(name)
}

func readStart(name string) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would wait for its writer
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxText))
}

// maxLinks limits the symbolic links on the way to a file, as in path_resolution(7).
const maxLinks = 40

// resolve follows the links in an absolute path as the old master did. A loop counts as a missing file.
func (s *Site) resolve(name string) (string, fs.FileInfo, error) {
	at, rest := "/", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		info, err := os.Lstat(next)
		if errors.Is(err, syscall.ENOTDIR) || links > maxLinks {
			err = &fs.PathError{Op: "follow", Path: name, Err: fs.ErrNotExist}
		}
		if err != nil {
			return "", nil, err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			at = next
			continue
		}
		to, err := os.Readlink(next)
		if err != nil {
			return "", nil, err
		}
		if links++; filepath.IsAbs(to) {
			at, to = "/", s.here(to)
		}
		rest = slices.Concat(strings.Split(to, "/"), rest)
	}
	info, err := os.Lstat(at)
	return at, info, err
}

// here translates an absolute path of the old master. Its state directory was PREFIX/lib/perceus.
func (s *Site) here(old string) string {
	old = filepath.Clean(old)
	if _, ok := below(s.Dir, old); ok {
		return old
	}
	if _, rest, ok := strings.Cut(old+"/", "/var/lib/perceus/"); ok {
		return filepath.Join(s.Dir, rest)
	}
	if _, rest, ok := strings.Cut(old, "/perceus/"); ok && !strings.HasPrefix(old, "/etc/") {
		if _, err := os.Lstat(filepath.Join(s.Dir, rest)); err == nil {
			return filepath.Join(s.Dir, rest)
		}
	}
	return filepath.Join("/", s.root, old)
}

// below returns a path relative to a folder that contains it.
func below(dir, name string) (string, bool) {
	if name == dir {
		return ".", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

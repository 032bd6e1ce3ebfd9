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

	"dominion/internal/provision/nodefile"
	"dominion/internal/text/lazyregexp"
)

// Site is a saved master of Perceus.
type Site struct {
	Dir   string // its state directory, without links
	Nodes []Node
	root  string // the master's /, or the copy of it
}

// Open finds the state directory: dir itself, or the usual place in a copy of the master's /. It marks the
// nodes that Perceus booted from their disks.
func Open(dir string, nodes []Node) (*Site, error) {
	abs, err := filepath.Abs(dir)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	if err != nil {
		return nil, fmt.Errorf("open the state directory of Perceus: %w", err)
	}
	s := &Site{Nodes: nodes, root: "/"}
	for _, usual := range []string{"", "/var/lib/perceus", "/usr/var/lib/perceus", "/usr/local/var/lib/perceus"} {
		if s.root = abs; usual == "" {
			s.root = "/"
		}
		s.Dir = filepath.Join(abs, usual)
		if _, err := os.Lstat(filepath.Join(s.Dir, scripts)); err == nil {
			s.Dir, err = filepath.EvalSymlinks(s.Dir)
			return s, errors.Join(err, s.markLocal())
		}
	}
	return nil, fmt.Errorf("%s has neither nodescripts nor var/lib/perceus/nodescripts; specify the state directory "+
		"of Perceus", dir)
}

// Folders of a state directory.
const (
	scripts  = "nodescripts"
	capsules = "vnfs"
)

// bootsLocal matches the menu that perceus node set boot local writes.
var bootsLocal = lazyregexp.New(`(?mi)^\s*default\s+local\s*$`)

func (s *Site) markLocal() error {
	for _, n := range s.Nodes {
		menu, err := s.read(s.Dir + "/tftp/pxelinux.cfg/01-" + strings.ReplaceAll(n.Cards[0].MAC.String(), ":", "-"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the boot menu of %s: %w", n.Name, err)
		}
		if bootsLocal().Match(menu) {
			n.Fields[nodefile.Boot] = "local"
		}
	}
	return nil
}

// Setting returns a value of perceus.conf, or "" if the key or the file is missing.
func (s *Site) Setting(key string) (value string) {
	text, _ := s.read(filepath.Join(s.root, "etc/perceus/perceus.conf")) // a saved state directory has none
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if k, v, _ := strings.Cut(line, "="); strings.TrimSpace(k) == key {
			v, _, _ = strings.Cut(v, ",")
			value = strings.Trim(v, " \t\r\n\"'")
		}
	}
	return value
}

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
	return filepath.Join(s.root, old)
}

// below returns a path relative to a folder that contains it.
func below(dir, name string) (string, bool) {
	if name == dir {
		return ".", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

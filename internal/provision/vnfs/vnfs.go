// Package vnfs stores capsules. A capsule is what a node boots and runs, in its own directory below
// STATEDIR/vnfs. STATEDIR is the one of provisioning, so nodes fetch its files as vnfs/NAME/FILE.
//
// A capsule has these optional files, and any others that its author added:
//
//	rootfs.tar.gz    or another rootfs.tar*, rootfs.squashfs, vnfs.img: the root file system
//	rootfs.manifest  what a node must find after it has unpacked rootfs.tar.gz
//	kernel           what its nodes boot to be provisioned
//	initramfs        likewise: it holds provisiond and the modules of that kernel
//	kernel_args      further arguments for that kernel
//	nodescripts/     STATE/FILE: node scripts that apply to nodes with this capsule
//
// Import first reads a directory, a tar or the layers of a container image into a tree in memory. It packs a root
// file system in the format of package rootfs, and copies a capsule file by file.
//
// Perceus's capsules (.vnfs, a bzip2 tar) hold programs (mount, configure, install …). These are kept but
// never run.
package vnfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision/vnfs/rootfs"
)

// Names within STATEDIR.
const (
	folder  = "vnfs"
	scripts = "nodescripts"
	temp    = ".new-" // the prefix of incomplete directories and files
)

// MaxName is the longest name of a capsule, in bytes.
const MaxName = 64

// Errors that a user can correct. They are wrapped with details.
var (
	ErrName       = errors.New("not a valid capsule name")
	ErrExists     = errors.New("a capsule with this name already exists")
	ErrNone       = errors.New("capsule not found")
	ErrSource     = errors.New("neither a capsule nor a root file system")
	ErrUnbootable = errors.New("the image cannot boot")
)

// CheckName checks the name of a capsule: at most MaxName letters, digits, "-", "_" and ".", not beginning
// with "." or "-". The error wraps ErrName.
func CheckName(name string) error {
	ok := name != "" && len(name) <= MaxName && name[0] != '.' && name[0] != '-' &&
		strings.Trim(name, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_.") == ""
	if !ok {
		return fmt.Errorf("%.80q is %w: use at most %d letters, digits, \"-\", \"_\" and \".\", and begin with a "+
			"letter, a digit or \"_\"", name, ErrName, MaxName)
	}
	return nil
}

// Capsule describes one capsule. Paths are relative to STATEDIR, as getfile takes them, and empty if the
// file is missing.
type Capsule struct {
	Name      string
	Kernel    string
	Initramfs string
	Image     string
	Manifest  string
	Scripts   []string // STATE/FILE of its node scripts, sorted
	Size      int64    // bytes of its files
	Made      time.Time
}

// Store holds the capsules of one STATEDIR. Several may be changed concurrently. A capsule appears and
// disappears atomically.
type Store struct {
	root      *os.Root
	dir       string
	isScratch bool // isScratch reports whether its files need not survive a crash.
}

// Open opens the capsules below an existing directory.
func Open(statedir string) (*Store, error) {
	dir, err := filepath.Abs(statedir)
	if err != nil {
		return nil, fmt.Errorf("open the provisioning state directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("open the provisioning state directory: %w", err)
	}
	return &Store{root: root, dir: dir}, nil
}

// Dir returns STATEDIR.
func (s *Store) Dir() string { return s.dir }

// Close closes the directory.
func (s *Store) Close() error { return s.root.Close() }

// names lists a directory. A missing one is empty.
func (s *Store) names(dir string) ([]string, error) {
	entries, err := fs.ReadDir(s.root.FS(), dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// List returns all capsules, by name.
func (s *Store) List() ([]Capsule, error) {
	names, err := s.Names()
	if err != nil {
		return nil, err
	}
	var out []Capsule
	for _, name := range names {
		c, err := s.Get(name)
		if errors.Is(err, ErrNone) { // gone meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// Names returns the sorted names of all capsules, without reading their contents.
func (s *Store) Names() ([]string, error) {
	entries, err := fs.ReadDir(s.root.FS(), folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list capsules: %w", err)
	}
	var out []string
	for _, e := range entries {
		if e.IsDir() && CheckName(e.Name()) == nil {
			out = append(out, e.Name())
		}
	}
	return out, nil
}

// Get returns one capsule. The error wraps ErrName or ErrNone.
func (s *Store) Get(name string) (Capsule, error) {
	if err := CheckName(name); err != nil {
		return Capsule{}, err
	}
	at := path.Join(folder, name)
	info, err := s.root.Lstat(at)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return Capsule{}, fmt.Errorf("%q: %w", name, ErrNone)
	}
	if err != nil {
		return Capsule{}, fmt.Errorf("read capsule %q: %w", name, err)
	}
	c := Capsule{Name: name, Made: info.ModTime()}
	err = s.walk(at, func(p string, info fs.FileInfo) error {
		if info.Mode().IsRegular() {
			c.Size += info.Size()
		}
		c.take(strings.TrimPrefix(p, at+"/"))
		return nil
	})
	if err != nil {
		return Capsule{}, fmt.Errorf("read capsule %q: %w", name, err)
	}
	slices.Sort(c.Scripts)
	return c, nil
}

// Files with a role. The first of imageNames that exists is the image.
const (
	kernelName    = "kernel"
	initramfsName = "initramfs"
	perceusKernel = "vmlinuz" // in a Perceus capsule, for kexec; it cannot provision a node
	perceusImage  = "vnfs.img"
	squashfsImage = "rootfs.squashfs"
	rootFolder    = "rootfs" // in a Perceus capsule, the tree that vnfs.img is built from
)

var imageNames = []string{
	rootfs.ImageName, "rootfs.tar.zst", "rootfs.tar.xz", "rootfs.tar", squashfsImage, perceusImage,
}

// ListParts returns the names by which a capsule is recognised. It has at least one of them.
func ListParts() []string {
	return slices.Concat(imageNames, []string{kernelName, initramfsName, scripts, perceusKernel})
}

// IsHere reports whether a folder of STATEDIR has a capsule's image or node scripts.
func IsHere(statedir *os.Root, dir string) bool {
	return slices.ContainsFunc(append([]string{scripts}, imageNames...), func(name string) bool {
		_, err := statedir.Stat(path.Join(dir, name))
		return err == nil
	})
}

// take records a file of the capsule.
func (c *Capsule) take(file string) {
	at := path.Join(folder, c.Name, file)
	switch rank, had := slices.Index(imageNames, file), slices.Index(imageNames, path.Base(c.Image)); {
	case file == kernelName:
		c.Kernel = at
	case file == initramfsName:
		c.Initramfs = at
	case file == rootfs.ManifestName:
		c.Manifest = at
	case rank >= 0 && (had < 0 || rank < had):
		c.Image = at
	}
	if rest, ok := strings.CutPrefix(file, scripts+"/"); ok && strings.Count(rest, "/") == 1 {
		c.Scripts = append(c.Scripts, rest)
	}
}

// link makes the capsule's node scripts apply to its nodes.
func (s *Store) link(c Capsule) error {
	for _, script := range c.Scripts {
		state, file := path.Split(script)
		dir := path.Join(scripts, state, folder, c.Name)
		if err := s.root.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("link the node scripts of capsule %q: %w", c.Name, err)
		}
		at, to := path.Join(dir, file), linkTo(c.Name, script)
		if had, err := s.root.Readlink(at); err == nil && had == to {
			continue
		}
		if err := s.root.Symlink(to, at); err != nil {
			return fmt.Errorf("link the node scripts of capsule %q: %w", c.Name, err)
		}
	}
	return nil
}

// linkTo returns the link target of a capsule's script, relative to nodescripts/STATE/vnfs/NAME.
func linkTo(name, script string) string {
	return path.Join("../../../..", folder, name, scripts, script)
}

// unlink removes the links into a capsule. It returns the other files in their folders, which stay.
func (s *Store) unlink(name string) (stays []string, err error) {
	states, err := s.names(scripts)
	if err != nil {
		return nil, fmt.Errorf("unlink the node scripts of capsule %q: %w", name, err)
	}
	for _, state := range states {
		dir := path.Join(scripts, state, folder, name)
		files, err := s.names(dir)
		if err != nil {
			return stays, fmt.Errorf("unlink the node scripts of capsule %q: %w", name, err)
		}
		kept := 0
		for _, file := range files {
			at := path.Join(dir, file)
			to, err := s.root.Readlink(at)
			if err != nil || !s.leadsInto(dir, to, name) {
				stays = append(stays, at)
				kept++
				continue
			}
			if err := s.root.Remove(at); err != nil {
				return stays, fmt.Errorf("unlink the node scripts of capsule %q: %w", name, err)
			}
		}
		if kept == 0 && len(files) > 0 {
			if err := s.root.Remove(dir); err != nil {
				return stays, fmt.Errorf("unlink the node scripts of capsule %q: %w", name, err)
			}
		}
	}
	return stays, nil
}

// leadsInto reports whether a link in dir leads into a capsule. Perceus's links are absolute.
func (s *Store) leadsInto(dir, to, name string) bool {
	if path.IsAbs(to) {
		rest, ok := strings.CutPrefix(path.Clean(to), s.dir+"/")
		return ok && strings.HasPrefix(rest, folder+"/"+name+"/")
	}
	return strings.HasPrefix(path.Join(dir, to), folder+"/"+name+"/")
}

// Delete removes a capsule and the links to its scripts. It returns the node scripts for this capsule that
// were not part of it, which stay.
func (s *Store) Delete(name string) (stays []string, err error) {
	if _, err := s.Get(name); err != nil {
		return nil, err
	}
	gone := path.Join(folder, temp+randomText())
	if err := s.root.Rename(path.Join(folder, name), gone); err != nil { // nodes see all of it, or nothing
		return nil, fmt.Errorf("delete capsule %q: %w", name, err)
	}
	stays, err = s.unlink(name)
	if rest := s.root.RemoveAll(gone); rest != nil {
		err = errors.Join(err, fmt.Errorf("delete capsule %q: %w", name, rest))
	}
	return stays, err
}

// claim creates a temporary directory for a new capsule. end moves it into place if keep is set, and
// otherwise removes it.
func (s *Store) claim(name string) (at string, end func(keep bool) error, err error) {
	if err := CheckName(name); err != nil {
		return "", nil, err
	}
	if _, err := s.root.Lstat(path.Join(folder, name)); err == nil {
		return "", nil, fmt.Errorf("%q: %w", name, ErrExists)
	}
	at = path.Join(folder, temp+randomText())
	if err := s.root.MkdirAll(at, 0o755); err != nil {
		return "", nil, fmt.Errorf("create capsule %q: %w", name, err)
	}
	return at, func(keep bool) error {
		if !keep {
			return s.root.RemoveAll(at)
		}
		// rename(2) does not replace a directory that is not empty.
		if err := s.root.Rename(at, path.Join(folder, name)); err != nil {
			if errors.Is(err, fs.ErrExist) {
				err = fmt.Errorf("%q: %w", name, ErrExists)
			}
			return errors.Join(err, s.root.RemoveAll(at))
		}
		return nil
	}, nil
}

// Clone copies a capsule.
func (s *Store) Clone(ctx context.Context, name, to string) (Capsule, error) {
	if _, err := s.Get(name); err != nil {
		return Capsule{}, err
	}
	at, end, err := s.claim(to)
	if err != nil {
		return Capsule{}, err
	}
	if err := s.copyTree(ctx, path.Join(folder, name), at); err != nil {
		return Capsule{}, errors.Join(fmt.Errorf("clone capsule %q: %w", name, err), end(false))
	}
	return s.finish(to, end)
}

// finish puts a new capsule in its place and links its scripts.
func (s *Store) finish(name string, end func(keep bool) error) (Capsule, error) {
	if err := end(true); err != nil {
		return Capsule{}, fmt.Errorf("create capsule %q: %w", name, err)
	}
	c, err := s.Get(name)
	if err != nil {
		return c, err
	}
	return c, s.link(c)
}

package boot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Root is the absolute path of an installed system, or of a directory with unpacked kernel packages.
// Symbolic links in it are followed as in a chroot.
type Root string

// maxLinks is the limit of Linux on the symbolic links in one path.
const maxLinks = 40

// modulesDir holds one directory for each kernel version.
const modulesDir = "/lib/modules"

// resolve returns the path on this host for an absolute path in the root. Unpacked packages lack the link
// from /lib to /usr/lib, so a file that is missing in one of the two is looked up in the other.
func (r Root) resolve(name string) (string, fs.FileInfo, error) {
	at, rest, tried := "/", strings.Split(name, "/"), map[string]bool{}
	for links := 0; len(rest) > 0; {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		if next == "/" {
			at = next // the root itself may be a link
			continue
		}
		info, err := os.Lstat(r.join(next))
		if errors.Is(err, fs.ErrNotExist) && usrTwin(next) != "" {
			if twin := usrTwin(next) + "/" + strings.Join(rest, "/"); !tried[path.Clean(twin)] {
				at, rest, tried[path.Clean(twin)] = "/", strings.Split(twin, "/"), true
				continue
			}
		}
		if err != nil {
			return "", nil, err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			at = next
			continue
		}
		if links++; links > maxLinks {
			return "", nil, &fs.PathError{Op: "open", Path: r.join(name), Err: syscall.ELOOP}
		}
		to, err := os.Readlink(r.join(next))
		if err != nil {
			return "", nil, err
		}
		if path.IsAbs(to) {
			at, to = "/", strings.TrimPrefix(to, string(r)+"/") // the prefix is in links made outside the chroot
		}
		rest = append(strings.Split(to, "/"), rest...)
	}
	info, err := os.Stat(r.join(at))
	return r.join(at), info, err
}

func (r Root) join(name string) string { return filepath.Join(string(r), name) }

// usrTwin returns /usr/lib/X for /lib/X and the reverse. It returns "" for other paths.
func usrTwin(name string) string {
	switch {
	case strings.HasPrefix(name+"/", "/lib/"):
		return "/usr" + name
	case strings.HasPrefix(name+"/", "/usr/lib/"):
		return strings.TrimPrefix(name, "/usr")
	}
	return ""
}

// file is resolve for a regular file.
func (r Root) file(name string) (string, error) {
	host, info, err := r.resolve(name)
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", host)
	}
	return host, err
}

// text returns the content of a file. A missing file is empty.
func (r Root) text(name string) (string, error) {
	host, err := r.file(name)
	if isMissing(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	b, err := readLimited(host)
	return string(b), err
}

// list returns the entries of a directory and of its twin below /usr, sorted by name. A missing directory
// is empty.
func (r Root) list(dir string) ([]fs.DirEntry, error) {
	var all []fs.DirEntry
	for _, name := range []string{dir, usrTwin(dir)} {
		if name == "" {
			continue
		}
		host, info, err := r.resolve(name)
		if isMissing(err) || err == nil && !info.IsDir() {
			continue
		}
		if err != nil {
			return nil, err
		}
		entries, err := os.ReadDir(host)
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	slices.SortStableFunc(all, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return slices.CompactFunc(all, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }), nil
}

func (r Root) isDir(name string) bool {
	_, info, err := r.resolve(name)
	return err == nil && info.IsDir()
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
}

// Versions returns the versions of the kernels in the root. A removed kernel often leaves its directory
// behind, so directories without the kernel's own modules count only if there are no others.
func (r Root) Versions() ([]string, error) {
	entries, err := r.list(modulesDir)
	if err != nil {
		return nil, fmt.Errorf("find the kernel: %w", err)
	}
	var all, complete []string
	for _, e := range entries {
		if r.HasVersion(e.Name()) {
			all = append(all, e.Name())
		}
		if r.HasModules(e.Name()) {
			complete = append(complete, e.Name())
		}
	}
	if len(complete) > 0 {
		return complete, nil
	}
	if len(all) == 0 && !r.isDir(modulesDir) {
		return nil, fmt.Errorf("find the kernel: %s has neither lib/modules nor usr/lib/modules; unpack a kernel "+
			"package there, or specify a different --root", r)
	}
	return all, nil
}

// HasVersion reports whether the root has a directory of modules for a kernel version.
func (r Root) HasVersion(version string) bool {
	return isVersion(version) && r.isDir(path.Join(modulesDir, version))
}

// HasModules reports whether the root has a kernel's own modules, and not only what a removed kernel leaves behind.
func (r Root) HasModules(version string) bool {
	return r.isDir(path.Join(modulesDir, version, "kernel"))
}

func isVersion(s string) bool { return word(s, ".-_+~^") && s[0] != '.' }

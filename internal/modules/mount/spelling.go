package mount

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/internal/modules/mountinfo"
)

const maxLinks = 40 // in one path, as in path_resolution(7)

// clean returns the shortest spelling of an absolute path. Other words stay as they are.
func clean(name string) string {
	if !path.IsAbs(name) {
		return name
	}
	return path.Clean(name)
}

// sameSource reports whether two words name one device or export.
func sameSource(a, b string) bool {
	resolve := func(source string) string {
		if tag, value, _ := strings.Cut(source, "="); isTagSource(source) { // udev's name of the device
			source = "/dev/disk/by-" + strings.ToLower(tag) + "/" + strings.NewReplacer(" ", `\x20`, "/", `\x2f`).Replace(strings.Trim(value, `"'`))
		}
		if strings.HasPrefix(source, "/dev/") {
			if device, err := filepath.EvalSymlinks(source); err == nil {
				return device
			}
		}
		return path.Clean(source)
	}
	_, withoutHelper, hasHelper := strings.Cut(b, "#") // The kernel shows sshfs#host:/srv as host:/srv.
	isSameWithoutHelper := hasHelper && resolve(a) == resolve(withoutHelper)
	return resolve(a) == resolve(b) || isSameWithoutHelper
}

// isLoopOf reports whether device is a loop device for an image file.
func isLoopOf(device, image string) bool {
	name, ok := strings.CutPrefix(device, "/dev/loop")
	if !ok {
		return false
	}
	backing, err := os.ReadFile("/sys/block/loop" + name + "/loop/backing_file")
	if err != nil {
		return false
	}
	image, err = filepath.EvalSymlinks(image)
	return err == nil && image == strings.TrimSuffix(string(backing), "\n")
}

// points maps each mount point to whether its file system is local.
type points map[string]bool

func readPoints() (points, error) {
	mounts, err := mountinfo.Read()
	all := points{}
	for _, m := range mounts {
		all[m.Point] = strings.HasPrefix(m.Source, "/dev/") && m.Source != "/dev/fuse" || slices.Contains([]string{"tmpfs", "overlay", "zfs"}, m.Type)
	}
	return all, err
}

// resolve cleans a path and follows its symbolic links. The path need not exist.
func (p points) resolve(name string) string {
	name = clean(name)
	for range maxLinks {
		next, ok := p.followFirst(name)
		if !ok {
			break
		}
		name = next
	}
	return name
}

// followFirst replaces the first link in a clean path. It touches no remote file system, because the
// server may be down. It follows no link of another user, who could point it at any entry.
func (p points) followFirst(name string) (string, bool) {
	for end := 2; path.IsAbs(name) && end <= len(name); end++ {
		if end < len(name) && name[end] != '/' {
			continue
		}
		at := name[:end]
		if local, mounted := p[at]; mounted && !local {
			break
		}
		info, err := os.Lstat(at)
		if err != nil {
			break
		}
		if info.IsDir() {
			continue
		}
		target, err := os.Readlink(at)
		if st, ok := info.Sys().(*syscall.Stat_t); err != nil || !ok || st.Uid != 0 && int(st.Uid) != os.Geteuid() {
			break
		}
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(at), target)
		}
		return path.Join(target, name[end:]), true
	}
	return "", false
}

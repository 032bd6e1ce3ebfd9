package mount

import (
	"os"
	"path"
	"path/filepath"
	"strings"
)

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

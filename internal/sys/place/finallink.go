package place

import (
	"fmt"
	"strings"
)

// CheckFinalLink is for a file that is to be written at p, which Follow has found for name. It returns the real path if
// name is a symbolic link, and otherwise "". It refuses a link from elsewhere to a file of the system.
func (p *Place) CheckFinalLink(name string) (realPath string, _ error) {
	link := ResolvePath(name, Open)
	if link == p.path {
		return "", nil
	}
	if info, err := p.Lstat(); err == nil && info.IsDir() {
		return p.path, nil
	}

	if owner := nameSystemArea(p.path); owner != "" && owner != nameSystemArea(link) {
		return "", fmt.Errorf("%s is a symbolic link to %s, which %s; to replace the link, remove it first with "+
			"file.remove; to overwrite that file, give its own path", link, p.path, owner)
	}
	return p.path, nil
}

// nameSystemArea says why a write to a path would not last, or returns "".
func nameSystemArea(name string) string {
	switch {
	case strings.HasPrefix(name, "/usr/") && !strings.HasPrefix(name, "/usr/local/"):
		return "belongs to a package"
	case strings.HasPrefix(name, "/run/"):
		return "is generated at each boot"
	}
	return ""
}

package perceussite

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"dominion/internal/provision/nodefile"
	"dominion/internal/text/lazyregexp"
)

const menuDir = "tftp/pxelinux.cfg/"

// addressMenu matches the menus that pxelinux finds by a machine's IP address or UUID.
var addressMenu = lazyregexp.New(`^([0-9A-F]{1,8}|[0-9a-f-]{36})$`)

// readMenus marks the nodes that Perceus booted from their disks, and fills Site.Menus.
func (s *Site) readMenus() error {
	dir, _, err := s.resolve(s.Dir + "/" + menuDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var names []string
	if err == nil {
		names, err = fs.Glob(os.DirFS(dir), "*")
	}
	if err != nil {
		return fmt.Errorf("read the boot menus: %w", err)
	}

	var found differences
	claimed := make(map[string]bool)
	byAddress := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !addressMenu().MatchString(name)
	})
	for _, n := range s.Nodes {
		name := "01-" + strings.ReplaceAll(n.Cards[0].MAC.String(), ":", "-")
		if _, hasOwn := slices.BinarySearch(names, name); !hasOwn {
			name = "default"
			for _, other := range byAddress {
				claimed[other] = true
				found.add(n.Name, menuDir+other+" may apply, but is not carried over")
			}
		}
		menu, err := s.read(dir + "/" + name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the boot menu of %s: %w", n.Name, err)
		}
		claimed[name] = true
		switch label := findDefaultLabel(string(menu)); label {
		case "local":
			n.Fields[nodefile.Boot] = "local"
		case "", "perceus", "perceus-debug":
		default:
			found.add(n.Name, fmt.Sprintf("%s boots the entry %.40q, which is not carried over", menuDir+name, label))
		}
	}
	s.Menus = found.all
	for _, name := range names {
		if !claimed[name] {
			s.Menus = append(s.Menus, Difference{Reason: menuDir + name + " is not the menu of any node"})
		}
	}
	return nil
}

// findDefaultLabel returns the entry that pxelinux boots if nobody presses a key, or "" if the menu has none.
func findDefaultLabel(menu string) string {
	var named, onTimeout, marked, first, current string
	for line := range strings.Lines(strings.ToLower(menu)) {
		words := append(strings.Fields(line), "", "")
		switch words[0] {
		case "default":
			named = words[1]
		case "ontimeout":
			onTimeout = words[1]
		case "label":
			current = words[1]
			first = cmp.Or(first, current)
		case "menu":
			if words[1] == "default" {
				marked = current
			}
		}
	}
	if named != "" && !strings.HasSuffix(named, ".c32") { // A .c32 program displays the menu.
		return named
	}
	return cmp.Or(onTimeout, marked, first)
}

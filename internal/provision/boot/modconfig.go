package boot

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// directive is one line of depmod.d or modprobe.d.
type directive struct {
	file  string
	words []string // at least two
}

// directives reads the files of a directory such as modprobe.d in kmod's order: by name, and a file in /etc
// hides one of the same name elsewhere.
func (r Root) directives(dir string) ([]directive, error) {
	files := map[string]string{}
	for _, parent := range []string{"/lib", "/usr/local/lib", "/etc"} {
		entries, err := r.list(path.Join(parent, dir))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, err)
		}
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".conf") && !e.IsDir() {
				files[e.Name()] = path.Join(parent, dir, e.Name())
			}
		}
	}
	var all []directive
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if _, info, err := r.resolve(files[name]); err == nil && !info.Mode().IsRegular() {
			continue // a link to /dev/null switches a file off
		}
		text, err := r.text(files[name])
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, err)
		}
		all = append(all, parseDirectives(files[name], text)...)
	}
	return all, nil
}

func parseDirectives(file, text string) []directive {
	var all []directive
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		if words := strings.Fields(line); len(words) > 1 && words[0][0] != '#' {
			all = append(all, directive{file, words})
		}
	}
	return all
}

// inTree stands in a search order for all directories that the order does not name.
const inTree = "built-in"

// searchOrder chooses among the files of one module as depmod does (depmod.d(5)).
type searchOrder struct {
	dirs      []string          // the first wins
	overrides map[string]string // module to directory
	excluded  []string          // names of directories
}

func newSearchOrder(config []directive, version string) searchOrder {
	o := searchOrder{overrides: map[string]string{}, excluded: []string{"build", "source"}}
	for _, d := range config {
		switch w := d.words; {
		case w[0] == "search":
			o.dirs = append(o.dirs, w[1:]...)
		case w[0] == "exclude":
			o.excluded = append(o.excluded, w[1:]...)
		case w[0] == "override" && len(w) > 3:
			if matches, _ := regexp.MatchString(w[2], version); matches || w[2] == "*" { // a bad pattern matches nothing
				o.overrides[canonical(w[1])] = w[3]
			}
		}
	}
	if len(o.dirs) == 0 { // unpacked packages have no configuration; the distributions agree on this much
		o.dirs = []string{"updates", "extra", inTree, "weak-updates"}
	}
	return o
}

// rank returns the place of a module's file in the order. The lowest wins.
func (o searchOrder) rank(name, file string) int {
	if dir, ok := o.overrides[name]; ok && strings.HasPrefix(file, path.Clean(dir)+"/") {
		return -1
	}
	if i := slices.IndexFunc(o.dirs, func(dir string) bool { return strings.HasPrefix(file, path.Clean(dir)+"/") }); i >= 0 {
		return i
	}
	if i := slices.Index(o.dirs, inTree); i >= 0 {
		return i
	}
	return len(o.dirs)
}

// modprobeConfig returns the root's options and blacklist for the packed modules. Modules that the user
// named are never blacklisted.
func (c *catalog) modprobeConfig(named []string) []byte {
	var out []byte
	for _, d := range c.modprobe {
		name := canonical(d.words[1])
		switch {
		case c.taken[name] == nil:
		case d.words[0] == "options":
			out = fmt.Appendf(out, "options %s %s\n", name, strings.Join(d.words[2:], " "))
		case d.words[0] == "blacklist" && !slices.Contains(named, name):
			out = fmt.Appendf(out, "blacklist %s\n", name)
			c.warn("%s blacklists %s, so nodes do not load it; --module %[2]s overrides that", c.root.join(d.file), name)
		}
	}
	return out
}

package packages

import (
	"runtime"
	"slices"
	"strings"
)

// States of a package, as dpkg(1) names them. An installed package has the empty state.
const (
	configFiles    = "config-files"
	unpacked       = "unpacked"
	halfInstalled  = "half-installed"
	reinstRequired = "reinst-required"
)

// dpkgStates maps the status letters of dpkg-query(1) to states.
var dpkgStates = map[byte]string{
	'i': "", 'c': configFiles, 'H': halfInstalled, 'U': unpacked, 'F': "half-configured", 'W': "triggers-awaited", 't': "triggers-pending",
}

func (p Package) removed() bool      { return p.State == configFiles }
func (p Package) present() bool      { return !p.removed() }
func (p Package) held() bool         { return p.Held }
func (p Package) unfinished() bool   { return p.State != "" && p.present() }
func (p Package) lacksFiles() bool   { return p.State == halfInstalled || p.State == reinstRequired }
func (p Package) unconfigured() bool { return p.unfinished() && !p.lacksFiles() }

// An inventory lists packages of a machine.
type inventory []Package

func (v inventory) has(test func(Package) bool) bool { return slices.ContainsFunc(v, test) }

func (v inventory) where(test func(Package) bool) inventory {
	var found inventory
	for _, p := range v {
		if test(p) {
			found = append(found, p)
		}
	}
	return found
}

// finished returns a copy in which the packages that pass a test are installed.
func (v inventory) finished(test func(Package) bool) inventory {
	v = slices.Clone(v)
	for i, p := range v {
		if test(p) {
			v[i].State = ""
		}
	}
	return v
}

// named returns the packages that a word refers to.
func (v inventory) named(word string) inventory {
	return v.where(func(p Package) bool { return means(word, p.Name, p.Arch) })
}

// means reports whether a word is NAME, NAME:ARCH or NAME.ARCH. It ignores =VERSION.
func means(word, name, arch string) bool {
	word, _, _ = strings.Cut(word, "=")
	rest, ok := strings.CutPrefix(word, name)
	isNative := arch == "all" && rest == ":"+runtime.GOARCH // apt gives such a package the machine's architecture.
	return ok && (rest == "" || isNative || (rest[0] == ':' || rest[0] == '.') && rest[1:] == arch)
}

// state summarises all versions and architectures of a name. An unfinished package takes precedence.
func (v inventory) state(name string) State {
	all := v.named(name)
	if ranked := slices.Concat(all.where(Package.present), all.where(Package.unfinished)); len(ranked) > 0 {
		p := ranked[len(ranked)-1]
		return State{Name: name, Installed: p.State == "", Version: p.Version, State: p.State, Held: p.Held}
	}
	if len(all) > 0 {
		return State{Name: name, State: configFiles}
	}
	return State{Name: name}
}

// withStates adds the state differences between two inventories to a list of version changes.
func withStates(changes []Change, before, after inventory) []Change {
	for _, p := range slices.Concat(before, after) {
		if p.State == "" {
			continue
		}
		was, is := before.state(p.Name+":"+p.Arch), after.state(p.Name+":"+p.Arch)
		i := slices.IndexFunc(changes, func(c Change) bool { return c.Name == p.Name && (c.Arch == p.Arch || c.Arch == "") })
		if i < 0 && was.State == is.State {
			continue
		}
		if i < 0 {
			i, changes = len(changes), append(changes, Change{Name: p.Name, Arch: p.Arch, From: was.Version, To: is.Version})
		}
		changes[i].Was = was.State
		if is.State != configFiles {
			changes[i].State = is.State
		}
	}
	return changes
}

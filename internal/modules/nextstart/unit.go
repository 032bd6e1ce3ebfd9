package nextstart

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

var (
	ownUnitName = lazyregexp.New(`/(dominion-[a-z]+\.service)`)
	// pathSetting matches the keys whose path must exist, with the first word of the value.
	pathSetting = lazyregexp.New(`(?m)^[ \t]*(ExecStart|ExecStartPre|EnvironmentFile)[ \t]*=[ \t]*(\S*)`)
)

// unit is the systemd service of a daemon.
type unit struct {
	name string
	dirs []string // A file in one of dirs hides those of the same name in the ones before it (systemd.unit(5)).
}

// WithUnitChecker adds a Checker for the files that the unit of this process needs, if that is one of Dominion's.
func WithUnitChecker(ctx context.Context) context.Context {
	cgroup, _ := os.ReadFile("/proc/self/cgroup") // Without it, there is no unit.
	match := ownUnitName().FindSubmatch(cgroup)
	if match == nil {
		return ctx
	}

	u := unit{name: string(match[1])}
	for _, dir := range []string{"/usr/lib", "/usr/local/lib", "/run", "/etc"} {
		u.dirs = append(u.dirs, dir+"/systemd/system")
	}
	return WithChecker(ctx, Checker{Check: u.check, ListFiles: func() []string {
		return append(u.listSources(), slices.Sorted(maps.Keys(u.findNeeds(ctx)))...)
	}})
}

// listSources returns the unit's file and its drop-ins, in the order in which they apply.
func (u unit) listSources() (paths []string) {
	byName := make(map[string]string)
	for _, dir := range u.dirs {
		own, _ := filepath.Glob(dir + "/" + u.name) // Both patterns are valid.
		dropIns, _ := filepath.Glob(dir + "/" + u.name + ".d/*.conf")
		for _, path := range append(own, dropIns...) {
			byName[strings.TrimPrefix(path, dir)] = path
		}
	}

	for _, name := range slices.Sorted(maps.Keys(byName)) {
		paths = append(paths, byName[name])
	}
	return paths
}

// findNeeds returns the paths without which the unit cannot start, each with its key. It leaves out what systemd would
// expand or forgive, and what a start may first create in /run.
func (u unit) findNeeds(ctx context.Context) map[string]string {
	needs := make(map[string]string)
	for _, source := range u.listSources() {
		text, _ := os.ReadFile(Locate(ctx, source)) // A dry run may have removed it.
		for _, match := range pathSetting().FindAllStringSubmatch(string(text), -1) {
			switch key, path := match[1], match[2]; {
			case path == "":
				maps.DeleteFunc(needs, func(_, other string) bool { return other == key })
			case path[0] == '/' && !strings.ContainsAny(path, `%$*?[\`) && !strings.HasPrefix(path, "/run/"):
				needs[path] = key
			}
		}
	}
	return needs
}

func (u unit) check(ctx context.Context) error {
	needs := u.findNeeds(ctx)
	for _, path := range slices.Sorted(maps.Keys(needs)) {
		_, err := os.Stat(Locate(ctx, path))
		if err == nil && needs[path] != "EnvironmentFile" {
			_, err = exec.LookPath(Locate(ctx, path))
		}
		if err != nil {
			return fmt.Errorf("%s of %s: %w", needs[path], u.name, err)
		}
	}
	return nil
}

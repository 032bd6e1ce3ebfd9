package main

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// A binary is the compiled tests of a package.
type binary struct {
	dir  string
	race bool
}

// raceFlags exempt SQLite, which is translated C that keeps its data outside Go's heap. The detector sees nothing
// there, and makes it many times slower.
var raceFlags = []string{
	"-race",
	"-gcflags=modernc.org/sqlite/lib=-race=false -d=checkptr=0 -dwarf=false",
	"-gcflags=modernc.org/libc=-race=false -d=checkptr=0 -dwarf=false",
}

// groupBuilds divides the binaries of jobs among as few runs of go test as possible. One run has one set of flags, and
// cannot build two packages of the same name.
func groupBuilds(jobs []job) [][]binary {
	var groups [][]binary
	seen := map[binary]bool{}
	for _, j := range jobs {
		if seen[j.binary] {
			continue
		}
		seen[j.binary] = true

		clashes := func(b binary) bool { return b.race != j.race || path.Base(b.dir) == path.Base(j.dir) }
		i := slices.IndexFunc(groups, func(group []binary) bool { return !slices.ContainsFunc(group, clashes) })
		if i < 0 {
			groups = append(groups, []binary{j.binary})
		} else {
			groups[i] = append(groups[i], j.binary)
		}
	}
	return groups
}

// buildTests builds the binaries of jobs below a folder, and returns their paths.
func buildTests(ctx context.Context, r *report, jobs []job, folder string) (map[binary]string, error) {
	paths := map[binary]string{}
	for i, group := range groupBuilds(jobs) {
		out := filepath.Join(folder, strconv.Itoa(i))
		if err := buildGroup(ctx, r, group, out); err != nil {
			return nil, err
		}
		for _, b := range group {
			paths[b] = filepath.Join(out, path.Base(b.dir)+".test")
		}
	}
	return paths, nil
}

func buildGroup(ctx context.Context, r *report, group []binary, out string) error {
	title := fmt.Sprintf("build test binaries: %d", len(group))
	tags := "system,night"
	cmd := newGoCommand(ctx, "test", "-c", "-vet=off", rareCollections, "-ldflags=-s -w", "-o", out+"/")
	if group[0].race {
		title += " (race)"
		tags += ",faults" // The detector compiles everything anew, so the tag costs nothing here.
		cmd.Args = append(cmd.Args, raceFlags...)
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=1")
	}
	cmd.Args = append(cmd.Args, "-tags="+tags)
	for _, b := range group {
		cmd.Args = append(cmd.Args, "./"+b.dir)
	}

	fmt.Printf("%s: %s\n", r.name, title)
	began := time.Now()
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", title, err, text)
	}
	r.addCost(measureCost(title, cmd, began))
	return nil
}

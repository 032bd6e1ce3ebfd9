package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"dominion/internal/text/truncate"
	"dominion/module"
)

// These limits keep an answer below 700 KiB, unless its paths need escapes.
const (
	maxStale     = 500
	maxStaleFile = 200 // bytes of a path
	maxFiles     = 5   // of one service
)

// StaleServices is the answer of stale.
type StaleServices struct {
	Services []StaleService `json:"services" doc:"the services, by name; at most 500"`
	Cut      int            `json:"cut,omitempty" doc:"number of services omitted from the list"`
}

// StaleService is an entry of StaleServices.
type StaleService struct {
	Name  string   `json:"name" doc:"the unit, with its suffix"`
	Files []string `json:"files" doc:"the replaced or removed programs and libraries that it uses; at most 5"`
	Cut   int      `json:"cut,omitempty" doc:"number of files omitted from the list"`
}

func (m machine) stale(ctx context.Context, _ *module.Env, _ struct{}) (StaleServices, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return StaleServices{}, err
	}
	defer s.conn.Close()
	var loaded []loadedUnit
	states, patterns := []string{"active", "activating", "reloading"}, []string{"*.service"}
	if err := s.ask(ctx, s.root, manager+"ListUnitsByPatterns", []any{&loaded}, states, patterns); err != nil {
		return StaleServices{}, fmt.Errorf("list units: %w", err)
	}
	slices.SortFunc(loaded, func(a, b loadedUnit) int { return cmp.Compare(a.Name, b.Name) })

	out := StaleServices{Services: []StaleService{}}
	for _, each := range loaded {
		u := unit{systemd: s, name: each.Name, object: s.conn.Object(dest, each.Object)}
		files, err := u.listReplacedFiles(ctx)
		switch {
		case err != nil: // A list without this service would pass for good news.
			return StaleServices{}, err
		case len(files) == 0:
		case len(out.Services) == maxStale:
			out.Cut++
		default:
			shown := files[:min(len(files), maxFiles)]
			out.Services = append(out.Services, StaleService{Name: u.name, Files: shown, Cut: len(files) - len(shown)})
		}
	}
	return out, nil
}

// listReplacedFiles returns the sorted paths of the deleted code that the unit's processes run.
func (u *unit) listReplacedFiles(ctx context.Context) (files []string, _ error) {
	pids, err := u.listProcesses(ctx)
	if err != nil {
		return nil, err
	}
	for _, pid := range pids {
		mappings, err := readMappings(pid)
		if hasExited := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH); err != nil && !hasExited {
			return nil, fmt.Errorf("inspect a process of %s: %w", u.name, err)
		}
		for _, mapping := range mappings {
			file, isDeleted := strings.CutSuffix(mapping.Pathname, " (deleted)")
			isCode := mapping.Perms.Execute && mapping.Perms.Private
			if isDeleted && isCode && !isTemporary(file) {
				files = append(files, truncate.Bytes(file, maxStaleFile))
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files), nil
}

func readMappings(pid uint32) ([]*procfs.ProcMap, error) {
	p, err := procfs.NewProc(int(pid))
	if err != nil {
		return nil, err
	}
	return p.ProcMaps()
}

// isTemporary reports whether a path is one at which programs create and delete code of their own, as Java does.
func isTemporary(file string) bool {
	prefixes := []string{"/memfd:", "/anon_hugepage", "/dev/", "/run/", "/tmp/", "/var/tmp/"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
}

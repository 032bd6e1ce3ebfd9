package packages

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/sys/process"
)

// A marker is a manager that can protect a dependency from automatic removal. zypper has no command for that.
type marker interface {
	// findAutomatic returns those of some installed packages that are there only as dependencies.
	findAutomatic(ctx context.Context, among inventory) ([]string, error)
	// markManual takes the words that findAutomatic returns.
	markManual(ctx context.Context, names []string) error
}

// markRequested marks packages that an install has found present as manually installed.
func (s *session) markRequested(ctx context.Context, requested inventory) (names []string, _ error) {
	mgr, canMark := s.mgr.(marker)
	if !canMark || len(requested) == 0 {
		return nil, nil
	}

	err := retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) (err error) {
		if names, err = mgr.findAutomatic(ctx, requested); err != nil || s.dry || len(names) == 0 {
			return err
		}
		if h := s.mgr.holder(ctx); h != (holder{}) { // apt-mark takes no lock, and the holder would undo its work.
			return h
		}
		return mgr.markManual(ctx, names)
	})
	if err != nil {
		return nil, fmt.Errorf("mark packages as manually installed: %w", err)
	}
	return names, nil
}

// qualifyNames returns each package's name and architecture as one word.
func (v inventory) qualifyNames(separator string) (names []string) {
	for _, p := range v {
		names = append(names, p.Name+separator+p.Arch)
	}
	return names
}

func (a *aptManager) runMark(ctx context.Context, verb string, names []string) (string, error) {
	file, err := process.Find("apt-mark")
	if err != nil {
		return "", err
	}
	return a.output(ctx, file, append([]string{verb, "--"}, names...)...)
}

func (a *aptManager) findAutomatic(ctx context.Context, among inventory) ([]string, error) {
	out, err := a.runMark(ctx, "showauto", among.qualifyNames(":"))
	return strings.Fields(out), err
}

func (a *aptManager) markManual(ctx context.Context, names []string) error {
	_, err := a.runMark(ctx, "manual", names)
	return err
}

func (d *dnfManager) findAutomatic(ctx context.Context, among inventory) (names []string, _ error) {
	words := []string{"--quiet", "repoquery", "--installed", "--qf", "%{name}.%{arch}=%{reason}\n"}
	out, err := d.query(ctx, slices.Concat(d.noExcludes, words, among.qualifyNames("."))...)
	for line := range strings.Lines(out) {
		// dnf 4 writes "dependency" or "weak-dependency", and dnf5 "Dependency" or "Weak Dependency".
		if name, mark, _ := strings.Cut(line, "="); strings.Contains(strings.ToLower(mark), "dependency") {
			names = append(names, name)
		}
	}
	return names, err
}

func (d *dnfManager) markManual(ctx context.Context, names []string) error {
	words := slices.Concat(d.noExcludes, []string{"--assumeyes", "mark", d.manual}, names)
	_, err := d.transaction(ctx, d.dnf, d.args(false, words...)...)
	return err
}

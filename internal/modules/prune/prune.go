// Package prune deletes a tree, or what the manifest of a copy lacks, and guards a home that another program deletes.
//
// It works through open directories, so it follows no symbolic link, even one that is swapped in meanwhile. It leaves
// alone what a pattern spares, mounts, the drafts of copies, Dominion's own files, the system's directories and homes.
package prune

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/place"
	"dominion/internal/text/filepattern"
	"dominion/internal/text/phrase"
)

// Report is a part of the answer of a copy. Its paths are relative to Pruned.
type Report struct {
	Pruned       string   `json:"pruned,omitempty" doc:"with delete: the directory in which files are deleted, with symbolic links resolved"`
	Deleted      int      `json:"deleted,omitempty" doc:"number of files, directories and links that were deleted, or would be"`
	DeletedPaths []string `json:"deleted_paths,omitempty" doc:"the first deleted paths, relative to the directory in the pruned field. A path that ends in a slash stands for a directory and everything in it"`
	MoreDeleted  int      `json:"more_deleted,omitempty" doc:"number of deleted paths that are not listed in deleted_paths"`
	Spared       []string `json:"spared,omitempty" doc:"mount points, homes and Dominion's own files that were not deleted, with the reasons; at most 20"`
}

// Summarize says in one line how much is deleted, and where.
func (r Report) Summarize() string {
	text := phrase.Plural(r.Deleted, "path") + " in " + r.Pruned
	if r.Deleted == 0 {
		return text
	}
	return text + ", such as " + strings.Join(r.DeletedPaths[:min(len(r.DeletedPaths), 5)], ", ")
}

// Tree is the destination of one copy.
type Tree struct {
	Report Report

	children map[string]map[string]blob.Type // children has the names in each directory of the manifest.
	spare    filepattern.Excludes
	guard    guard
	listed   int // listed counts the bytes of Report.DeletedPaths.
}

// NewTree checks that a copy may delete in its destination. It changes nothing.
func NewTree(ctx context.Context, top *place.Place, m *blob.Manifest, spare []string) (*Tree, error) {
	patterns, err := filepattern.ParseExcludes(spare)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "field spare: %v", err)
	}
	if m.Entries[0].Type != blob.Dir {
		return nil, call.Errorf(call.Invalid, "delete needs a directory as the source")
	}
	t := &Tree{children: make(map[string]map[string]blob.Type), spare: patterns}
	if t.guard, err = newGuard(ctx, account.Machine{}, ""); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(m.Entries, func(e blob.Entry) bool { return e.Type != blob.Dir && !t.Spares(&e) }) {
		return nil, call.Errorf(call.Invalid, "the source has no files, so delete would empty the destination")
	}

	info, err := top.Lstat()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := t.guard.checkTop(top.Path(), info); err != nil {
		return nil, err
	}

	for _, e := range m.Entries {
		if t.Spares(&e) {
			continue
		}
		if e.Type == blob.Dir {
			t.children[e.Path] = make(map[string]blob.Type)
		}
		if e.Path != "." {
			t.children[path.Dir(e.Path)][path.Base(e.Path)] = e.Type
		}
	}
	first, _, _ := strings.Cut(top.Path()[1:], "/")
	for _, pattern := range spare { // Only the machine knows where the links of the typed path lead.
		if err := filepattern.CheckStart(pattern, top.Path()); err != nil && t.children[first] == nil {
			return nil, call.Errorf(call.Invalid, "the pattern %v", err)
		}
	}
	t.Report.Pruned = printable(top.Path())
	return t, nil
}

// Spares reports whether a pattern covers an entry of the manifest, which then counts as missing from the source.
func (t *Tree) Spares(e *blob.Entry) bool {
	return e.Path != "." && t.spare.Covers(e.Path, e.Type == blob.Dir)
}

// IsObstacle reports whether an existing file must be deleted before an entry of some type can take its name.
func IsObstacle(existing fs.FileMode, entry blob.Type) bool {
	switch entry {
	case blob.Dir:
		return !existing.IsDir()
	case blob.Link:
		return !existing.IsRegular() && existing.Type() != fs.ModeSymlink
	}
	return !existing.IsRegular()
}

// Preview adds to the report what DeleteObstacles and DeleteExtra would delete. It passes each such path to visit, a
// directory after its entries. visit may be nil.
func (t *Tree) Preview(ctx context.Context, top *place.Place, visit func(name string)) error {
	return (&walk{Tree: t, obstacles: true, extra: true, isDry: true, visit: visit}).run(ctx, top)
}

// Check fails if an obstacle must stay, or if more paths would be deleted than limit allows. limit is the field
// max_delete. Check changes nothing.
func (t *Tree) Check(ctx context.Context, top *place.Place, limit string) error {
	trial := *t
	trial.Report = Report{Pruned: t.Report.Pruned}
	if err := (&walk{Tree: &trial, obstacles: true, extra: limit != "", isDry: true}).run(ctx, top); err != nil {
		return err
	}
	if most, _ := strconv.Atoi(limit); limit != "" && trial.Report.Deleted > most { // The schema admits only digits.
		return call.Errorf(call.Failed, "max_delete is %d, but the copy would delete %s", most, trial.Report.Summarize())
	}
	return nil
}

// DeleteObstacles deletes the files for which IsObstacle is true. The caller runs Check first.
func (t *Tree) DeleteObstacles(ctx context.Context, top *place.Place) error {
	return (&walk{Tree: t, obstacles: true}).run(ctx, top)
}

// DeleteExtra deletes the names that the manifest lacks. The copy must be complete.
func (t *Tree) DeleteExtra(ctx context.Context, top *place.Place) error {
	return (&walk{Tree: t, extra: true}).run(ctx, top)
}

// Limits of a report.
const (
	maxListed = 16 << 10 // maxListed counts the bytes of DeletedPaths.
	maxSpared = 20
)

func (t *Tree) noteDeleted(name string) {
	t.Report.Deleted++
	if t.listed >= maxListed {
		t.Report.MoreDeleted++
		return
	}
	name = printable(name)
	t.Report.DeletedPaths = append(t.Report.DeletedPaths, name)
	t.listed += len(name)
}

func (t *Tree) noteSpared(name, why string) {
	line := fmt.Sprintf("%.1000s: %s", printable(name), why)
	if len(t.Report.Spared) < maxSpared && !slices.Contains(t.Report.Spared, line) {
		t.Report.Spared = append(t.Report.Spared, line)
	}
}

// mark is the length of the list of deleted paths at one time.
type mark struct{ paths, more, bytes int }

func (t *Tree) markList() mark {
	return mark{len(t.Report.DeletedPaths), t.Report.MoreDeleted, t.listed}
}

// cutList drops the content of a deleted directory from the list, so that it cannot crowd out other paths.
func (t *Tree) cutList(m mark) {
	t.Report.DeletedPaths, t.Report.MoreDeleted, t.listed = t.Report.DeletedPaths[:m.paths], m.more, m.bytes
}

func printable(name string) string {
	name, _ = blob.EscapeName(name)
	return name
}

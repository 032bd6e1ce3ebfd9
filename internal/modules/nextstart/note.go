package nextstart

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/internal/sys/place"
)

// MaxFile is more than any of the agent's files may have, in bytes. The edit of NoteEdit need not return more.
const MaxFile = 16 << 20

// NoteEdit tells Guard that the call gives a regular file the attributes in as, and the content that edit makes of the
// old one. A nil edit keeps the content. edit is called only in a dry run, and only for one of the agent's files.
func NoteEdit(ctx context.Context, path string, as place.As, edit func(old []byte) ([]byte, error)) {
	w := findWatch(ctx)
	for _, f := range w.files {
		if !slices.Contains(f.listAliases(), path) {
			continue
		}
		f.isNoted = true
		if w.isDryRun {
			w.err = cmp.Or(w.err, w.writeStandIn(f, as, edit))
		}
	}
}

// NoteLink tells Guard that the call makes a path a link to target.
func NoteLink(ctx context.Context, path, target string) {
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(path), target)
	}

	w := findWatch(ctx)
	for _, f := range w.files {
		for _, alias := range f.listAliases() {
			if below, ok := strings.CutPrefix(alias+"/", path+"/"); ok {
				f.isNoted = true
				if w.isDryRun {
					f.standIn = filepath.Join(target, below)
				}
			}
		}
	}
}

// NoteRemoval tells Guard that the call removes a path with all that is below it.
func NoteRemoval(ctx context.Context, path string) {
	NoteLink(ctx, filepath.Clean(path), "/missing-"+rand.Text())
}

// Locate returns the path at which a Checker must read one of its files. In a dry run that may be a stand-in.
func Locate(ctx context.Context, path string) string {
	absolute, _ := filepath.Abs(path) // Without a working directory, a relative path leads nowhere.
	for _, f := range findWatch(ctx).files {
		if f.standIn != "" && slices.Contains(f.aliases, absolute) {
			return f.standIn
		}
	}
	return path
}

// HasStandIns reports whether a Checker is asked about the files as a dry run would leave them.
func HasStandIns(ctx context.Context) bool { return findWatch(ctx).isDryRun }

// findWatch returns a watch without files outside of Guard.
func findWatch(ctx context.Context) *watch {
	if w, ok := ctx.Value(watchKey{}).(*watch); ok {
		return w
	}
	return new(watch)
}

func (f *watchedFile) listAliases() []string {
	if f.aliases == nil { // What cannot be resolved gives no absolute path, and so matches nothing.
		path, _ := filepath.Abs(f.path)
		dir, _ := filepath.EvalSymlinks(filepath.Dir(path))
		target, _ := filepath.EvalSymlinks(path)
		f.aliases = []string{path, filepath.Join(dir, filepath.Base(path)), target}
	}
	return f.aliases
}

func (w *watch) writeStandIn(f *watchedFile, as place.As, edit func(old []byte) ([]byte, error)) (err error) {
	content, _ := place.ReadFile(f.aliases[0], MaxFile) // It may be new.
	if edit != nil {
		content, err = edit(content)
	}
	if err == nil && w.tempDir == "" {
		w.tempDir, err = os.MkdirTemp("", "dominion-")
	}
	if err != nil {
		return err
	}

	if f.before != nil {
		as.Mode, as.UID = cmp.Or(as.Mode, new(f.before.Mode().Perm())), cmp.Or(as.UID, new(getOwner(f.before)))
	}
	f.standIn = filepath.Join(w.tempDir, rand.Text())
	return place.WriteFile(f.standIn, content, as)
}

func getOwner(info os.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

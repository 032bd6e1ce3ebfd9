package file

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
	"dominion/module"
)

type linkIn struct {
	Path    string `json:"path" doc:"absolute path of the new link" required:"true" max:"4095"`
	Target  string `json:"target" doc:"the link's target: any string for a symbolic link, or the absolute path of a regular file for a hard link" required:"true" min:"1" max:"4095"`
	Hard    bool   `json:"hard" doc:"create a hard link"`
	Replace bool   `json:"replace" doc:"if another link or a regular file exists at path, replace it"`
	Plan
}

func link(ctx context.Context, _ *module.Env, in linkIn) (Made, error) {
	if strings.ContainsRune(in.Target, 0) {
		return Made{}, call.Errorf(call.Invalid, "field target: must not contain a NUL byte")
	}
	unlock, err := place.Lock(ctx, in.Path, place.Open)
	if err != nil {
		return Made{}, err
	}
	defer unlock()

	p, err := place.Open(in.Path)
	if err != nil {
		return Made{}, err
	}
	defer p.Close()
	var to *place.Place
	if in.Hard {
		if to, err = place.Follow(in.Target); err != nil {
			return Made{}, err
		}
		defer to.Close()
	}
	nextstart.NoteLink(ctx, p.Path(), in.Target)
	there, taken, err := present(p, to, in)
	if err != nil || there {
		return Made{}, err
	}
	if taken && !in.Replace {
		return Made{}, call.Errorf(call.Conflict, "%s exists; use replace=true to replace it", p.Path())
	}
	if in.DryRun {
		return Made{Changed: true}, nil
	}
	err = createLink(p, to, in, taken)
	return Made{Changed: err == nil}, err
}

// present reports whether the wanted link already exists, and whether the name is taken.
func present(p, to *place.Place, in linkIn) (there, taken bool, err error) {
	var target fs.FileInfo
	if to != nil {
		f, info, err := to.File(os.O_RDONLY)
		if err != nil {
			return false, false, err
		}
		f.Close()
		if err := checkHardLinks(to, info); err != nil {
			return false, false, err
		}
		target = info
	}
	info, err := p.Lstat()
	if missing(err) {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	if mode := info.Mode(); !mode.IsRegular() && mode.Type() != fs.ModeSymlink {
		return false, false, call.Errorf(call.Conflict, "%s is %s", p.Path(), place.Kind(mode))
	}
	if to != nil {
		return os.SameFile(info, target), true, nil
	}
	if info.Mode().IsRegular() {
		return false, true, checkNoLoop(p, in.Target)
	}
	now, err := p.Dir.Readlink(p.Base)
	return now == in.Target, true, err
}

// checkNoLoop refuses to replace a file with a link that leads to this very file, whose content would be lost.
func checkNoLoop(p *place.Place, target string) error {
	if !filepath.IsAbs(target) {
		target = filepath.Dir(p.Path()) + "/" + target
	}
	if end, _ := filepath.EvalSymlinks(target); end == p.Path() {
		return call.Errorf(call.Conflict, "%s and %s are the same file", p.Path(), target)
	}
	return nil
}

// createLink creates the link. If the name is taken, it replaces that entry atomically.
func createLink(p, to *place.Place, in linkIn, taken bool) error {
	var err error
	switch {
	case to == nil && taken:
		err = p.ReplaceWithSymlink(in.Target)
	case to == nil:
		err = p.Symlink(in.Target)
	case taken:
		err = replaceWithHardLink(p, to)
	default:
		err = p.Link(to)
	}
	if err != nil {
		return fmt.Errorf("link %s: %w", p.Path(), fileop.Cause(err))
	}
	return p.Sync()
}

func replaceWithHardLink(p, to *place.Place) error {
	beside, err := place.In(p.Dir, place.DraftPrefix+strings.ToLower(rand.Text()))
	if err != nil {
		return err
	}
	if err := beside.Link(to); err != nil {
		return err
	}
	if err = p.Dir.Rename(beside.Base, p.Base); err != nil {
		_ = p.Dir.Remove(beside.Base) // best effort: the prefix marks a leftover as a draft
	}
	return err
}

package copy

import (
	"fmt"
	"path/filepath"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/guarded"
	"dominion/internal/modules/prune"
	"dominion/internal/sys/place"
	"dominion/internal/sys/turn"
)

// deletion is the state of a copy that also deletes.
type deletion struct {
	tree      *prune.Tree
	isBlocked bool // isBlocked reports whether an entry waits, because a file of another kind has its name.
	isCleared bool // isCleared reports whether those files have been deleted.
}

// putAndDelete copies, and then deletes if the order asks for that and no file has failed. The entries that replace a
// file of another kind come in a second pass, so that this file too is deleted only when all others have arrived.
func (p *putter) putAndDelete() error {
	name, _ := blob.UnescapeName(p.in.Path, p.in.Escaped) // follow reports the error.
	unlock, err := guarded.Lock(p.ctx, name)
	if err != nil {
		return err
	}
	defer unlock()

	end, err := p.checkHistory()
	if err != nil {
		return err
	}
	defer end()

	if !p.in.Delete {
		return p.put()
	}
	p.deletion = new(deletion)
	if err := p.put(); err != nil {
		if refusal, ok := err.(*call.Error); ok { //nolint:errorlint // A wrapper would repeat the code in the text.
			return call.Errorf(refusal.Code, "%s; nothing was deleted", refusal.Detail)
		}
		return fmt.Errorf("%w; nothing was deleted", err)
	}

	top, err := follow(p.in.Path, p.in.Escaped)
	if err != nil {
		return err
	}
	defer top.Close()

	err = p.deleteAfterCopy(top)
	p.out.Report = p.deletion.tree.Report
	p.out.Changed = p.out.Changed || p.out.Deleted > 0
	return err
}

// checkHistory refuses a copy that would undo a newer one. The caller calls end after the copy.
func (p *putter) checkHistory() (end func(), _ error) {
	if p.in.DryRun {
		return func() {}, nil
	}
	top, err := follow(p.in.Path, p.in.Escaped)
	if err != nil && p.in.Delete {
		return nil, err
	}
	if err != nil {
		return func() {}, nil // The copy reports it, after the faults of its order.
	}
	defer top.Close()
	return prune.CheckHistory(p.ctx, prune.Copy{
		Job: p.env.Job, Path: top.Path(), Deletes: p.in.Delete, Spare: p.in.Spare,
		LateSince: turn.FindCall(p.ctx).LateSince,
	})
}

func (p *putter) deleteAfterCopy(top *place.Place) error {
	d := p.deletion
	if !p.writes() {
		return d.tree.Preview(p.ctx, top, p.planDeletion)
	}
	if d.isBlocked || p.in.MaxDelete != "" { // Files may have appeared during the copy.
		if err := d.tree.Check(p.ctx, top, p.in.MaxDelete); err != nil {
			return call.Errorf(call.Failed, "%s; nothing was deleted", call.DetailOf(err))
		}
	}
	if d.isBlocked {
		if err := d.tree.DeleteObstacles(p.ctx, top); err != nil {
			return err
		}
		d.isCleared = true
		p.have, p.walked, p.out.OtherModes = 0, 0, 0
		if err := p.put(); err != nil {
			return err
		}
	}
	return d.tree.DeleteExtra(p.ctx, top)
}

// prepareDeletion refuses a copy that must not delete, before anything is written.
func (p *putter) prepareDeletion(top *place.Place, m *blob.Manifest) (err error) {
	d := p.deletion
	if d == nil || d.tree != nil {
		return nil
	}

	typed, _ := blob.UnescapeName(p.in.Path, p.in.Escaped) // follow has accepted it.
	if isBelow(typed, top.Path()) {
		return call.Errorf(call.Denied, "%s is a symbolic link to %s, which is one of its own parent directories",
			printable(typed),
			printable(top.Path()))
	}
	if d.tree, err = prune.NewTree(p.ctx, top, m, p.in.Spare); err != nil {
		return err
	}
	return d.tree.Check(p.ctx, top, p.in.MaxDelete)
}

// isBelow reports whether the last name of a path is in dir or further down, whatever that name leads to.
func isBelow(name, dir string) bool {
	parent, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(name)))
	return err == nil && strings.HasPrefix(parent+"/", dir+"/")
}

// isSpared reports whether an entry must not be written. Only older signed steps have such entries.
func (p *putter) isSpared(e *blob.Entry) bool { return p.deletion != nil && p.deletion.tree.Spares(e) }

// isBlocked reports whether an entry must wait for the deletion of the file that has its name.
func (p *putter) isBlocked(at *place.Place, e *blob.Entry) bool {
	if p.deletion == nil || p.deletion.isCleared || e.Path == "." {
		return false
	}
	info, err := at.Lstat()
	return err == nil && prune.IsObstacle(info.Mode(), e.Type)
}

// postpone leaves a blocked entry to the second pass. A dry run has only one.
func (p *putter) postpone(e *blob.Entry) error {
	if !p.writes() {
		return p.missing(e)
	}
	p.deletion.isBlocked = true
	p.skip(e)
	return nil
}

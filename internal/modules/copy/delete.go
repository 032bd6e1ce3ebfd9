package copy

import (
	"fmt"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/prune"
	"dominion/internal/sys/place"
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

func (p *putter) deleteAfterCopy(top *place.Place) error {
	d := p.deletion
	if p.in.DryRun {
		return d.tree.Preview(p.ctx, top)
	}
	if d.isBlocked {
		if err := d.tree.DeleteObstacles(p.ctx, top); err != nil {
			return err
		}
		d.isCleared = true
		p.have, p.walked = 0, 0
		p.in.Checksum = false // The first pass has compared the files that exist now.
		if err := p.put(); err != nil {
			return err
		}
	}
	return d.tree.DeleteExtra(p.ctx, top)
}

// prepareDeletion refuses a copy that must not delete, before anything is written.
func (p *putter) prepareDeletion(top *place.Place, m *blob.Manifest) (err error) {
	if d := p.deletion; d != nil && d.tree == nil {
		d.tree, err = prune.NewTree(p.ctx, top, m, p.in.Spare)
	}
	return err
}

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
	if p.in.DryRun {
		return p.missing(e)
	}
	p.deletion.isBlocked = true
	p.skip(e)
	return nil
}

package guarded

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strconv"

	"dominion/blob"
	"dominion/internal/sys/place"
)

// An Entry is what a method wants to be at a path.
type Entry struct {
	// Path is absolute, and has no links.
	Path string
	// Type is empty for a deletion.
	Type blob.Type
	// Target is that of a link.
	Target string
	// As has the mode, the owner and the time.
	As place.As
	// Fill writes the content of a file. It is nil if only As changes.
	Fill func(io.Writer) error
	// IsAppend reports whether Fill writes only what is added to an existing file.
	IsAppend bool
	// Verify may fail the change when the entry is in place. It may be nil.
	Verify func(*place.Place) error
}

// FillWith returns an Entry.Fill for content that is in memory.
func FillWith(content []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.Copy(w, bytes.NewReader(content))
		return err
	}
}

// Add plans one change. A directory comes before its entries, and is deleted after them. See Err.
func (c *Change) Add(ctx context.Context, e Entry) {
	if c.err != nil {
		return
	}
	it := item{Path: rawText(e.Path), New: content{Type: e.Type, Target: rawText(e.Target)}, entry: e}
	if !c.isDryRun {
		if err := c.prepareItem(ctx, &it); err != nil {
			c.err = fmt.Errorf("prepare %s: %w", it.Path, err)
		}
	}
	it.entry.Fill = nil // It may hold the content.
	c.record.Items = append(c.record.Items, it)
}

// Err returns the first failure of Add. It fails the change, so a method asks only in order to stop early.
func (c *Change) Err() error { return c.err }

// NoteFile names a regular file of the order, whether it changes or not. A validator with %s gets each.
func (c *Change) NoteFile(path string) { c.checked = append(c.checked, path) }

// prepareItem notes what is at an item's path, and fetches its new content.
func (c *Change) prepareItem(ctx context.Context, it *item) (err error) {
	it.IsAppend = it.entry.IsAppend
	if it.Old, err = it.readNow(ctx); err != nil {
		return err
	}
	if it.entry.Fill == nil {
		if it.New.Type == blob.File {
			it.New = it.Old.content
		}
		return nil
	}

	it.Staged = folderNew + "/" + strconv.Itoa(len(c.record.Items))
	staged, err := c.record.createFile(it.Staged)
	if err != nil {
		return err
	}
	defer staged.Close()
	sum := sha256.New()
	if err := it.entry.Fill(io.MultiWriter(staged, sum)); err != nil {
		return err
	}
	if it.IsAppend { // Its undo compares the added bytes.
		return c.record.syncFile(staged, folderNew)
	}
	it.New.Digest = blob.Digest(sum.Sum(nil)).String()
	return nil
}

// completePlan orders the items, reads the units, and decides what the change has to do. It changes nothing.
func (c *Change) completePlan(ctx context.Context, changesFiles bool) error {
	if c.err != nil {
		return c.err
	}
	r := c.record
	r.Items = orderItems(r.Items)
	for i := range r.Items {
		if it := &r.Items[i]; it.replacesFile() {
			it.Kept = nameKept(i, it)
		}
	}
	r.IsChanged = changesFiles || r.hasActions() && c.keeper.hasStuckAt(r.Destination)
	c.facts = facts{isChanged: r.IsChanged, hasActions: r.hasActions(), mustReconnect: c.guard.MustReconnect}
	if err := c.checkNetworkActions(); err != nil {
		return describeOutcome(stageRefused, err, nil, "")
	}
	if err := c.readUnits(ctx); err != nil {
		return describeOutcome(stageRefused, err, nil, "")
	}
	return nil
}

// orderItems puts the deletions first, since they may be in the way. A path that is deleted and written is one item.
func orderItems(items []item) []item {
	var deleted, written []item
	isWritten := make(map[rawText]bool)
	for _, it := range items {
		if it.New.Type == "" {
			deleted = append(deleted, it)
		} else {
			written = append(written, it)
			isWritten[it.Path] = true
		}
	}
	deleted = slices.DeleteFunc(deleted, func(it item) bool { return isWritten[it.Path] })
	return append(deleted, written...)
}

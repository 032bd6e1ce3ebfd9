package place

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"dominion/internal/sys/fileop"
	"dominion/internal/sys/linux"
)

// Batch replaces many files as Draft.Commit replaces one, but syncs them together. Its drafts get a name only just
// before they are renamed, so a killed process leaves no heap of them. Not every file system can do that; after any
// error, the caller writes that file in the usual way. The zero value is an empty batch.
type Batch struct {
	drafts []*Draft
}

// Add writes the draft of a file. The place is in a Folder, which stays open until Commit or Discard.
func (b *Batch) Add(p *Place, as As, write func(*os.File) error) error {
	fd, err := linux.CreateUnnamed(int(p.held.Fd()))
	if err != nil {
		return err
	}
	d := &Draft{File: os.NewFile(uintptr(fd), p.path), place: p}
	if err = write(d.File); err == nil {
		err = d.setMetadata(as)
	}
	if err != nil {
		d.close()
		return err
	}
	b.drafts = append(b.drafts, d)
	return nil
}

// Commit puts the added files in place, durably, and empties the batch. It returns their errors in their order.
func (b *Batch) Commit() []error {
	defer b.Discard()
	files := make([]*os.File, len(b.drafts))
	for i, d := range b.drafts {
		files[i] = d.File
	}
	// A file that is synced alone gets its draft's name first, so that one sync covers its link count too.
	errs := fileop.SyncAllOr(files, func(i int) error { return b.drafts[i].nameAndRename(false) })

	var again []*os.File
	dirs := make(map[*os.File]bool)
	for i, d := range b.drafts {
		if errs[i] == nil && d.Name == "" { // Its whole file system was synced.
			errs[i] = d.nameAndRename(true)
			again = append(again, d.File) // Its link count has changed.
		}
		dirs[d.place.held] = true
	}
	err := cmp.Or(fileop.SyncAll(slices.AppendSeq(again, maps.Keys(dirs)))...)
	for i := range errs {
		errs[i] = cmp.Or(errs[i], err)
	}
	return errs
}

// Discard drops the drafts, and empties the batch.
func (b *Batch) Discard() {
	for _, d := range b.drafts {
		d.close()
	}
	*b = Batch{}
}

// nameAndRename renames even where a link would do, because programs that watch a directory wait for a rename.
// Unless the content is synced already, it syncs the draft between the two steps.
func (d *Draft) nameAndRename(isSynced bool) error {
	dir := int(d.place.held.Fd())
	info, err := d.File.Stat()
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(d.place.Base))
	d.Name = fmt.Sprintf("%sbatch-%x.part", DraftPrefix, sum[:8])
	err = linux.LinkUnnamed(d.File, dir, d.Name)
	if errors.Is(err, fs.ErrExist) && d.place.Dir.Remove(d.Name) == nil { // A killed process has left it.
		err = linux.LinkUnnamed(d.File, dir, d.Name)
	}
	if err != nil {
		return err
	}
	if !isSynced {
		err = d.File.Sync()
		if !d.at(d.Name, info) { // Another copy has taken the draft for a leftover.
			return errChanged
		}
	}
	if err == nil && linux.RenameNew(dir, d.Name, d.place.Base) != nil { // A new file needs no look at its destination.
		err = d.rename(false)
	}
	if err != nil {
		_ = d.place.Dir.Remove(d.Name) // A leftover is harmless.
		return err
	}
	if !d.at(d.place.Base, info) {
		return errChanged
	}
	return nil
}

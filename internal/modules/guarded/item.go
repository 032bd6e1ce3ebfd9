package guarded

import (
	"context"
	"errors"
	"os"
	"syscall"

	"dominion/blob"
	"dominion/internal/sys/place"
)

var errEdited = errors.New("somebody else has changed it meanwhile")

// An item is the change of one path.
type item struct {
	Path rawText  `json:"path"`
	Old  snapshot `json:"old"`
	New  content  `json:"new"`
	// Staged and Kept name the new and the old content in the record's folder. They are empty if there is none.
	Staged   string `json:"staged,omitempty"`
	Kept     string `json:"kept,omitempty"`
	IsAppend bool   `json:"append,omitempty"`

	entry Entry // entry is zero in a later process.
}

// replacesFile reports whether the old content would be gone after the change.
func (it *item) replacesFile() bool {
	keepsFile := it.New.Type == blob.File && (it.Staged == "" || it.IsAppend)
	return it.Old.Type == blob.File && !keepsFile
}

// placeItem makes one change, durably. It calls begin before it touches anything.
func (r *record) placeItem(ctx context.Context, it *item, begin func()) error {
	at, err := it.openPlace()
	if err != nil {
		return err
	}
	defer at.Close()
	now, err := it.readAt(ctx, at)
	if err != nil {
		return err
	}
	if now.content != it.Old.content || now.Size != it.Old.Size {
		return errEdited
	}

	begin()
	if err := clearWay(at, now.Type, it.New.Type); err != nil {
		return err
	}
	as := it.entry.As
	switch {
	case it.New.Type == "":
	case it.New.Type == blob.Link:
		err = r.placeLink(at, it.New.Target, as)
	case it.New.Type == blob.Dir:
		as.Mode = new(*as.Mode | 0o700) // See finishDirectory.
		err = placeDirectory(at, now.Type == blob.Dir, as, nil)
	case it.IsAppend:
		err = r.appendTo(at, it)
	case it.Staged == "":
		err = it.changeInPlace(at, as, nil)
	default:
		err = r.writeFile(ctx, at, it.Staged, as, nil)
	}
	if err == nil && it.entry.Verify != nil {
		err = it.entry.Verify(at)
	}
	if err != nil {
		return err
	}
	return at.Sync()
}

// clearWay removes what a rename cannot replace.
func clearWay(at *place.Place, now, wanted blob.Type) error {
	becomesLink := now == blob.File && wanted == blob.Link
	isReplaceable := now == wanted || becomesLink
	if now == "" || isReplaceable {
		return nil
	}
	return at.Dir.Remove(at.Base)
}

func (r *record) placeLink(at *place.Place, target rawText, as place.As) error {
	if err := at.ReplaceWithSymlinkNamed(r.nameDraft(), string(target)); err != nil {
		return err
	}
	if as.UID == nil {
		return nil
	}
	return at.ChownLink(getID(as.UID), getID(as.GID))
}

func placeDirectory(at *place.Place, exists bool, as place.As, attributes map[string][]byte) error {
	if !exists {
		if err := at.Mkdir(0o700); err != nil {
			return err
		}
	}
	dir, err := openEntry(at, true)
	if err != nil {
		return err
	}
	defer dir.Close()
	return setAccess(dir, as, attributes)
}

// finishDirectory gives a directory its time, and a mode that would have kept its entries out.
func (it *item) finishDirectory() error {
	if it.New.Type != blob.Dir {
		return nil
	}
	at, err := it.openPlace()
	if err != nil {
		return err
	}
	defer at.Close()
	return placeDirectory(at, true, it.entry.As, nil)
}

// openOld opens the file that the plan has seen. Another user may have put a link to somebody's file in its place.
func (it *item) openOld(at *place.Place, flag int) (*os.File, error) {
	f, info, err := at.File(flag)
	if err == nil && !at.Trusted && info.Sys().(*syscall.Stat_t).Ino != it.Old.Inode {
		f.Close()
		return nil, errEdited
	}
	return f, err
}

func (it *item) changeInPlace(at *place.Place, as place.As, attributes map[string][]byte) error {
	f, err := it.openOld(at, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	return setAccess(f, as, attributes)
}

// appendTo uses one write, so that the lines of other writers stay whole.
func (r *record) appendTo(at *place.Place, it *item) error {
	added, err := r.folder.ReadFile(it.Staged)
	if err != nil {
		return err
	}
	f, err := it.openOld(at, os.O_WRONLY|os.O_APPEND)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(added); err != nil {
		return err
	}
	return f.Sync()
}

// nameDraft returns the name of the change's draft in any directory. A later process can remove it without guessing.
func (r *record) nameDraft() string { return place.DraftPrefix + r.name }

// writeFile replaces a file by one of the record's folder. With nil attributes it keeps those of the replaced file.
func (r *record) writeFile(
	ctx context.Context, at *place.Place, name string, as place.As, attributes map[string][]byte,
) error {
	draft, err := at.CreateNamed(r.nameDraft())
	if err != nil {
		return err
	}
	defer draft.Discard()
	if err := r.copyOut(ctx, draft.File, name); err != nil {
		return err
	}
	if attributes == nil {
		return draft.Commit(as)
	}

	written, err := place.Duplicate(draft.File) // Commit closes the draft.
	if err != nil {
		return err
	}
	defer written.Close()
	if err := draft.Commit(as); err != nil {
		return err
	}
	return setAccess(written, as, attributes)
}

package guarded

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"strings"
	"syscall"

	"dominion/blob"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// nameKept returns the name of an old file in the record's folder, by which an administrator can find it.
func nameKept(i int, it *item) string {
	return fmt.Sprintf("%s/%d-%.50s", folderOld, i, strings.ToValidUTF8(path.Base(string(it.Path)), "_"))
}

// keepOldFiles saves what the change would destroy, and then lets the record say that the change has begun.
func (r *record) keepOldFiles(ctx context.Context) error {
	r.reserves = make(map[uint64]*place.Draft)
	for i := range r.Items {
		it := &r.Items[i]
		if it.Kept == "" {
			continue
		}
		if err := r.keepOldFile(ctx, it); err != nil {
			return fmt.Errorf("keep the old %s: %s", it.Path, shorten(fileop.Cause(err)))
		}
	}
	if err := fileop.SyncDir(r.folder.Open, folderOld); err != nil {
		return err
	}
	return r.enterPhase(phaseBegun)
}

// keepOldFile prefers a hard link, which needs no room either now or for the undo.
func (r *record) keepOldFile(ctx context.Context, it *item) error {
	at, err := it.openPlace()
	if err != nil {
		return err
	}
	defer at.Close()

	isReplaceable := os.Geteuid() == 0 || os.Geteuid() == it.Old.UID // Otherwise it is overwritten, with its links.
	if isReplaceable && r.withKept(it, func(kept *place.Place) error { return kept.Link(at) }) == nil {
		return nil
	}

	old, info, err := at.File(os.O_RDONLY)
	if err != nil {
		return err
	}
	defer old.Close()
	kept, err := r.createFile(it.Kept)
	if err != nil {
		return err
	}
	defer kept.Close()
	if err := copyFile(ctx, kept, old); err != nil {
		return err
	}
	if err := r.reserveRoom(at, info); err != nil {
		return err
	}
	return kept.Sync()
}

// reserveRoom holds the room that the undo needs for a file, in a file without a name on the same file system.
func (r *record) reserveRoom(at *place.Place, old fs.FileInfo) error {
	const slack = 8 << 10 // It covers the last block, and a directory.
	device := uint64(old.Sys().(*syscall.Stat_t).Dev)
	if r.reserves[device] == nil {
		draft, err := at.CreateUnnamed()
		if err != nil {
			return nil //nolint:nilerr // Not every file system can do that, and the undo rarely needs it.
		}
		r.reserves[device] = draft
	}
	_, err := io.CopyN(r.reserves[device].File, rand.Reader, old.Size()+slack) // Zeros might be compressed.
	return err
}

func (r *record) releaseRoom() {
	for _, draft := range r.reserves {
		draft.File.Close()
	}
	clear(r.reserves)
}

func (r *record) withKept(it *item, use func(*place.Place) error) error {
	dir, err := r.folder.OpenRoot(folderOld)
	if err != nil {
		return err
	}
	defer dir.Close()
	kept, err := place.In(dir, path.Base(it.Kept))
	if err != nil {
		return err
	}
	return use(kept)
}

// removeDrafts removes what a killed process has left beside the files.
func (r *record) removeDrafts() {
	for i := range r.Items {
		if at, _, err := r.Items[i].openNearest(); err == nil {
			_ = at.Dir.Remove(r.nameDraft()) // Usually there is none.
			_ = at.Dir.Remove(r.nameStandIn(at))
			at.Close()
		}
	}
}

// restoreItem puts back what was at a path, durably. It may be repeated, and the item need not have been placed.
func (r *record) restoreItem(ctx context.Context, it *item) error {
	at, err := it.openPlace()
	if errors.Is(err, errNoParent) && it.Old.Type == "" {
		return nil
	}
	if err != nil {
		return err
	}
	defer at.Close()
	now, err := it.readAt(ctx, at)
	if err != nil {
		return err
	}

	isOurs := now.content == it.Old.content || now.content == it.New || now.Type == ""
	switch {
	case !isOurs:
		return errEdited
	case now.equals(&it.Old):
	case it.IsAppend:
		err = r.truncateAppend(at, it)
	default:
		err = r.putBack(ctx, at, it, now.Type)
	}
	if err != nil {
		return err
	}
	return at.Sync() // An earlier process may have died before it.
}

func (s *snapshot) equals(other *snapshot) bool {
	hasSameData := s.content == other.content && s.Size == other.Size && s.ModTime.Equal(other.ModTime)
	hasSameAccess := s.Mode == other.Mode && s.UID == other.UID && s.GID == other.GID
	return hasSameData && hasSameAccess && maps.EqualFunc(s.Attributes, other.Attributes, bytes.Equal)
}

func (r *record) putBack(ctx context.Context, at *place.Place, it *item, now blob.Type) error {
	old := &it.Old
	if err := clearWay(at, now, old.Type); err != nil {
		return err
	}
	switch {
	case old.Type == "":
		return nil
	case old.Type == blob.Link:
		return r.placeLink(at, old.Target, old.toAs())
	case old.Type == blob.Dir:
		return placeDirectory(at, now == blob.Dir, old.toAs(), old.Attributes)
	case it.Kept == "":
		return it.changeInPlace(at, old.toAs(), old.Attributes)
	case r.linkBack(at, it) == nil: // An earlier process may have died with the file touched.
		return it.changeInPlace(at, place.As{ModTime: &old.ModTime}, nil)
	}
	return r.writeFile(ctx, at, it.Kept, old.toAs(), old.Attributes)
}

// linkBack gives the old file its name again. It fails unless the file was kept by a hard link.
func (r *record) linkBack(at *place.Place, it *item) error {
	return r.withKept(it, func(kept *place.Place) error {
		info, err := kept.Lstat()
		if err != nil || info.Sys().(*syscall.Stat_t).Ino != it.Old.Inode {
			return errors.New("it is a copy")
		}
		draft, err := place.In(at.Dir, r.nameDraft())
		if err != nil {
			return err
		}
		if err := draft.Link(kept); err != nil {
			return err
		}
		defer func() { _ = at.Dir.Remove(draft.Base) }() // It stays if both names have the same file already.
		return at.Dir.Rename(draft.Base, at.Base)
	})
}

// truncateAppend removes the added bytes, unless anything else has followed them.
func (r *record) truncateAppend(at *place.Place, it *item) error {
	added, err := r.folder.ReadFile(it.Staged)
	if err != nil {
		return err
	}
	f, err := it.openOld(at, os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if size < it.Old.Size || size > it.Old.Size+int64(len(added)) {
		return errEdited
	}

	tail := make([]byte, size-it.Old.Size)
	if _, err := f.ReadAt(tail, it.Old.Size); err != nil {
		return err
	}
	if !bytes.HasPrefix(added, bytes.TrimRight(tail, "\x00")) { // A power cut can leave zeros.
		return errEdited
	}
	if err := f.Truncate(it.Old.Size); err != nil {
		return err
	}
	_ = setAccess(f, it.Old.toAs(), it.Old.Attributes) // Whoever may append to a file need not own it.
	return f.Sync()
}

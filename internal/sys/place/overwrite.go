package place

import (
	"errors"
	"io"
	"os"
)

// overwrite copies a draft into its destination, if that cannot be replaced. It is not atomic.
func (d *Draft) overwrite(as As) error {
	size, err := d.File.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	f, old, err := d.place.File(os.O_WRONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	if isMounted, _ := d.place.IsMountPoint(); !isMounted && Links(old) > 1 {
		return d.place.fault("write", errors.New("cannot replace the file and keep its mode and owner, and "+
			"overwriting it would change its other hard links too; remove it first"))
	}

	kept := Draft{File: f, place: d.place}
	if err := kept.setMetadata(as); err != nil { // The old mode may be too wide for the new content.
		return err
	}
	copyRange := func(from, to int64) error {
		_, err := io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(d.File, from, to-from))
		return err
	}

	// The file grows first, so that a full disk leaves the old content.
	common := min(old.Size(), size)
	if err := copyRange(common, size); err != nil {
		undone := f.Truncate(old.Size())
		return errors.Join(err, undone)
	}
	if err := copyRange(0, common); err != nil {
		return err
	}
	if err := f.Truncate(size); err != nil {
		return err
	}
	if err := kept.setMetadata(as); err != nil { // Writing has changed the time.
		return err
	}
	return f.Sync()
}

package vnfs

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"os"
	"path"
	"time"

	"github.com/klauspost/compress/gzip"
)

// lacksPerceusImage reports whether a capsule's vnfs.img is empty, or missing although its node scripts name it.
// Perceus builds that file during its own import.
func lacksPerceusImage(top *node) bool {
	if image := top.children[perceusImage]; image != nil {
		return image.Type == tar.TypeReg && image.Size == 0
	}
	folder, err := top.find(path.Join(scripts, "init"))
	if err != nil {
		return false
	}
	for name := range folder.children {
		if text, _ := folder.readFile(name); bytes.Contains(text, []byte(perceusImage)) { // An error leaves no text.
			return true
		}
	}
	return false
}

// packPerceusImage writes vnfs.img as Perceus does: a cpio archive, compressed with gzip.
func (im *importer) packPerceusImage(ctx context.Context, root *node) error {
	im.Note("packing the directory %q of the capsule into %s", rootFolder, perceusImage)
	if tmp := root.children["tmp"]; tmp != nil && tmp.Mode&0o002 == 0 {
		im.Note("warning: %s/tmp is not world-writable, so this copy has probably lost its file owners and modes; "+
			"to move a capsule, use dominion vnfs export, which preserves its image", rootFolder)
	}

	const mode = 0o600 // It holds secrets.
	return im.s.createFile(path.Join(im.at, perceusImage), mode, time.Time{}, func(f *os.File) error {
		out := bufio.NewWriterSize(f, 256<<10)
		z := gzip.NewWriter(out)
		if err := writeCPIO(cancelable(ctx, z), root); err != nil {
			return err
		}
		return errors.Join(z.Close(), out.Flush())
	})
}

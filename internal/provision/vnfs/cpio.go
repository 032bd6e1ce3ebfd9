package vnfs

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
)

// cpioTypes has the type bits of st_mode for each type of entry.
var cpioTypes = map[byte]uint32{
	tar.TypeFifo: 0o010000, tar.TypeChar: 0o020000, tar.TypeDir: 0o040000,
	tar.TypeBlock: 0o060000, tar.TypeReg: 0o100000, tar.TypeSymlink: 0o120000,
}

// cpioEntry is one name in an archive of the format newc, which the kernel unpacks as an initramfs.
type cpioEntry struct {
	*file
	name         string
	inode, names int // The names of a hard link share an inode.
	size         int64
	content      io.Reader
}

// writeCPIO writes a tree in the format newc, which has no holes or extended attributes. As with GNU cpio, the last
// name of a hard link has the content.
func writeCPIO(w io.Writer, top *node) error {
	names, inodes, written := make(map[*file]int), make(map[*file]int), make(map[*file]int)
	err := top.each(".", func(_ string, f *file) error {
		if names[f]++; names[f] == 1 {
			inodes[f] = len(names)
		}
		return nil
	})
	if err != nil {
		return err
	}

	err = top.each(".", func(name string, f *file) error {
		e := cpioEntry{file: f, name: name, inode: inodes[f], names: names[f]}
		written[f]++
		switch {
		case f.Type == tar.TypeSymlink:
			e.names = 1
			e.size = int64(len(f.Link))
			e.content = strings.NewReader(f.Link)
		case f.Type == tar.TypeReg && written[f] == names[f]:
			content, err := top.openFile(name)
			if err != nil {
				return err
			}
			defer content.Close()
			e.size = f.Size
			e.content = content
		}
		return e.write(w)
	})
	if err != nil {
		return err
	}
	return cpioEntry{file: new(file), name: "TRAILER!!!", names: 1}.write(w)
}

func (e cpioEntry) write(w io.Writer) error {
	if e.size > math.MaxUint32 {
		return errors.New("a cpio archive cannot contain a file of 4 GiB or more")
	}
	modified := min(max(e.ModTime.Unix(), 0), math.MaxUint32)
	header := fmt.Appendf(nil, "070701%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%s\x00",
		e.inode, cpioTypes[e.Type]|e.Mode, e.UID, e.GID, e.names, modified, e.size, 0, 0, e.Major, e.Minor,
		len(e.name)+1, 0, e.name)

	var zeros [3]byte // Headers and contents begin at multiples of four.
	if _, err := w.Write(append(header, zeros[:-len(header)&3]...)); err != nil || e.size == 0 {
		return err
	}
	if _, err := io.CopyN(w, e.content, e.size); err != nil {
		return err
	}
	_, err := w.Write(zeros[:-e.size&3])
	return err
}

package vnfs

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os/user"
	"strconv"
	"strings"

	"dominion/internal/provision/vnfs/rootfs"
)

var errTruncated = errors.New("the tar has no end marker, so it is probably truncated")

// readTar reads a tar, compressed or not, into a new tree.
func (im *importer) readTar(ctx context.Context, in io.Reader) (*tree, error) {
	plain, err := decompress(ctx, rootfs.Cancelable(ctx, in))
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	t, r := newTree(), rootfs.NewReader(plain)
	err = im.readEntries(r, t.add)
	switch {
	case t.nodes == 0 && (errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF)):
		return nil, fmt.Errorf("%w; if it is a disk image or another kind of archive, mount or unpack it and import the directory", err)
	case err == nil && !r.Terminated && t.nodes > 0:
		return nil, errTruncated
	}
	return t, err
}

// readEntries moves the contents of a tar to the spool, and calls add for each entry.
func (im *importer) readEntries(r *rootfs.Reader, add func(*file) error) error {
	for {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		im.remember("user", e.User, e.UID)
		im.remember("group", e.Group, e.GID)
		e.User, e.Group = "", ""
		f := &file{Entry: *e}
		if e.Type == tar.TypeReg {
			err = im.keep(f, r)
		}
		if err == nil {
			err = add(f)
		}
		if err != nil {
			return fmt.Errorf("%.200q: %w", e.Name, err)
		}
	}
}

// keep appends a file's content to the spool, without its blocks of zeros.
func (im *importer) keep(f *file, content io.Reader) error {
	start := im.spooled
	var data []rootfs.Extent
	err := f.Pages(im.counted(content), func(offset int64, b []byte) error {
		data = rootfs.AppendExtent(data, rootfs.Extent{Offset: offset, Length: int64(len(b))})
		n, err := im.spool.WriteAt(b, im.spooled)
		im.spooled += int64(n)
		return err
	})
	f.Data = data
	f.Sparse = f.Sparse && f.Holes() > 0
	length := im.spooled - start
	f.open = func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(im.spool, start, length)), nil }
	return err
}

// An account is the name of a user or a group.
type account struct{ kind, name string }

// maxAccounts limits the names that an import remembers.
const maxAccounts = 100_000

func (im *importer) remember(kind, name string, id int) {
	if _, known := im.accounts[account{kind, name}]; !known && name != "" && len(name) <= 256 && len(im.accounts) < maxAccounts {
		im.accounts[account{kind, strings.Clone(name)}] = uint32(id)
	}
}

// resolveACLs finds the IDs for the names in ACLs, which is all that GNU tar records. The owners of the tar's
// files show how its author numbered them. Next come the image's own accounts, and then those of this host.
func (im *importer) resolveACLs(top *node) error {
	for kind, name := range map[string]string{"user": "etc/passwd", "group": "etc/group"} {
		b, _ := top.readFile(name) // an image may have no accounts
		for line := range strings.Lines(string(b)) {
			if f := strings.Split(line, ":"); len(f) > 2 {
				if id, err := strconv.ParseUint(f[2], 10, 32); err == nil {
					im.remember(kind, f[0], int(id))
				}
			}
		}
	}
	err := top.each(".", func(_ string, f *file) error { return f.ResolveACLs(im.lookup) })
	if errors.Is(err, rootfs.ErrUnknownName) {
		err = fmt.Errorf("%w; create the tar with --xattrs instead of --acls, so that it records numeric IDs", err)
	}
	return err
}

func (im *importer) lookup(kind, name string) (uint32, bool) {
	if id, ok := im.accounts[account{kind, name}]; ok {
		return id, true
	}
	text := ""
	if kind == "user" {
		if u, err := user.Lookup(name); err == nil {
			text = u.Uid
		}
	} else if g, err := user.LookupGroup(name); err == nil {
		text = g.Gid
	}
	id, err := strconv.ParseUint(text, 10, 32)
	if err == nil {
		im.remember(kind, name, int(id))
	}
	return uint32(id), err == nil
}

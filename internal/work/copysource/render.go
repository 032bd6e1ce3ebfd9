package copysource

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"

	"dominion/blob"
)

// WriteBelow writes the files of each machine to DIR/MACHINE/TO, as a fetch from the destination to would. The
// directories that it creates are private, because the files may be.
func (e *Each) WriteBelow(dir, to string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for _, v := range e.Variants {
		for _, machine := range v.Machines {
			for f := range v.Files() {
				if err := f.writeTo(root, path.Join(machine, path.Clean(to), f.Path)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (f File) writeTo(root *os.Root, name string) error {
	if f.Type == blob.Dir {
		return root.MkdirAll(name, 0o700)
	}
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.Type == blob.Link {
		return root.Symlink(f.Target, name)
	}

	var content io.Reader = bytes.NewReader(f.Content)
	if !f.IsRendered {
		source, err := os.Open(f.Local)
		if err != nil {
			return err
		}
		defer source.Close()
		content = source
	}
	out, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fs.FileMode(f.Mode).Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(out, content)
	return errors.Join(err, out.Close())
}

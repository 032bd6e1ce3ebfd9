package place

import (
	"io/fs"
	"os"
	"syscall"

	"dominion/internal/sys/fileop"
)

// Folder is a directory that a walk holds open. Its places need not open it again for each of their system calls.
type Folder struct {
	*os.Root
	file *os.File // file is the same directory, because an os.Root hides its descriptor.
}

// OpenFolder is Directory for a walk over many entries. The caller closes the folder.
func (p *Place) OpenFolder() (*Folder, error) {
	root, err := p.Directory()
	if err != nil {
		return nil, err
	}
	file, err := openAsFile(root)
	if err != nil {
		root.Close()
		return nil, p.fault("open", err)
	}
	return &Folder{Root: root, file: file}, nil
}

// openAsFile opens a directory again.
func openAsFile(dir *os.Root) (*os.File, error) {
	return dir.OpenFile(".", os.O_RDONLY|syscall.O_NONBLOCK, 0) // The flag saves package os four calls of fcntl.
}

// File returns the open directory. The caller must not close it, and can read its names only once.
func (f *Folder) File() *os.File { return f.file }

// In is like the function In. The place is valid until the folder is closed.
func (f *Folder) In(name string) (*Place, error) {
	p, err := In(f.Root, name)
	if err == nil {
		p.held = f.file
	}
	return p, err
}

// Close closes the directory.
func (f *Folder) Close() {
	f.file.Close()
	f.Root.Close()
}

// ReadSmall is fileop.ReadSmall for the file that Lstat has described. After nil, the caller uses File.
func (p *Place) ReadSmall(info fs.FileInfo, buf []byte) []byte {
	if p.held == nil || !info.Mode().IsRegular() {
		return nil
	}
	return fileop.ReadSmall(int(p.held.Fd()), p.Base, info.Size(), info.ModTime().UnixNano(), buf)
}

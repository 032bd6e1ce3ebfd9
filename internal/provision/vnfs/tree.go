package vnfs

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision/vnfs/rootfs"
)

// Limits of a tree.
const (
	maxMetadata = 1 << 30 // bytes of names, attributes and maps of holes
	maxLinks    = 40      // symbolic links in one path, as on Linux
)

// A file is what the names of a hard link share. The Name of its entry is unused.
type file struct {
	rootfs.Entry
	open func() (io.ReadCloser, error) // yields the Data of a regular file
}

// A node is a name in a tree.
type node struct {
	*file
	parent   *node            // nil at the top
	children map[string]*node // nil unless it is a directory
	depth    int
	layer    int // the last layer that had this name, or a name below it
}

// A tree holds the metadata of a source in memory, so that later entries and layers can replace earlier ones.
type tree struct {
	top      *node
	layer    int    // of a container image; the one that is being added
	twice    string // a file that the source has more than once
	nodes    int
	metadata int
}

func newTree() *tree {
	return &tree{top: &node{file: impliedDir(time.Now()), children: make(map[string]*node)}}
}

// impliedDir stands for a directory that has no entry of its own.
func impliedDir(modified time.Time) *file {
	return &file{Entry: rootfs.Entry{Type: tar.TypeDir, Mode: 0o755, ModTime: modified}}
}

// put gives a file a name in a directory. A directory that replaces another keeps the files of that one.
func (t *tree) put(dir *node, name string, f *file) (*node, error) {
	t.nodes++
	t.metadata += len(name) + len(f.Name) + len(f.Link) + 16*len(f.Data)
	for _, list := range []map[string]string{f.Attrs, f.TextACLs} {
		for key, value := range list {
			t.metadata += 64 + len(key) + len(value)
		}
	}
	if t.nodes > rootfs.MaxEntries || t.metadata > maxMetadata || dir.depth > rootfs.MaxPath/2 {
		return nil, fmt.Errorf("the source is too large: the limit is %d files and %d MiB of names and attributes",
			rootfs.MaxEntries, maxMetadata>>20)
	}
	n := dir.children[name]
	if n == nil || n.children == nil || f.Type != tar.TypeDir {
		if n != nil {
			t.twice = name
		}
		n = &node{parent: dir, depth: dir.depth + 1, layer: -1}
		if f.Type == tar.TypeDir {
			n.children = make(map[string]*node)
		}
		dir.children[strings.Clone(name)] = n
	}
	n.file = f
	for above := n; above != nil && above.layer != t.layer; above = above.parent {
		above.layer = t.layer
	}
	return n, nil
}

// add adds an entry of a tar, with the directories above it.
func (t *tree) add(f *file) error {
	name := f.Name
	if name == "." {
		t.top.file = f
		return nil
	}
	dir, err := t.makeDirs(path.Dir(name), f.ModTime)
	if err != nil {
		return err
	}
	if f.Type == tar.TypeLink {
		from, err := t.top.find(path.Dir(f.Link))
		if err != nil || from.children[path.Base(f.Link)] == nil || from.children[path.Base(f.Link)].children != nil {
			return fmt.Errorf("the hard link's target %.200q is not a file in the tar", f.Link)
		}
		f = from.children[path.Base(f.Link)].file
	}
	_, err = t.put(dir, path.Base(name), f)
	return err
}

func (t *tree) makeDirs(name string, modified time.Time) (dir *node, err error) {
	dir = t.top
	if name == "." {
		return dir, nil
	}
	for part := range strings.SplitSeq(name, "/") {
		if dir.children[part] == nil {
			dir, err = t.put(dir, part, impliedDir(modified))
		} else if dir, err = dir.find(part); err != nil || dir.children == nil {
			err = fmt.Errorf("%.200q is neither a directory nor a link to one in the tar", part)
		}
		if err != nil {
			return nil, err
		}
	}
	return dir, nil
}

// find resolves a path below a directory. It follows symbolic links as a system would whose root is the tree.
func (n *node) find(name string) (*node, error) {
	links := 0
	for todo := strings.Split(name, "/"); len(todo) > 0; {
		part := todo[0]
		todo = todo[1:]
		next := n.children[part]
		switch part {
		case "", ".":
			continue
		case "..":
			next = n.parent
		}
		if next == nil {
			return nil, fmt.Errorf("%.200q: %w", name, fs.ErrNotExist)
		}
		if next.Type != tar.TypeSymlink {
			n = next
			continue
		}
		if links++; links > maxLinks {
			return nil, fmt.Errorf("%.200q: too many symbolic links", name)
		}
		for path.IsAbs(next.Link) && n.parent != nil {
			n = n.parent
		}
		todo = append(strings.Split(next.Link, "/"), todo...)
	}
	return n, nil
}

func (n *node) names() []string { return slices.Sorted(maps.Keys(n.children)) }

// walk visits a directory and everything below it, sorted and parents first. The second name of a file becomes
// a hard link. content is nil except for regular files.
func (n *node) walk(visit func(e *rootfs.Entry, content io.Reader) error) error {
	first := make(map[*file]string)
	return n.each(".", func(name string, f *file) error {
		e := f.Entry
		e.Name = name
		if link, ok := first[f]; ok {
			return visit(&rootfs.Entry{Name: name, Type: tar.TypeLink, Link: link, Mode: e.Mode, UID: e.UID, GID: e.GID, ModTime: e.ModTime}, nil)
		}
		first[f] = name
		if e.Type != tar.TypeReg {
			return visit(&e, nil)
		}
		content, err := f.open()
		if err != nil {
			return err
		}
		defer content.Close()
		return visit(&e, content)
	})
}

// each calls do for a node and everything below it. It adds the name to the error.
func (n *node) each(name string, do func(name string, f *file) error) error {
	if len(name) > rootfs.MaxPath {
		return fmt.Errorf("%.200q: the name is too long", name)
	}
	if err := do(name, n.file); err != nil {
		return fmt.Errorf("%.200q: %w", name, err)
	}
	for _, child := range n.names() {
		if err := n.children[child].each(path.Join(name, child), do); err != nil {
			return err
		}
	}
	return nil
}

// openFile opens a regular file below a directory, with zeros for its holes.
func (n *node) openFile(name string) (io.ReadCloser, error) {
	f, err := n.find(name)
	if err != nil {
		return nil, err
	}
	if f.Type != tar.TypeReg {
		return nil, fmt.Errorf("%.200q is not a regular file", name)
	}
	content, err := f.open()
	if err != nil {
		return nil, err
	}
	var parts []io.Reader
	pos := int64(0)
	for _, x := range f.Data {
		parts = append(parts, io.LimitReader(zeroReader{}, x.Offset-pos), io.LimitReader(content, x.Length))
		pos = x.End()
	}
	return readCloser{io.MultiReader(append(parts, io.LimitReader(zeroReader{}, f.Size-pos))...), content}, nil
}

// maxDocument is the largest file that is read into memory, in bytes.
const maxDocument = 16 << 20

func (n *node) readFile(name string) ([]byte, error) {
	f, err := n.openFile(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxDocument+1))
	if len(b) > maxDocument {
		return nil, fmt.Errorf("%.200q is too large", name)
	}
	return b, err
}

type readCloser struct {
	io.Reader
	io.Closer
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

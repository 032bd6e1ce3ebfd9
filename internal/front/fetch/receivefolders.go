package fetch

import (
	"os"
	"path"

	"dominion/internal/sys/place"
)

// An os.Root opens each component of a path anew. So the receiver holds the folders that it has used, and reaches a
// folder from its parent.

// openFromParent opens a name in its parent, if that is held. After an error it tries the whole path, because a link
// may lead out of the parent and stay below the machine's directory.
func openFromParent[T any](r *receiver, name string, open func(*os.Root, string) (T, error)) (T, error) {
	if parent := r.folders[path.Dir(name)]; parent != nil {
		if opened, err := open(parent, path.Base(name)); err == nil {
			return opened, nil
		}
	}
	return open(r.root, name)
}

// holdFolder opens an existing folder below the machine's directory. It stays open until commitReady.
func (r *receiver) holdFolder(name string) (*os.Root, error) {
	if folder := r.folders[name]; folder != nil {
		return folder, nil
	}
	folder, err := openFromParent(r, name, func(dir *os.Root, name string) (*os.Root, error) {
		return dir.OpenRoot(name + "/.") // With "/." a FIFO cannot block us.
	})
	if err != nil {
		return nil, err
	}
	r.folders[name] = folder
	return folder, nil
}

// holdParent prepares the way to a folder and its siblings. It may close all other folders.
func (r *receiver) holdParent(name string) {
	r.commitIfFull()
	_, _ = r.holdFolder(path.Dir(name)) // The whole path serves instead, and explains any error.
}

// openFolder is holdFolder for a folder that gets entries. It creates a missing one, and reads its inheritance.
func (r *receiver) openFolder(name string) (folder *os.Root, isNew bool, err error) {
	if _, isOpen := r.inheritances[name]; isOpen {
		return r.folders[name], false, nil
	}
	if isNew, err = r.createFolder(name); err != nil {
		return nil, false, err
	}
	if folder, err = r.holdFolder(name); err != nil {
		return nil, false, err
	}
	inherited, err := place.ReadInheritance(folder)
	if err != nil {
		return nil, false, err
	}
	r.inheritances[name] = inherited
	return folder, isNew, nil
}

// createFolder creates a folder below the machine's directory, unless it exists.
func (r *receiver) createFolder(name string) (isNew bool, _ error) {
	if parent := r.folders[path.Dir(name)]; parent != nil {
		if _, err := parent.Stat(path.Base(name)); err == nil {
			return false, nil
		}
		if parent.Mkdir(path.Base(name), 0o755) == nil {
			r.changed[path.Dir(name)] = true
			return true, nil
		}
	}

	parents := listMissingParents(r.root.Stat, name)
	if len(parents) == 0 {
		return false, nil
	}
	for _, parent := range parents {
		r.changed[parent] = true
	}
	return true, r.root.MkdirAll(name, 0o755)
}

// releaseFolders gives up all folders, except that of a file that is still being written. The caller closes them.
func (r *receiver) releaseFolders() (released []*os.Root) {
	for name, folder := range r.folders {
		if r.file == nil || folder != r.folder {
			released = append(released, folder)
			delete(r.folders, name)
			delete(r.inheritances, name)
		}
	}
	return released
}

package guarded

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/internal/sys/place"
)

const modeBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// rawText is a path that need not be UTF-8.
type rawText string

// String returns a text that a message can carry.
func (t rawText) String() string {
	text, _ := blob.EscapeName(string(t))
	return text
}

// MarshalText implements encoding.TextMarshaler.
func (t rawText) MarshalText() ([]byte, error) {
	return []byte((&url.URL{Path: string(t)}).EscapedPath()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *rawText) UnmarshalText(escaped []byte) error {
	text, err := url.PathUnescape(string(escaped))
	*t = rawText(text)
	return err
}

// content is what tells the change's own work from somebody else's. It is zero if nothing is at a path.
type content struct {
	Type   blob.Type `json:"type,omitempty"`
	Digest string    `json:"digest,omitempty"` // Digest is empty for an append, whose file may be huge.
	Target rawText   `json:"target,omitempty"`
}

// A snapshot is what is at a path.
type snapshot struct {
	content
	Size       int64             `json:"size,omitempty"`
	Inode      uint64            `json:"inode,omitempty"`
	Mode       fs.FileMode       `json:"mode,omitempty"`
	UID        int               `json:"uid,omitempty"`
	GID        int               `json:"gid,omitempty"`
	ModTime    time.Time         `json:"mtime,omitzero"`
	Attributes map[string][]byte `json:"attributes"`
}

func (s *snapshot) toAs() place.As {
	return place.As{Mode: &s.Mode, UID: &s.UID, GID: &s.GID, ModTime: &s.ModTime}
}

// errNoParent says that a directory on the way to a path is missing, or is something else now.
var errNoParent = errors.New("its directory no longer exists")

// openPlace follows no link, because the path of an item has none.
func (it *item) openPlace() (*place.Place, error) {
	at, err := place.Open(string(it.Path))
	if err == nil && at.Path() != string(it.Path) {
		at.Close()
		return nil, errNoParent
	}
	for _, other := range []error{fs.ErrNotExist, syscall.ENOTDIR, place.ErrLink} {
		if errors.Is(err, other) {
			return nil, errNoParent
		}
	}
	return at, err
}

// readNow returns what is at the item's path.
func (it *item) readNow(ctx context.Context) (snapshot, error) {
	at, err := it.openPlace()
	if errors.Is(err, errNoParent) {
		return snapshot{}, nil
	}
	if err != nil {
		return snapshot{}, err
	}
	defer at.Close()
	return it.readAt(ctx, at)
}

func (it *item) readAt(ctx context.Context, at *place.Place) (s snapshot, _ error) {
	info, err := at.Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	owner := info.Sys().(*syscall.Stat_t)
	s = snapshot{Inode: owner.Ino, UID: int(owner.Uid), GID: int(owner.Gid)}
	if info.Mode().Type() == fs.ModeSymlink {
		target, err := at.Dir.Readlink(at.Base)
		s.content = content{Type: blob.Link, Target: rawText(target)}
		return s, err
	}

	f, err := openEntry(at, info.IsDir())
	if err != nil {
		return s, err
	}
	defer f.Close()
	s.Type = blob.Dir
	s.Mode = info.Mode() & modeBits
	s.ModTime = info.ModTime()
	if s.Attributes, err = place.ReadAttributes(f); err != nil || info.IsDir() {
		return s, err
	}

	s.Type = blob.File
	s.Size = info.Size()
	if it.IsAppend {
		return s, nil
	}
	sum := sha256.New()
	err = copyFile(ctx, sum, f)
	s.Digest = blob.Digest(sum.Sum(nil)).String()
	return s, err
}

// openEntry opens a directory or a regular file for reading.
func openEntry(at *place.Place, isDir bool) (*os.File, error) {
	if !isDir {
		f, _, err := at.File(os.O_RDONLY)
		return f, err
	}
	dir, err := at.Directory()
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.Open(".")
}

func copyFile(ctx context.Context, to io.Writer, from *os.File) error {
	r := place.Reading(ctx, from)
	defer r.Stop()
	_, err := io.Copy(to, r)
	return err
}

// setAccess gives an open file or directory a mode, an owner and a time. attributes may be nil, and then stay.
func setAccess(f *os.File, as place.As, attributes map[string][]byte) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	uid, gid := getID(as.UID), getID(as.GID)
	getsUser := uid >= 0 && uid != int(owner.Uid)
	getsGroup := gid >= 0 && gid != int(owner.Gid)
	if getsUser || getsGroup { // It clears the setuid bit and the capabilities, so it comes first.
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	if attributes != nil {
		if err := place.SetAttributes(f, attributes); err != nil {
			return err
		}
	}

	if info, err = f.Stat(); err != nil {
		return err
	}
	if as.Mode != nil && *as.Mode != info.Mode()&modeBits {
		if err := place.SetMode(f, *as.Mode, as.IsModeDefault); err != nil {
			return err
		}
	}
	if as.ModTime != nil && !as.ModTime.Equal(info.ModTime()) {
		if err := place.SetTime(f, *as.ModTime); err != nil {
			return err
		}
	}
	return f.Sync()
}

// getID returns -1, which leaves an owner as it is, for nil.
func getID(id *int) int {
	if id == nil {
		return -1
	}
	return *id
}

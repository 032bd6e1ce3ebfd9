package track

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/sys/place"
)

// File is the state of a file at one moment.
type File struct {
	Kind     string    `json:"kind" doc:"file, directory, link, fifo, socket or device"`
	Mode     string    `json:"mode" doc:"permissions in octal, four digits"`
	UID      uint32    `json:"uid" doc:"uid of the owner"`
	GID      uint32    `json:"gid" doc:"gid of the group"`
	Size     int64     `json:"size" doc:"bytes"`
	Modified time.Time `json:"modified" doc:"when its content was last changed"`
	SHA256   string    `json:"sha256,omitempty" doc:"digest of its content, in hexadecimal"`
	Target   string    `json:"target,omitempty" doc:"the target of a symbolic link"`
	Problem  string    `json:"problem,omitempty" doc:"why it could not be read"`
}

// known is a File with its content, if that is kept.
type known struct {
	File
	Content []byte `json:"content,omitempty"`
	stamp   string // It is from before the digest.
}

// files maps paths to files.
type files map[string]*known

func (f files) names() []string { return slices.Sorted(maps.Keys(f)) }

// watch is one path given to add, with its options.
type watch struct {
	Path      string `json:"path" doc:"the watched path"`
	Recursive bool   `json:"recursive,omitempty" doc:"whether everything below it is watched too"`
	FilesOnly bool   `json:"files_only,omitempty" doc:"regular files only"`
	Keep      bool   `json:"keep,omitempty" doc:"whether copies of the files' contents are kept"`
}

func (w watch) covers(name string) bool { return w.Path == name || w.Recursive && below(w.Path, name) }

// scan adds the current state of a watch's files.
func (f files) scan(ctx context.Context, w watch, digests bool) error {
	return f.scanFrom(ctx, walk{watch: w, digests: digests})
}

func (f files) scanFrom(ctx context.Context, w walk) error {
	p, err := place.Open(w.Path)
	if missing(err) {
		return nil
	}
	if err != nil {
		f[w.Path] = &known{File: File{Problem: err.Error()}}
		return nil
	}
	defer p.Close()
	return f.look(ctx, w, p, w.Path, 0)
}

// walk is a watch with the options of one scan.
type walk struct {
	watch
	digests bool
	earlier files // A file that still has its stamp of then is not read again.
}

// look adds the entry at p and, in a recursive watch, everything below it. Invalid UTF-8 in names is
// replaced. An unreadable entry gets a Problem instead of an error, because the rest is still useful.
func (f files) look(ctx context.Context, w walk, p *place.Place, name string, depth int) error {
	info, err := p.Lstat()
	if missing(err) {
		return nil // removed in the meantime
	}
	if err != nil {
		f[name] = &known{File: File{Problem: err.Error()}}
		return nil
	}
	if !w.FilesOnly || info.Mode().IsRegular() {
		k, err := w.describe(ctx, p, name, info)
		if err != nil {
			return err
		}
		if old := f[name]; old != nil && k.Content == nil {
			k.Content = old.Content // another watch keeps it
		}
		if f[name] = k; len(f) > maxFiles {
			return call.Errorf(call.Failed, "there are more than %d files to watch", maxFiles)
		}
	}
	if !info.IsDir() || !w.Recursive {
		return nil
	}
	if depth == maxDepth {
		return call.Errorf(call.Failed, "%s is more than %d directories deep", name, maxDepth)
	}
	dir, err := p.Directory()
	if err != nil {
		return nil // removed or replaced in the meantime
	}
	defer dir.Close()
	d, err := dir.Open(".")
	if err != nil {
		return nil
	}
	defer d.Close()
	inner, err := d.Readdirnames(maxFiles + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read directory %s: %w", name, err)
	}
	slices.Sort(inner)
	for _, base := range inner {
		if strings.HasPrefix(base, place.DraftPrefix) {
			continue // one of our drafts
		}
		in, err := place.In(dir, base)
		if err != nil {
			continue
		}
		if err := f.look(ctx, w, in, path.Join(name, text(base)), depth+1); err != nil {
			return err
		}
	}
	return nil
}

var kinds = map[fs.FileMode]string{0: "file", fs.ModeDir: "directory", fs.ModeSymlink: "link", fs.ModeNamedPipe: "fifo", fs.ModeSocket: "socket"}

// describe returns a file's state. It fails only if ctx ends.
func (w walk) describe(ctx context.Context, p *place.Place, name string, info fs.FileInfo) (*known, error) {
	k := &known{stamp: string(inventory.AppendStamp(nil, info.Sys().(*syscall.Stat_t)))}
	if old := w.earlier[name]; old != nil && old.stamp == k.stamp && old.Problem == "" {
		return old, context.Cause(ctx)
	}
	k.set(info)
	switch {
	case k.Kind == "link":
		target, err := p.Dir.Readlink(p.Base)
		if k.Target = text(target); err != nil {
			k.Problem = err.Error()
		}
	case k.Kind == "file" && w.digests && info.Size() <= maxDigest:
		f, info, err := p.File(os.O_RDONLY)
		if err != nil {
			k.Problem = err.Error()
			break
		}
		defer f.Close()
		k.set(info)
		r := place.Reading(ctx, f)
		defer r.Stop()
		sum := sha256.New()
		var head bytes.Buffer
		if w.Keep {
			_, err = io.CopyN(io.MultiWriter(sum, &head), r, maxKept+1)
		}
		if err == nil {
			_, err = io.Copy(sum, io.LimitReader(r, maxDigest))
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			k.Problem = err.Error()
			break
		}
		k.SHA256 = hex.EncodeToString(sum.Sum(nil))
		if w.Keep && head.Len() <= maxKept {
			k.Content = append([]byte{}, head.Bytes()...)
		}
	}
	return k, context.Cause(ctx)
}

func (f *File) set(info fs.FileInfo) {
	st := info.Sys().(*syscall.Stat_t)
	f.Kind = "device"
	if kind, ok := kinds[info.Mode().Type()]; ok {
		f.Kind = kind
	}
	f.Mode, f.UID, f.GID, f.Size, f.Modified = fmt.Sprintf("%04o", st.Mode&0o7777), st.Uid, st.Gid, info.Size(), info.ModTime().UTC()
}

// text replaces invalid UTF-8 in a name, so that an answer can carry it.
func text(s string) string { return strings.ToValidUTF8(s, string(utf8.RuneError)) }

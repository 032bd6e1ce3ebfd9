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
	"dominion/internal/modules/place"
)

// File is what a file is at some time.
type File struct {
	Kind     string    `json:"kind" doc:"file, directory, link, fifo, socket or device"`
	Mode     string    `json:"mode" doc:"permissions in octal, four digits"`
	UID      uint32    `json:"uid" doc:"number of the owner"`
	GID      uint32    `json:"gid" doc:"number of the group"`
	Size     int64     `json:"size" doc:"bytes"`
	Modified time.Time `json:"modified" doc:"when its content was last changed"`
	SHA256   string    `json:"sha256,omitempty" doc:"digest of its content, in hexadecimal"`
	Target   string    `json:"target,omitempty" doc:"of a symbolic link: what it says"`
	Problem  string    `json:"problem,omitempty" doc:"why it could not be looked at"`
}

// known is a File, and its content where that is kept.
type known struct {
	File
	Content []byte `json:"content,omitempty"`
}

// files are files by their paths.
type files map[string]*known

func (f files) names() []string { return slices.Sorted(maps.Keys(f)) }

// watch is what add was told.
type watch struct {
	Path      string `json:"path" doc:"what is watched"`
	Recursive bool   `json:"recursive,omitempty" doc:"all that is below it, too"`
	FilesOnly bool   `json:"files_only,omitempty" doc:"regular files only"`
	Keep      bool   `json:"keep,omitempty" doc:"contents are kept"`
}

func (w watch) covers(name string) bool { return w.Path == name || w.Recursive && below(w.Path, name) }

// scan adds what a watch is about, as it is now.
func (f files) scan(ctx context.Context, w watch, digests bool) error {
	p, err := place.Open(w.Path)
	if missing(err) {
		return nil
	}
	if err != nil {
		f[w.Path] = &known{File: File{Problem: err.Error()}}
		return nil
	}
	defer p.Close()
	return f.look(ctx, walk{w, digests}, p, w.Path, 0)
}

// walk is how a watch is looked at.
type walk struct {
	watch
	digests bool
}

// look adds what has a name (with other characters for those that are not UTF-8), and in a recursive watch what is below it. What cannot be
// read has a problem, and is no error: the rest is worth seeing.
func (f files) look(ctx context.Context, w walk, p *place.Place, name string, depth int) error {
	info, err := p.Lstat()
	if missing(err) {
		return nil // gone meanwhile
	}
	if err != nil {
		f[name] = &known{File: File{Problem: err.Error()}}
		return nil
	}
	if !w.FilesOnly || info.Mode().IsRegular() {
		k, err := w.describe(ctx, p, info)
		if err != nil {
			return err
		}
		if old := f[name]; old != nil && k.Content == nil {
			k.Content = old.Content // of another watch that keeps it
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
		return nil // gone, or another meanwhile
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
			continue // one of ours, being written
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

// describe tells what a file is. The error is that of ctx.
func (w walk) describe(ctx context.Context, p *place.Place, info fs.FileInfo) (*known, error) {
	k := &known{}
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

// text makes a name that need not be UTF-8 fit for an answer.
func text(s string) string { return strings.ToValidUTF8(s, string(utf8.RuneError)) }

package copy

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/place"
	"dominion/module"
)

// GetIn is the input of get.
type GetIn struct {
	Path    string            `json:"path" doc:"the file, or the directory" required:"true" pattern:"/.*" max:"4095"`
	Resume  map[string]string `json:"resume,omitempty" doc:"resumes an interrupted transfer. Each key is a machine name, and its value is OFFSET SIZE MTIME PATH of the partly fetched file; the machine skips the files before that one. A key have/NAME has checksums of the files that the receiver already has from machine NAME, which need not be sent" max:"10000"`
	Escaped bool              `json:"escaped,omitempty" doc:"set this for a path that is not valid UTF-8, and write each invalid byte and each percent sign in path as %XX"`

	Match   string   `json:"match,omitempty" doc:"send only the paths below the directory that match these wildcards, such as *.log. If a file has literally this name, that file is sent instead" max:"4095"`
	Exclude []string `json:"exclude,omitempty" doc:"patterns of paths to exclude, as for rsync --exclude" max:"1000"`
}

// GetOut is the output of get.
type GetOut struct {
	Files   int      `json:"files" doc:"number of files that were sent or are unchanged"`
	Bytes   int64    `json:"bytes" doc:"their bytes"`
	LeftOut []string `json:"left_out,omitempty" doc:"links, devices and other special files, which are not sent; only the first ones are listed"`
	More    int      `json:"more_left_out,omitempty" doc:"number of skipped special files that are not listed in left_out"`
	Failed  []string `json:"failed,omitempty" doc:"the first 20 files that failed, with the reasons; the other files were copied"`

	Unchanged int `json:"unchanged,omitempty" doc:"number of files that the receiver already had"`
}

// Frame is the header of each file or directory in the live output of get. It is sent as a varint with the
// length of the JSON, then the JSON. For a file, the content from Offset on follows, then the 32-byte
// SHA-256 of the whole file. A digest of 32 zeros withdraws the file, which may be sent again.
type Frame struct {
	Path   string    `json:"path"` // slash-separated, below the directory; "." for the requested path
	Type   blob.Type `json:"type"` // file or dir
	Mode   uint32    `json:"mode"` // permissions
	Mtime  int64     `json:"mtime_ns"`
	Size   int64     `json:"size,omitempty"`
	Offset int64     `json:"offset,omitempty"`
	Sparse bool      `json:"sparse,omitempty"`
	Sticky bool      `json:"sticky,omitempty"` // directories only
	// Escaped reports that Path is the result of blob.EscapeName.
	Escaped bool `json:"escaped,omitempty"`
	// Gap reports that an earlier file has failed. A fetch that resumed here would miss that file.
	Gap bool `json:"gap,omitempty"`
	// End is set in the last frame, which describes no file.
	End bool `json:"end,omitempty"`
	// Unchanged is set in the last frame if files were left out because of a Have.
	Unchanged bool `json:"unchanged,omitempty"`
}

// MaxFrame is the size limit of a Frame's JSON, in bytes.
const MaxFrame = 32 << 10

// Limits of the walk.
const (
	maxDepth   = 200
	maxInDir   = 200_000
	maxLeftOut = 20
	maxTried   = 1_000_000 // names that wildcards are tried on in vain
	maxReads   = 3         // attempts to read a file that keeps changing
)

// Resume is the position from which get continues. GetIn holds it as text.
type Resume struct {
	Offset, Size, Mtime int64
	Path                string
}

// String returns the text that ParseResume reads. A slash before the path marks it as escaped.
func (r Resume) String() string {
	if text, escaped := blob.EscapeName(r.Path); escaped {
		r.Path = "/" + text
	}
	return fmt.Sprintf("%d %d %d %s", r.Offset, r.Size, r.Mtime, r.Path)
}

// ParseResume parses the result of Resume.String.
func ParseResume(text string) (r Resume, err error) {
	part := strings.SplitN(text, " ", 4)
	if len(part) != 4 || part[3] == "" {
		return r, call.Errorf(call.Invalid, "resume: %.100q is not in the format OFFSET SIZE MTIME PATH", text)
	}
	for i, to := range []*int64{&r.Offset, &r.Size, &r.Mtime} {
		if *to, err = strconv.ParseInt(part[i], 10, 64); err != nil || i < 2 && *to < 0 {
			return r, call.Errorf(call.Invalid, "resume: %.100q is not in the format OFFSET SIZE MTIME PATH", text)
		}
	}
	if r.Path, err = blob.UnescapeName(strings.CutPrefix(part[3], "/")); err != nil {
		return r, call.Errorf(call.Invalid, "resume: %v", err)
	}
	return r, nil
}

type getter struct {
	ctx    context.Context //nolint:containedctx // of the one call that it is for
	to     *bufio.Writer   // Small files share the frames of the live output.
	resume *Resume         // nil: start from the beginning
	out    GetOut
	failed failures
	buf    []byte

	selection Selection
	found     int // found counts the entries that the selection has, and tried those that it lacks.
	tried     int
	have      *Have // have is nil if the receiver has not said what it has.
	unchanged map[entryID]bool
}

func get(ctx context.Context, env *module.Env, in GetIn) (GetOut, error) {
	if env.Stdout == nil {
		return GetOut{}, call.Errorf(call.Invalid, "this method sends files as live output, which the caller did "+
			"not request; use dominion fetch")
	}
	g := &getter{ctx: ctx, to: bufio.NewWriterSize(env.Stdout, 32<<10), buf: make([]byte, 128<<10)}
	if err := g.readArguments(in, env.Machine); err != nil {
		return GetOut{}, err
	}
	at, err := follow(in.Path, in.Escaped)
	if err != nil {
		return GetOut{}, err
	}
	defer at.Close()
	name := "."
	if literal, err := g.selection.findLiteral(at); err != nil {
		return GetOut{}, err
	} else if literal != nil {
		defer literal.Close()
		at, name = literal, in.Match
	}
	info, err := at.Lstat()
	if err != nil {
		return GetOut{}, err
	}

	err = g.top(at, name, info)
	g.out.Failed = g.failed.named
	if err != nil && endsCall(ctx, err) {
		return g.out, err
	}
	end := Frame{Path: ".", End: true, Unchanged: g.out.Unchanged > 0}
	return g.out, cmp.Or(g.frame(end), g.to.Flush(), err, g.failed.err())
}

func (g *getter) readArguments(in GetIn, machine string) (err error) {
	from, _ := blob.UnescapeName(in.Path, in.Escaped) // follow reports the error.
	if g.selection, err = NewSelection(from, in.Match, in.Exclude); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	if text, ok := in.Resume[machine]; ok {
		r, err := ParseResume(text)
		if err != nil {
			return err
		}
		g.resume = &r
	}
	if h, err := ParseHave(in.Resume[HaveKey(machine)]); err == nil { // A later version is only a hint too.
		g.have = &h
	}
	return nil
}

// top sends the file or directory that the order names. name is its path in frames.
func (g *getter) top(at *place.Place, name string, info fs.FileInfo) error {
	expands := name == "." && g.selection.glob != nil
	if !expands && !g.selection.Admits(name, info.IsDir()) {
		return nil
	}
	if g.have != nil {
		g.unchanged = g.have.findUnchanged(g.ctx, g.selection, at, name)
	}
	if !expands && !info.IsDir() {
		return g.file(at, name)
	}

	dir, err := at.OpenFolder()
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := g.dir(dir, name, info, 0); err != nil || !expands {
		return err
	}
	switch {
	case g.tried > maxTried:
		return call.Errorf(call.Failed, "the search stopped after more than %d files that do not match; use a more "+
			"specific pattern", maxTried)
	case g.found == 0 && g.failed.count == 0:
		return call.Errorf(call.Failed, "nothing in %s matches %s", printable(at.Path()), g.selection.pattern)
	}
	return nil
}

// isUnchanged reports whether the receiver has an entry already.
func (g *getter) isUnchanged(path string, info fs.FileInfo) bool {
	return len(g.unchanged) > 0 && g.unchanged[g.have.identifyCopy(path, info)]
}

// dir sends a directory and its contents, in manifest order.
func (g *getter) dir(dir *place.Folder, path string, info fs.FileInfo, depth int) error {
	if depth > maxDepth {
		return call.Errorf(call.Failed, "%s: directories are nested more than %d levels deep", path, maxDepth)
	}
	if g.selection.Admits(path, true) && !g.isUnchanged(path, info) && (!g.beforeResume(path) || path == ".") {
		if err := g.frame(Frame{Path: path, Type: blob.Dir, Mode: unixMode(info.Mode()), Sticky: info.Mode()&fs.ModeSticky != 0, Mtime: info.ModTime().UnixNano()}); err != nil {
			return err
		}
	}
	names, err := list(dir)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	for _, name := range names {
		if g.tried > maxTried {
			break
		}
		sub := name
		if path != "." {
			sub = path + "/" + name
		}
		if err := g.one(dir, name, sub, depth); err != nil {
			if endsCall(g.ctx, err) {
				return err
			}
			g.failed.add(err)
		}
	}
	return nil
}

func (g *getter) one(dir *place.Folder, name, path string, depth int) error {
	if g.ctx.Err() != nil {
		return context.Cause(g.ctx)
	}
	at, err := dir.In(name)
	if err != nil {
		return err
	}
	info, err := at.Lstat()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // removed in the meantime
	case err != nil:
		return err
	case strings.HasPrefix(name, place.DraftPrefix): // still being written
		return nil
	case !g.selects(path, info):
		return nil
	case info.IsDir():
		sub, err := at.OpenFolder()
		if err != nil {
			return err
		}
		defer sub.Close()
		return g.dir(sub, path, info, depth+1)
	case info.Mode().IsRegular():
		return g.file(at, path)
	}
	if len(g.out.LeftOut) < maxLeftOut {
		g.out.LeftOut = append(g.out.LeftOut, printable(path))
	} else {
		g.out.More++
	}
	return nil
}

// selects reports whether an entry is sent, entered, or reported as left out.
func (g *getter) selects(path string, info fs.FileInfo) bool {
	isWanted, mayLead := g.selection.judge(path, info.IsDir())
	if isWanted {
		g.found++
		return true
	}
	if g.selection.glob == nil {
		return false
	}
	g.tried++
	// A shell would follow a link on the way, except for **.
	return mayLead && (info.IsDir() || info.Mode().Type() == fs.ModeSymlink && !g.selection.glob.IsRecursive())
}

// list returns the names in a directory, sorted.
func list(dir *place.Folder) ([]string, error) {
	names, err := dir.File().Readdirnames(maxInDir + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(names) > maxInDir {
		return nil, call.Errorf(call.Failed, "the directory contains more than %d files", maxInDir)
	}
	slices.Sort(names)
	return names, nil
}

// beforeResume reports whether a path sorts before the resume position. A Have knows better which files are there.
func (g *getter) beforeResume(path string) bool {
	return g.resume != nil && g.have == nil && blob.Compare(path, g.resume.Path) < 0
}

// file sends a file, and sends it again if it was truncated or overwritten meanwhile.
func (g *getter) file(at *place.Place, path string) error {
	if g.beforeResume(path) {
		return nil
	}
	for range maxReads {
		if err := g.once(at, path); !errors.Is(err, blob.ErrChanged) {
			return err
		}
	}
	return call.Errorf(call.Conflict, "%s changed while it was read, in each of %d attempts",
		printable(at.Path()), maxReads)
}

// once sends a file's current content. It withdraws the file if the read fails or the file changes.
func (g *getter) once(at *place.Place, path string) error {
	f, info, err := at.File(os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) && path != "." {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	content, err := blob.ContentOf(f, info)
	if err != nil {
		return err
	}
	if !content.Buffered && g.isUnchanged(path, info) {
		g.out.Files++
		g.out.Unchanged++
		g.out.Bytes += content.Size()
		return nil
	}
	fr := Frame{Path: path, Type: blob.File, Mode: unixMode(info.Mode()), Mtime: info.ModTime().UnixNano(), Size: content.Size(), Sparse: blob.Sparse(info)}
	if r := g.resume; r != nil && r.Path == path && r.Size == fr.Size && r.Mtime == fr.Mtime && r.Offset <= fr.Size && !content.Buffered {
		fr.Offset, r.Offset = r.Offset, 0 // the receiver drops its partial copy if the file is withdrawn
	}
	if err := g.frame(fr); err != nil {
		return err
	}
	digest, err := g.body(content, fr.Offset)
	if err == nil {
		err = content.Verify(g.ctx, digest)
	}
	if err != nil && endsCall(g.ctx, err) {
		return err
	}
	if err != nil {
		return cmp.Or(g.send(make([]byte, sha256.Size)), err)
	}
	g.out.Files++
	g.out.Bytes += fr.Size
	return g.send(digest[:])
}

// body sends content from an offset on, and returns the digest of the whole content. After a failed read
// it sends zeros, because the receiver counts bytes to find the next frame.
func (g *getter) body(content *blob.Content, offset int64) (digest blob.Digest, failed error) {
	sum := sha256.New()
	for at := int64(0); at < content.Size(); at += int64(len(g.buf)) {
		if g.ctx.Err() != nil {
			return digest, context.Cause(g.ctx)
		}
		piece := g.buf[:min(int64(len(g.buf)), content.Size()-at)]
		if failed == nil {
			_, failed = io.ReadFull(content, piece)
			sum.Write(piece)
		}
		if failed != nil {
			clear(piece)
		}
		if from := max(offset-at, 0); from < int64(len(piece)) {
			if err := g.send(piece[from:]); err != nil {
				return digest, err
			}
		}
	}
	if errors.Is(failed, io.EOF) || errors.Is(failed, io.ErrUnexpectedEOF) {
		failed = blob.ErrChanged
	}
	return blob.Digest(sum.Sum(nil)), failed
}

func (g *getter) frame(f Frame) error {
	long := blob.CheckPath(f.Path) != nil
	f.Path, f.Escaped = blob.EscapeName(f.Path)
	f.Gap = g.failed.count > 0
	b, err := json.Marshal(f)
	if long || err != nil || len(b) > MaxFrame {
		return call.Errorf(call.Failed, "%.200q: the path is too long", f.Path)
	}
	return g.send(append(binary.AppendUvarint(nil, uint64(len(b))), b...))
}

func (g *getter) send(b []byte) error {
	if _, err := g.to.Write(b); err != nil {
		return &sendError{err}
	}
	return nil
}

// unixMode returns the permission bits. A frame carries no other bits in Mode.
func unixMode(m fs.FileMode) uint32 { return uint32(m.Perm()) }

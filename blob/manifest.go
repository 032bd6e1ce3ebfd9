package blob

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"unicode/utf8"

	"dominion/internal/text/plainjson"
)

// Limits of a manifest.
const (
	MaxManifest = 32 << 20 // bytes
	MaxEntries  = 100_000
	maxPath     = 4096 // bytes of an entry's path
	maxName     = 255  // bytes of one component
	maxTarget   = 4095 // bytes of a link's target
	maxOwner    = 64   // bytes of a user's or a group's name
	maxSalt     = 64   // bytes
	maxLine     = 64 << 10
)

// ErrManifest is wrapped by every error about a manifest's content.
var ErrManifest = errors.New("malformed manifest")

// Type is the kind of an entry.
type Type string

// The types of entries.
const (
	File Type = "file"
	Dir  Type = "dir"
	Link Type = "link"
)

// Entry is one file of a manifest.
type Entry struct {
	// Path is slash-separated and relative. The root of the manifest is ".".
	Path   string  `json:"path"`
	Type   Type    `json:"type"`
	Mode   uint32  `json:"mode,omitempty"`     // permissions and 04000, 02000, 01000; not for links
	Mtime  int64   `json:"mtime_ns,omitempty"` // Unix time in nanoseconds; not for links
	Owner  *Owner  `json:"owner,omitempty"`    // nil: the user who writes the file
	Size   int64   `json:"size,omitempty"`     // bytes of a file
	Digest *Digest `json:"digest,omitempty"`   // of a file
	Sparse bool    `json:"sparse,omitempty"`   // a file with holes
	Target string  `json:"target,omitempty"`   // of a link
}

// Owner is a user and a group. The names apply on machines that know them, the numbers elsewhere.
type Owner struct {
	User  string `json:"user,omitempty"`
	UID   uint32 `json:"uid"`
	Group string `json:"group,omitempty"`
	GID   uint32 `json:"gid"`
}

// Manifest lists the files of a tree, sorted by path, component by component, so a directory precedes its
// contents. The manifest of a single file or link has one entry, with the path ".".
type Manifest struct {
	Entries []Entry
	Bytes   int64 // of all files
	// Salt is random text of at most 64 bytes, or empty. It keeps those who see the manifest's digest from guessing
	// the content of a file.
	Salt string
}

// header is the first line of an encoded manifest.
type header struct {
	Version int    `json:"dominion_manifest"`
	Entries int    `json:"entries"`
	Bytes   int64  `json:"bytes"`
	Salt    string `json:"salt,omitempty"`
}

// wireEntry is the encoded form of an Entry; see EscapeName.
type wireEntry struct {
	Entry
	Escaped       bool `json:"escaped,omitempty"`
	TargetEscaped bool `json:"target_escaped,omitempty"`
}

func (e *Entry) wire() *wireEntry {
	w := &wireEntry{Entry: *e}
	w.Path, w.Escaped = EscapeName(e.Path)
	w.Target, w.TargetEscaped = EscapeName(e.Target)
	return w
}

func readEntry(in *bufio.Reader) (e Entry, err error) {
	line, err := readLine(in)
	if err != nil {
		return e, err
	}
	if plain, ok := parsePlain(line); ok {
		return plain, nil
	}
	var w wireEntry
	if err := decodeLine(line, &w); err != nil {
		return e, err
	}
	e = w.Entry
	if e.Path, err = UnescapeName(w.Path, w.Escaped); err == nil {
		e.Target, err = UnescapeName(w.Target, w.TargetEscaped)
	}
	if err != nil {
		return e, fmt.Errorf("%w: %v", ErrManifest, err)
	}
	return e, nil
}

// version returns 2 only if a name needs escapes, because older programs read only version 1.
func (m *Manifest) version() int {
	for i := range m.Entries {
		if e := &m.Entries[i]; !utf8.ValidString(e.Path) || !utf8.ValidString(e.Target) {
			return 2
		}
	}
	return 1
}

// Append appends the encoded manifest: a JSON line for the header and one for each entry. The encoding is
// canonical. The error wraps ErrManifest.
func (m *Manifest) Append(b []byte) ([]byte, error) {
	h := header{Version: m.version(), Entries: len(m.Entries), Salt: m.Salt}
	c := checker{}
	for i := range m.Entries {
		if err := c.take(&m.Entries[i]); err != nil {
			return nil, err
		}
		h.Bytes += m.Entries[i].Size
	}
	m.Bytes = h.Bytes
	b, err := appendLine(b, h)
	for i := 0; i < len(m.Entries) && err == nil; i++ {
		var isPlain bool
		if b, isPlain = appendPlain(b, &m.Entries[i]); !isPlain {
			b, err = appendLine(b, m.Entries[i].wire())
		}
	}
	if err != nil {
		return nil, err
	}
	return b, c.end(h)
}

func appendLine(b []byte, v any) ([]byte, error) {
	line, err := plainjson.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrManifest, err)
	}
	return append(append(b, line...), '\n'), nil
}

// ReadManifest reads an encoded manifest. It accepts only what Append writes. Every error about the
// content wraps ErrManifest.
func ReadManifest(r io.Reader) (*Manifest, error) {
	in := bufio.NewReaderSize(io.LimitReader(r, MaxManifest+1), maxLine)
	line, err := readLine(in)
	if err != nil {
		return nil, err
	}
	var h header
	if err := decodeLine(line, &h); err != nil {
		return nil, err
	}
	if h.Version < 1 || h.Version > 2 || h.Entries < 1 || h.Entries > MaxEntries || h.Bytes < 0 {
		return nil, fmt.Errorf("%w: version %d, %d entries", ErrManifest, h.Version, h.Entries)
	}
	m := &Manifest{Entries: make([]Entry, 0, h.Entries), Salt: h.Salt}
	var c checker
	for range h.Entries {
		e, err := readEntry(in)
		if err != nil {
			return nil, err
		}
		if err := c.take(&e); err != nil {
			return nil, err
		}
		m.Entries = append(m.Entries, e)
	}
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		if err == nil {
			err = fmt.Errorf("%w: unexpected data after the last entry", ErrManifest)
		}
		return nil, err
	}
	if h.Version != m.version() {
		return nil, fmt.Errorf("%w: the encoding of its file names does not match format version %d",
			ErrManifest, h.Version)
	}
	m.Bytes = h.Bytes
	return m, c.end(h)
}

func readLine(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return nil, fmt.Errorf("%w: a line is longer than %d bytes", ErrManifest, maxLine)
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%w: it is truncated", ErrManifest)
	}
	return line, err
}

// decodeLine decodes one line into v, and fails unless appendLine would write the same bytes.
func decodeLine(line []byte, v any) error {
	if err := json.Unmarshal(line, v); err != nil {
		return fmt.Errorf("%w: %v", ErrManifest, err)
	}
	again, err := appendLine(nil, v)
	if err != nil || !bytes.Equal(again, line) {
		return fmt.Errorf("%w: it is not in canonical form: %.100q", ErrManifest, line)
	}
	return nil
}

// checker validates each entry against those before it.
type checker struct {
	n     int
	bytes int64
	last  string
	dirs  []string // the last entry's ancestors, and itself if it is a directory
	only  bool     // the first entry is not a directory
}

// Compare orders paths as in a manifest: component by component.
func Compare(a, b string) int {
	return strings.Compare(key(a), key(b))
}

func key(p string) string {
	if p == "." {
		return ""
	}
	return strings.ReplaceAll(p, "/", "\x00")
}

func (c *checker) take(e *Entry) error {
	if err := e.check(); err != nil {
		return fmt.Errorf("%w: %.300q: %v", ErrManifest, e.Path, err)
	}
	switch {
	case (c.n == 0) != (e.Path == "."):
		return fmt.Errorf("%w: %q must be the first entry, and must appear only once", ErrManifest, ".")
	case c.only:
		return fmt.Errorf("%w: an entry is listed inside a %s, which is not a directory", ErrManifest, "file")
	case c.n > 0 && Compare(c.last, e.Path) >= 0:
		return fmt.Errorf("%w: %.300q comes after %.300q", ErrManifest, e.Path, c.last)
	}
	if c.n > 0 {
		up := path.Dir(e.Path)
		for len(c.dirs) > 0 && c.dirs[len(c.dirs)-1] != up {
			c.dirs = c.dirs[:len(c.dirs)-1]
		}
		if len(c.dirs) == 0 {
			return fmt.Errorf("%w: the parent directory of %.300q is not listed", ErrManifest, e.Path)
		}
	}
	if e.Type == Dir {
		c.dirs = append(c.dirs, e.Path)
	}
	c.only = c.n == 0 && e.Type != Dir
	c.n++
	c.last = e.Path
	if c.bytes += e.Size; c.bytes < 0 {
		return fmt.Errorf("%w: the total size is too large", ErrManifest)
	}
	return nil
}

func (c *checker) end(h header) error {
	if len(h.Salt) > maxSalt {
		return fmt.Errorf("%w: its salt is longer than %d bytes", ErrManifest, maxSalt)
	}
	if c.n != h.Entries || c.bytes != h.Bytes || c.n == 0 || c.n > MaxEntries {
		return fmt.Errorf("%w: unexpected totals: %d entries, %d bytes", ErrManifest, c.n, c.bytes)
	}
	return nil
}

func (e *Entry) check() error {
	if err := CheckPath(e.Path); err != nil {
		return err
	}
	file, link := e.Type == File, e.Type == Link
	switch {
	case !file && !link && e.Type != Dir:
		return fmt.Errorf("type %.20q", string(e.Type))
	case e.Mode > 0o7777, link && (e.Mode != 0 || e.Mtime != 0 || e.Owner != nil):
		return fmt.Errorf("mode %o", e.Mode)
	case file != (e.Digest != nil), !file && (e.Size != 0 || e.Sparse), e.Size < 0:
		return errors.New("the entry's size or digest is missing or invalid for its type")
	case link != (e.Target != ""), len(e.Target) > maxTarget, strings.ContainsRune(e.Target, 0):
		return errors.New("the entry's link target is missing or invalid")
	}
	if o := e.Owner; o != nil && (len(o.User) > maxOwner || len(o.Group) > maxOwner || !utf8.ValidString(o.User+o.Group)) {
		return errors.New("the entry's owner or group name is invalid")
	}
	return nil
}

// CheckPath returns an error unless p is a valid path for an entry.
func CheckPath(p string) error {
	if p == "." {
		return nil
	}
	if len(p) > maxPath || strings.ContainsRune(p, 0) {
		return fmt.Errorf("the path is longer than %d bytes or contains a NUL byte", maxPath)
	}
	for name := range strings.SplitSeq(p, "/") {
		if name == "" || name == "." || name == ".." || len(name) > maxName {
			return errors.New("the path must be relative, without empty, overlong, . or .. components")
		}
	}
	return nil
}

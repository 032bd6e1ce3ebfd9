package rootfs

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Errors about a manifest. They are wrapped with details.
var (
	ErrManifest = errors.New(ManifestName + " is damaged, or in a newer format")
	ErrMismatch = errors.New("the content does not match " + ManifestName)
)

// maxLine is the longest line of a manifest: 1 MiB of attributes, in hexadecimal digits and with quoted names.
const maxLine = 8 << 20

// A Summary is the first line of a manifest.
type Summary struct {
	Size    int64  // of the compressed image
	SHA256  string // of the compressed image, in hexadecimal digits
	Entries int
	Data    int64 // bytes that the files take once they are unpacked
}

const summaryFormat = "manifest 1 size=%d sha256=%s entries=%d data=%d\n"

// String returns the line.
func (s Summary) String() string {
	return fmt.Sprintf(summaryFormat, s.Size, s.SHA256, s.Entries, s.Data)
}

// ReadSummary reads the first line of a manifest.
func ReadSummary(r *bufio.Reader) (s Summary, err error) {
	line, err := r.ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return s, fmt.Errorf("read %s: %w", ManifestName, err)
	}
	if _, err := fmt.Sscanf(string(line), summaryFormat, &s.Size, &s.SHA256, &s.Entries, &s.Data); err != nil || s.String() != string(line) {
		return s, fmt.Errorf("%w: unexpected first line %.40q", ErrManifest, line)
	}
	return s, nil
}

// An ImageSum is a writer that measures a compressed image for its manifest.
type ImageSum struct {
	sum  hash.Hash
	size int64
}

// NewImageSum returns the sum of no bytes.
func NewImageSum() *ImageSum { return &ImageSum{sum: sha256.New()} }

// Write implements io.Writer.
func (i *ImageSum) Write(p []byte) (int, error) {
	i.size += int64(len(p))
	return i.sum.Write(p)
}

// Summary returns the size and the digest of the image.
func (i *ImageSum) Summary() Summary {
	return Summary{Size: i.size, SHA256: fmt.Sprintf("%x", i.sum.Sum(nil))}
}

// Check returns an error if the image is not the one that a manifest describes.
func (i *ImageSum) Check(want Summary) error {
	if got := i.Summary(); got.Size != want.Size || got.SHA256 != want.SHA256 {
		return fmt.Errorf("%s: %w; if you replaced the image on purpose, import it again or remove the manifest", ImageName, ErrMismatch)
	}
	return nil
}

func quote(name string) string { return strings.ReplaceAll(strconv.QuoteToASCII(name), " ", `\x20`) }

// Keys of a manifest's line.
const (
	keyHardLink  = "hardlink="
	keyAttr      = "xattr:"
	keySum       = "sha256="
	keySparseSum = "sparse-sha256="
)

// fields returns what a manifest says about an entry, except for its name and its content. Times are left
// out, because file systems round them.
func (e *Entry) fields() []string {
	if e.Type == tar.TypeLink {
		return []string{keyHardLink + quote(e.Link)}
	}
	typ := [...]string{"file", "", "symlink", "char", "block", "dir", "fifo"}[e.Type-tar.TypeReg]
	fields := []string{"type=" + typ, fmt.Sprintf("mode=%04o", e.Mode), "uid=" + strconv.Itoa(e.UID), "gid=" + strconv.Itoa(e.GID)}
	switch {
	case e.Type == tar.TypeReg:
		fields = append(fields, fmt.Sprintf("size=%d", e.Size))
	case e.Type == tar.TypeSymlink:
		fields[1] = "target=" + quote(e.Link) // a link has no mode
	case e.isDevice():
		fields = append(fields, fmt.Sprintf("device=%d:%d", e.Major, e.Minor))
	}
	for _, name := range slices.Sorted(maps.Keys(e.Attrs)) {
		fields = append(fields, fmt.Sprintf("%s%s=%x", keyAttr, quote(name), e.Attrs[name]))
	}
	return fields
}

// maxHashedHoles is how many bytes of holes a file may have and still get a digest that sha256sum can check.
const maxHashedHoles = 16 << 20

// A contentSum computes the digest of a file from the runs of Entry.Pages.
type contentSum struct {
	sum    hash.Hash
	size   int64
	sparse bool
	plain  filler
}

func newContentSum(size int64, sparse bool) *contentSum {
	sum := sha256.New()
	return &contentSum{sum: sum, size: size, sparse: sparse, plain: filler{w: sum, layout: whole(size)}}
}

func (c *contentSum) add(offset int64, data []byte) {
	if !c.sparse {
		_ = c.plain.emit(offset, data) // a hash does not fail
		return
	}
	for page := range slices.Chunk(data, pageSize) {
		c.sum.Write(binary.BigEndian.AppendUint64(nil, uint64(offset)))
		c.sum.Write(page)
		offset += pageSize
	}
}

func (c *contentSum) field() string {
	if c.sparse {
		return fmt.Sprintf("%s%x", keySparseSum, c.sum.Sum(nil))
	}
	_ = c.plain.fillTo(c.size) // a hash does not fail
	return fmt.Sprintf("%s%x", keySum, c.sum.Sum(nil))
}

// verify reads back every file that a manifest lists. The directory may hold other files too.
func (t *target) verify(ctx context.Context, manifest io.Reader, want Summary) error {
	r := bufio.NewReader(manifest)
	got, err := ReadSummary(r)
	if err != nil {
		return err
	}
	if got != want {
		return errors.New("the capsule was replaced while it was being unpacked")
	}
	lines, count := bufio.NewScanner(r), 0
	for lines.Buffer(nil, maxLine); lines.Scan() && lines.Err() == nil; count++ {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		quoted, fields, _ := strings.Cut(lines.Text(), " ")
		name, err := unquoteName(quoted)
		if err != nil {
			return err
		}
		if err := t.verifyEntry(name, strings.Split(fields, " ")); err != nil {
			return fmt.Errorf("%.200q: %w: %v", name, ErrMismatch, err)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read %s: %w", ManifestName, err)
	}
	if count != want.Entries {
		return fmt.Errorf("%w: the manifest lists %d entries instead of %d", ErrManifest, count, want.Entries)
	}
	return nil
}

func unquoteName(quoted string) (string, error) {
	name, err := strconv.Unquote(quoted)
	if err == nil {
		name, err = cleanName(name)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %.80q is not a valid file name", ErrManifest, quoted)
	}
	return name, nil
}

func (t *target) verifyEntry(name string, want []string) error {
	dir, base, err := t.parent(name)
	if err != nil {
		return err
	}
	if quoted, ok := strings.CutPrefix(want[0], keyHardLink); ok {
		first, err := unquoteName(quoted)
		if err == nil && !t.sameFile(name, first) {
			err = fmt.Errorf("expected a hard link to %.200q", first)
		}
		return err
	}
	e, _, err := Stat(dir, base)
	if err != nil {
		return err
	}
	have := e.fields()
	for _, field := range want {
		sparse := strings.HasPrefix(field, keySparseSum)
		if e.Type == tar.TypeReg && (sparse || strings.HasPrefix(field, keySum)) {
			sum, err := readSum(dir, base, e, sparse)
			if err != nil {
				return err
			}
			have = append(have, sum)
		}
		if !slices.Contains(have, field) && !t.isLost(field) {
			return fmt.Errorf("expected %.200q", field)
		}
	}
	return nil
}

// isLost reports whether a field is about an attribute that the file system has refused.
func (t *target) isLost(field string) bool {
	rest, ok := strings.CutPrefix(field, keyAttr)
	quoted, _ := strconv.QuotedPrefix(rest)
	name, err := strconv.Unquote(quoted)
	return ok && err == nil && t.lost[name] != nil
}

func readSum(dir *os.File, name string, e *Entry, sparse bool) (string, error) {
	f, err := OpenAt(dir, name, os.O_RDONLY)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := newContentSum(e.Size, sparse)
	err = e.Pages(e.Content(f), func(offset int64, data []byte) error {
		sum.add(offset, data)
		return nil
	})
	return sum.field(), err
}

package copy

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"dominion/internal/sys/place"
)

// Limits of a survey. What it leaves out is sent.
const (
	maxSurveyed = 250_000
	// minGroup is the least number of bytes for which a group gets a sum. All machines of a fetch see the sums, and
	// could guess a short secret from one.
	minGroup = 1 << 10
)

// Visit calls f for the files and directories that a fetch of top would send, in that order. name is the path of top
// in frames. It passes over what it cannot read, and over the directory ".".
func (s Selection) Visit(ctx context.Context, top *place.Place, name string, f VisitFunc) {
	v := visitor{Selection: s, f: f}
	v.visit(ctx, top, name)
}

// VisitFunc receives an entry with its path in frames. at is valid only during the call.
type VisitFunc func(at *place.Place, name string, info fs.FileInfo)

type visitor struct {
	Selection
	f    VisitFunc
	seen int
}

func (v *visitor) visit(ctx context.Context, at *place.Place, name string) {
	if v.seen++; v.seen > maxSurveyed || ctx.Err() != nil || strings.Count(name, "/") >= maxDepth {
		return
	}
	info, err := at.Lstat()
	if err != nil {
		return
	}
	isWanted, mayLead := !info.IsDir() && v.Admits(".", false), true
	if name != "." {
		isWanted, mayLead = v.judge(name, info.IsDir())
	}
	if isWanted && (info.IsDir() || info.Mode().IsRegular()) {
		v.f(at, name, info)
	}
	if !info.IsDir() || !isWanted && !mayLead {
		return
	}

	dir, err := at.OpenFolder()
	if err != nil {
		return
	}
	defer dir.Close()
	names, _ := list(dir)
	for _, base := range names {
		if below, err := dir.In(base); err == nil && !strings.HasPrefix(base, place.DraftPrefix) {
			v.visit(ctx, below, path.Join(name, base))
		}
	}
}

// entryID is the SHA-256 of an entry's path, kind and mode, and of a file's size and time.
type entryID [sha256.Size]byte

func identifyEntry(name string, mode fs.FileMode, info fs.FileInfo) entryID {
	bits := unixMode(mode)
	if mode&fs.ModeSticky != 0 {
		bits |= 0o1000
	}
	if info.IsDir() {
		return sha256.Sum256(fmt.Appendf(nil, "dir %d %s", bits, name))
	}
	return sha256.Sum256(fmt.Appendf(nil, "file %d %d %d %s", bits, info.Size(), info.ModTime().UnixNano(), name))
}

// identifyCopy returns the id that the receiver's copy of an entry has after a fetch.
func (h *Have) identifyCopy(name string, info fs.FileInfo) entryID {
	mode := info.Mode().Perm() &^ h.Umask
	if info.IsDir() {
		if mode |= 0o700; info.Mode()&fs.ModeSticky != 0 || mode&0o002 != 0 {
			mode |= fs.ModeSticky
		}
	}
	return identifyEntry(name, mode, info)
}

// group is a set of entries with one sum.
type group struct {
	ids   []entryID
	whole hash.Hash
	bytes int64
}

func (g *group) deservesSum() bool {
	const manyEntries = 16 // Their frames are worth a sum, even if the files are empty.
	return g.bytes >= minGroup || len(g.ids) >= manyEntries
}

// grouper divides entries into groups. A path decides whether its group ends, so a new or missing file changes only
// its own group.
type grouper struct {
	have *Have
	take func(Sum, []entryID)
	run  group // run has the entries since the end of the last group.
	buf  []byte
}

func (g *grouper) add(ctx context.Context, at *place.Place, name string, info fs.FileInfo, id entryID) {
	var digest []byte
	if !info.IsDir() {
		if digest = g.hashFile(ctx, at, info); digest == nil {
			return
		}
	}
	to, size := &g.run, info.Size()
	if info.IsDir() {
		size = 0
	} else if size >= g.have.Large {
		to = new(group)
	}

	if to.whole == nil {
		to.whole = sha256.New()
	}
	to.whole.Write(id[:])
	to.whole.Write(digest)
	to.ids = append(to.ids, id)
	to.bytes += size

	ofPath := sha256.Sum256([]byte(name))
	if to != &g.run || to.deservesSum() && binary.BigEndian.Uint64(ofPath[:])%uint64(g.have.Run) == 0 {
		g.finish(to)
	}
}

func (g *grouper) finish(done *group) {
	if done.deservesSum() {
		var sum Sum
		copy(sum[:sumPrefix], done.ids[0][:])
		copy(sum[sumPrefix:], done.whole.Sum(nil))
		g.take(sum, done.ids)
	}
	*done = group{}
}

// hashFile returns nil unless it has read the file that info describes. It reads no file of size 0, because reading
// one in /proc may consume its content.
func (g *grouper) hashFile(ctx context.Context, at *place.Place, info fs.FileInfo) []byte {
	sum := sha256.New()
	if info.Size() == 0 {
		return sum.Sum(nil)
	}
	if g.buf == nil {
		g.buf = make([]byte, 64<<10)
	}
	if content := at.ReadSmall(info, g.buf); content != nil {
		sum.Write(content)
		return sum.Sum(nil)
	}
	f, opened, err := at.File(os.O_RDONLY)
	if err != nil {
		return nil
	}
	defer f.Close()

	const piece = 4 << 20 // A cancellation is noticed after so many bytes.
	for left := info.Size(); left > 0; left -= piece {
		want := min(left, piece)
		if n, _ := io.CopyBuffer(sum, io.LimitReader(f, want), g.buf); n != want || ctx.Err() != nil {
			return nil
		}
	}
	if !os.SameFile(info, opened) {
		return nil
	}
	return sum.Sum(nil)
}

// AddSums reads the receiver's files. top is the copy of the fetch's path. note is called before each file is read.
func (h *Have) AddSums(ctx context.Context, s Selection, top *place.Place, note func(string, fs.FileInfo)) {
	g := grouper{have: h, take: func(sum Sum, _ []entryID) { h.Sums = append(h.Sums, sum) }}
	s.Visit(ctx, top, ".", func(at *place.Place, name string, info fs.FileInfo) {
		note(name, info)
		g.add(ctx, at, name, info, identifyEntry(name, info.Mode(), info))
	})
	g.finish(&g.run)
}

// findUnchanged returns the entries of this machine that the receiver has.
func (h *Have) findUnchanged(ctx context.Context, s Selection, top *place.Place, name string) map[entryID]bool {
	unchanged, sums := make(map[entryID]bool), newSumSet(h.Sums)
	if len(sums) == 0 {
		return unchanged
	}
	g := grouper{have: h, take: func(sum Sum, ids []entryID) {
		if sums.hasPrefix(sum[:]) {
			for _, id := range ids {
				unchanged[id] = true
			}
		}
	}}
	s.Visit(ctx, top, name, func(at *place.Place, name string, info fs.FileInfo) {
		id := h.identifyCopy(name, info)
		if info.IsDir() || info.Size() < h.Large || sums.hasPrefix(id[:sumPrefix]) { // A grown log is read only once.
			g.add(ctx, at, name, info, id)
		}
	})
	g.finish(&g.run)
	return unchanged
}

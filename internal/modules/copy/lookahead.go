package copy

import (
	"io/fs"
	"iter"
	"os"
	"path"
	"strings"

	"dominion/blob"
	"dominion/internal/modules/download"
	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
)

// When the walk meets the first file that it must fetch, a forecast finds the others, so that one request asks for
// many. It changes nothing, and the walk still decides about each file. A wrong forecast only costs requests.

// lookahead is the state of the forecast for one manifest.
type lookahead struct {
	manifest *blob.Manifest
	compared map[*blob.Entry]comparison // compared is nil before the forecast.
}

// comparison is the result of hashing an existing file.
type comparison struct {
	info   fs.FileInfo
	isSame bool
}

// forecastFrom announces the files that the walk will fetch, unless that is done. The walk is at first.
func (p *putter) forecastFrom(first *blob.Entry) {
	a := &p.ahead
	if a.compared != nil {
		return
	}
	a.compared = make(map[*blob.Entry]comparison)

	var needed []download.File
	isAhead := false
	for e, at := range LocateFiles(&p.in, a.manifest) {
		isAhead = isAhead || e == first
		isFetched := e.Size > 0 && (!p.in.DryRun || e.Size <= maxText)
		if isAhead && isFetched && (e == first || p.differs(at, e)) {
			needed = append(needed, download.File{Digest: *e.Digest, Size: e.Size})
		}
	}
	p.source.Expect(p.ctx, a.manifest, needed)
}

// LocateFiles yields each file of a manifest with the place where an order would put it. The place is nil if its
// directory cannot be opened, and is valid until the next file.
func LocateFiles(in *callargs.PutIn, m *blob.Manifest) iter.Seq2[*blob.Entry, *place.Place] {
	return func(yield func(*blob.Entry, *place.Place) bool) {
		top, _ := follow(in.Path, in.Escaped) // The order reports the error.
		defer top.Close()
		folders := folderStack{top: top}
		defer folders.leave(0)
		for i := range m.Entries {
			if e := &m.Entries[i]; e.Type == blob.File && !yield(e, folders.findPlace(e.Path)) {
				return
			}
		}
	}
}

// differs reports whether the walk will write a file, as things stand. at is nil if its directory is missing.
func (p *putter) differs(at *place.Place, e *blob.Entry) bool {
	if at == nil {
		return true
	}
	info, err := at.Lstat()
	if err != nil {
		return true
	}
	if !info.Mode().IsRegular() {
		return false
	}
	if info.Size() != e.Size {
		return true
	}

	isSame, err := p.sameByContent(at, info, e)
	if err == nil {
		p.ahead.compared[e] = comparison{info, isSame}
	}
	return err == nil && !isSame
}

// recallComparison returns the forecast's result for a file, unless the file has changed since.
func (a *lookahead) recallComparison(e *blob.Entry, now fs.FileInfo) (isSame, isKnown bool) {
	c, ok := a.compared[e]
	return c.isSame, ok && os.SameFile(c.info, now) && c.info.ModTime().Equal(now.ModTime())
}

// folderStack has the open directories on the way to the entry at which a forecast is.
type folderStack struct {
	top  *place.Place
	open []folder
}

type folder struct {
	path string
	root *place.Folder // root is nil if the directory cannot be opened.
}

// findPlace returns the place of an entry's path, or nil if its directory cannot be opened.
func (s *folderStack) findPlace(name string) *place.Place {
	if name == "." {
		return s.top
	}
	root := s.enter(path.Dir(name))
	if root == nil {
		return nil
	}
	at, _ := root.In(path.Base(name)) // The walk reports the error.
	return at
}

func (s *folderStack) enter(dir string) *place.Folder {
	n := len(s.open)
	for n > 1 && s.open[n-1].path != dir && !strings.HasPrefix(dir, s.open[n-1].path+"/") {
		n--
	}
	s.leave(n)
	if n > 0 && s.open[n-1].path == dir {
		return s.open[n-1].root
	}

	entered := folder{path: dir}
	if at := s.findPlace(dir); at != nil {
		entered.root, _ = at.OpenFolder() // The walk creates it, or reports the error.
	}
	s.open = append(s.open, entered)
	return entered.root
}

// leave closes the directories from open[n] on.
func (s *folderStack) leave(n int) {
	for _, f := range s.open[n:] {
		if f.root != nil {
			f.root.Close()
		}
	}
	s.open = s.open[:n]
}

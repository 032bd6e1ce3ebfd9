package copy

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"strings"

	"dominion/blob"
	"dominion/internal/modules/download"
	"dominion/internal/sys/place"
)

// When the walk meets a file that it must fetch, a forecast finds the next ones too, so that one request asks for all.
// It changes nothing, and the walk still decides about each file. A wrong forecast only costs requests.

// Limits of one forecast.
const (
	forecastBytes    = 12 << 20  // After so many bytes for the memory, it ends before the next pack.
	maxForecastBytes = 16 << 20  // After so many it ends at once.
	maxComparisons   = 16 << 10  // It keeps the results for so many files that it had to hash.
	maxHashedBytes   = 256 << 20 // No progress is reported while it hashes.

	requestCost = 4 << 10 // A file outside its pack costs about as much as this many more bytes.
)

// lookahead is the state of the forecasts for one manifest.
type lookahead struct {
	top     *place.Place
	entries []blob.Entry
	packOf  map[blob.Digest]*blob.Pack // packOf is nil before the first forecast.

	position int // position is the entry at which the walk last needed a file.
	end      int // end is the first entry that the forecast has not covered.

	packCost map[*blob.Pack]int64        // packCost is the cost of the needed files, until their pack is fetched.
	lastUse  map[blob.Digest]*blob.Entry // lastUse is the last entry that needs a content.
	content  map[blob.Digest][]byte      // content has verified files until their last use.
	compared map[*blob.Entry]comparison
}

// comparison is the result of hashing an existing file.
type comparison struct {
	info   fs.FileInfo
	isSame bool
}

// forecastFrom announces the files that the walk will fetch, unless that is done. The walk is at needed.
func (p *putter) forecastFrom(needed *blob.Entry) {
	a := &p.ahead
	for a.position < len(a.entries) && &a.entries[a.position] != needed {
		a.position++
	}
	if a.position < a.end {
		return
	}
	if a.packOf == nil {
		a.packOf = indexPacks(a.entries)
	}
	a.packCost, a.lastUse = make(map[*blob.Pack]int64), make(map[blob.Digest]*blob.Entry)
	a.content, a.compared = make(map[blob.Digest][]byte), make(map[*blob.Entry]comparison)

	var files []download.File
	isListed := make(map[*blob.Pack]bool)
	for _, e := range p.findNeeded() {
		switch pack := a.packOf[*e.Digest]; {
		case !a.wantsWhole(pack):
			files = append(files, fileOf(e))
		case !isListed[pack]:
			files, isListed[pack] = append(files, download.File{Digest: pack.Digest, Size: pack.Size}), true
		}
	}
	p.source.Expect(files)
}

func fileOf(e *blob.Entry) download.File { return download.File{Digest: *e.Digest, Size: e.Size} }

func indexPacks(entries []blob.Entry) map[blob.Digest]*blob.Pack {
	packOf := make(map[blob.Digest]*blob.Pack)
	for _, pack := range (&blob.Manifest{Entries: entries}).Packs() {
		for _, f := range pack.Files {
			packOf[f.Digest] = pack
		}
	}
	return packOf
}

// wantsWhole reports whether a pack is cheaper than its needed files. pack may be nil.
func (a *lookahead) wantsWhole(pack *blob.Pack) bool {
	cost, isNeeded := a.packCost[pack]
	return isNeeded && cost >= pack.Size/2
}

// findNeeded returns the entries whose files must be fetched. A content that stays in memory is listed once.
func (p *putter) findNeeded() (needed []*blob.Entry) {
	a := &p.ahead
	folders := folderStack{top: a.top}
	defer folders.leave(0)

	var inMemory, hashed int64
	for a.end = a.position; a.end < len(a.entries) && p.ctx.Err() == nil; a.end++ {
		e := &a.entries[a.end]
		if e.Size == 0 || p.in.DryRun && e.Size > maxText || p.source.FindHinted(p.ctx, fileOf(e)) != nil {
			continue
		}
		pack := a.packOf[*e.Digest]
		beginsPack := pack != nil && pack.Files[0].Digest == *e.Digest
		if beginsPack && inMemory >= forecastBytes || inMemory >= maxForecastBytes ||
			len(a.compared) >= maxComparisons || hashed >= maxHashedBytes {
			break
		}

		isNeeded := a.end == a.position || p.differs(folders.findPlace(e.Path), e)
		if _, wasHashed := a.compared[e]; wasHashed {
			hashed += e.Size
		}
		if !isNeeded {
			continue
		}

		if e.Size <= blob.MaxPacked || p.reports() && e.Size <= maxText {
			isRepeated := a.lastUse[*e.Digest] != nil
			a.lastUse[*e.Digest] = e
			if isRepeated {
				continue
			}
			inMemory += e.Size
		}
		if pack != nil {
			a.packCost[pack] += requestCost + e.Size
		}
		needed = append(needed, e)
	}
	return needed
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

	isSame, err := p.sameByContent(at, e)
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

// readWhole returns the verified content of a file, and keeps it until releaseContent.
func (p *putter) readWhole(e *blob.Entry) ([]byte, error) {
	a := &p.ahead
	if pack := a.packOf[*e.Digest]; a.wantsWhole(pack) {
		delete(a.packCost, pack)
		for d, content := range p.source.ReadPack(p.ctx, pack) {
			if a.lastUse[d] != nil {
				a.content[d] = bytes.Clone(content) // One file must not keep the whole pack in memory.
			}
		}
	}
	if content, ok := a.content[*e.Digest]; ok && int64(len(content)) == e.Size {
		return content, nil
	}

	content, err := p.source.ReadAll(p.ctx, *e.Digest, e.Size)
	if err == nil {
		a.content[*e.Digest] = content
	}
	return content, err
}

// keepsInMemory reports whether the forecast counts on readWhole for a file.
func (a *lookahead) keepsInMemory(e *blob.Entry) bool { return a.lastUse[*e.Digest] != nil }

// releaseContent forgets the content of a file that the walk has passed, unless a later entry has the same.
func (a *lookahead) releaseContent(e *blob.Entry) {
	if last := a.lastUse[*e.Digest]; last == nil || last == e {
		delete(a.content, *e.Digest)
	}
}

// folderStack has the open directories on the way to the entry at which a forecast is.
type folderStack struct {
	top  *place.Place
	open []folder
}

type folder struct {
	path string
	root *os.Root // root is nil if the directory cannot be opened.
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
	at, _ := place.In(root, path.Base(name)) // The walk reports the error.
	return at
}

func (s *folderStack) enter(dir string) *os.Root {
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
		entered.root, _ = at.Directory() // The walk creates it, or reports the error.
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

package blob

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
)

// Limits of packs. They are part of the protocol, because each side derives the packs from the manifest.
const (
	MaxPacked = 256 << 10 // A larger file is in no pack.
	MinPack   = 8         // Fewer files travel one by one.

	packCutFrom   = 64      // From this number of files on, a file's digest may end the pack.
	packMostFiles = 512     // This number of files ends the pack.
	packFullBytes = 4 << 20 // So does this size.
	packHeader    = 4       // So many bytes before each file hold its size.
	maxPackBytes  = packFullBytes + packHeader + MaxPacked
)

// Pack is one blob that holds many small files, so that they cost one request and one sync. Each file's size
// precedes it, as four bytes in network order.
//
// A manifest does not name its packs, because released programs would refuse it. So a pack's digest follows from the
// digests of its files: it is their SHA-256, with every bit inverted so that no plain file can have it.
type Pack struct {
	Digest Digest
	Size   int64
	Files  []Packed
}

// Packed is the position of a file's bytes in a pack.
type Packed struct {
	Digest       Digest
	Offset, Size int64
}

// Packer divides files into packs. The zero value is ready to use.
type Packer struct {
	seen map[Digest]struct{}
	pack Pack
}

// Add reports whether a file joins the current pack. An empty, large or repeated file does not.
func (p *Packer) Add(d Digest, size int64) bool {
	if _, repeated := p.seen[d]; repeated || size == 0 || size > MaxPacked {
		return false
	}
	if p.seen == nil {
		p.seen = make(map[Digest]struct{})
	}
	p.seen[d] = struct{}{}
	p.pack.Files = append(p.pack.Files, Packed{Digest: d, Offset: p.pack.Size + packHeader, Size: size})
	p.pack.Size += packHeader + size
	return true
}

// Full reports whether the current pack ends here. Digests decide that, so a file that is added to a tree leaves
// most of its packs as they were.
func (p *Packer) Full() bool {
	n := len(p.pack.Files)
	return !PackHasRoom(n, p.pack.Size) || n >= packCutFrom && p.pack.Files[n-1].Digest[0] == 0
}

// PackHasRoom reports whether a pack with so many files and bytes can take another file.
func PackHasRoom(files int, size int64) bool { return files < packMostFiles && size < packFullBytes }

// Take returns the current pack, and begins the next one.
func (p *Packer) Take() *Pack {
	pack, sum := p.pack, sha256.New()
	for _, f := range pack.Files {
		sum.Write(f.Digest[:])
	}
	pack.Digest, p.pack = invertDigest(sum.Sum(nil)), Pack{}
	return &pack
}

// AppendPacked appends a file to the bytes of a pack.
func AppendPacked(pack, file []byte) []byte {
	return append(binary.BigEndian.AppendUint32(pack, uint32(len(file))), file...)
}

// Packs returns the packs of a manifest, in its order.
func (m *Manifest) Packs() (packs []*Pack) {
	var p Packer
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Digest != nil && p.Add(*e.Digest, e.Size) && p.Full() {
			packs = append(packs, p.Take())
		}
	}
	if last := p.Take(); len(last.Files) >= MinPack {
		packs = append(packs, last)
	}
	return packs
}

func invertDigest(sum []byte) (d Digest) {
	for i := range d {
		d[i] = ^sum[i]
	}
	return d
}

// isPack reports whether the first size bytes of a file are the pack with a digest.
func isPack(file io.ReaderAt, size int64, d Digest) bool {
	if size > maxPackBytes {
		return false
	}
	in, all, one := bufio.NewReaderSize(io.NewSectionReader(file, 0, size), piece), sha256.New(), sha256.New()
	buf := make([]byte, MaxPacked)
	for range packMostFiles + 1 {
		if _, err := io.ReadFull(in, buf[:packHeader]); err != nil {
			return errors.Is(err, io.EOF) && invertDigest(all.Sum(nil)) == d
		}
		n := binary.BigEndian.Uint32(buf)
		if n > MaxPacked {
			return false
		}
		if _, err := io.ReadFull(in, buf[:n]); err != nil {
			return false
		}
		one.Reset()
		one.Write(buf[:n])
		all.Write(one.Sum(buf[:0]))
	}
	return false
}

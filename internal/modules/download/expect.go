package download

import (
	"bytes"
	"context"
	"crypto/sha256"

	"dominion/blob"
	"dominion/internal/wire/bundle"
)

const (
	requestCost = 4 << 10  // A file outside its pack costs about as much as this many more bytes.
	maxRepeated = 16 << 20 // So many bytes of small files stay in memory for later files with the same content.
)

// memory has the verified files that need no request of their own.
type memory struct {
	hinted      map[blob.Digest][]byte // hinted has the files that came with the call.
	hasReadHint bool
	packed      map[blob.Digest][]byte // packed has the files of the pack that was read last.
	repeated    map[blob.Digest][]byte // repeated has a key for each file to keep, and its content once it was read.

	packOf    map[blob.Digest]*blob.Pack
	isAwaited map[*blob.Pack]bool // isAwaited marks the packs to read when the first of their files is wanted.
}

func (m *memory) findInMemory(ctx context.Context, f File) []byte {
	if !m.hasReadHint {
		m.hinted, m.hasReadHint = bundle.ReadHint(shortcutsOf(ctx).Hint), true
	}
	for _, files := range []map[blob.Digest][]byte{m.hinted, m.packed, m.repeated} {
		if content := files[f.Digest]; int64(len(content)) == f.Size {
			return content
		}
	}
	return nil
}

// Expect announces the files of a manifest that will be read next, in their order, so that one request asks for many.
// None may be empty. Other reads still succeed. The caller closes the source.
func (s *Source) Expect(ctx context.Context, m *blob.Manifest, needed []File) {
	s.abandonStream()
	s.expected, s.packed = nil, nil
	s.repeated, s.isAwaited = make(map[blob.Digest][]byte), make(map[*blob.Pack]bool)

	needed = s.dropKnown(ctx, needed)
	s.packOf = choosePacks(m, needed)
	var current *blob.Pack
	for _, f := range needed {
		switch pack := s.packOf[f.Digest]; {
		case pack != nil && !s.isAwaited[pack]:
			current, s.isAwaited[pack] = pack, true
			s.expected = append(s.expected, File{pack.Digest, pack.Size})
		case pack == nil || pack != current:
			s.expected = append(s.expected, f)
		}
	}
}

// dropKnown leaves out the files that will be in memory: those of the hint, and small ones that were read before.
func (m *memory) dropKnown(ctx context.Context, needed []File) (unknown []File) {
	isSeen, room := make(map[File]bool), int64(maxRepeated)
	for _, f := range needed {
		switch _, isKept := m.repeated[f.Digest]; {
		case isKept || m.findInMemory(ctx, f) != nil:
		case isSeen[f] && f.Size <= min(room, blob.MaxPacked):
			m.repeated[f.Digest] = nil
			room -= f.Size
		default:
			isSeen[f], unknown = true, append(unknown, f)
		}
	}
	return unknown
}

// choosePacks returns, by their files, the packs that are cheaper than their needed files one by one.
func choosePacks(m *blob.Manifest, needed []File) map[blob.Digest]*blob.Pack {
	costOf, packOf := make(map[blob.Digest]int64), make(map[blob.Digest]*blob.Pack)
	for _, f := range needed {
		costOf[f.Digest] = requestCost + f.Size
	}
	for _, pack := range m.Packs() {
		var cost int64
		for _, f := range pack.Files {
			cost += costOf[f.Digest]
		}
		if cost >= pack.Size/2 {
			for _, f := range pack.Files {
				packOf[f.Digest] = pack
			}
		}
	}
	return packOf
}

// readPack keeps those files of a pack that arrive and match their digests. It asks once and ignores errors, because
// single files have their own retries.
func (s *Source) readPack(ctx context.Context, pack *blob.Pack) {
	delete(s.isAwaited, pack)
	got := bytes.NewBuffer(make([]byte, 0, pack.Size))
	n, _ := s.request(ctx, pack.Digest, 0, pack.Size, got)

	s.packed = make(map[blob.Digest][]byte, len(pack.Files))
	for _, f := range pack.Files {
		if end := f.Offset + f.Size; end <= n && sha256.Sum256(got.Bytes()[f.Offset:end]) == f.Digest {
			s.packed[f.Digest] = got.Bytes()[f.Offset:end]
		}
	}
}

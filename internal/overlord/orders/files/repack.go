package files

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"

	"dominion/blob"
	"dominion/call"
)

// One changed file gives its pack a new digest. This file builds the new pack from the files of older ones, so that
// only the change travels.

const (
	maxRepacks  = 8       // So many packs may be in memory at once.
	requestCost = 4 << 10 // One more request to the parent costs about as much as this many more bytes.
)

// packIndex remembers the packs of recent copies by their files. It holds two generations of up to blob.MaxEntries.
type packIndex struct {
	mu         sync.Mutex
	young, old map[uint64]*blob.Pack // The key is the beginning of a file's digest.
}

func keyOf(d blob.Digest) uint64 { return binary.BigEndian.Uint64(d[:]) }

// add notes a pack that is here or arriving.
func (x *packIndex) add(pack *blob.Pack) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.young[keyOf(pack.Files[0].Digest)] == pack { // Each machine asks for it.
		return
	}
	if x.young == nil || len(x.young) >= blob.MaxEntries {
		x.young, x.old = make(map[uint64]*blob.Pack), x.young
	}
	for _, f := range pack.Files {
		x.young[keyOf(f.Digest)] = pack
	}
}

// locate returns the blob that has a small file, and the file's place in it.
func (sv section) locate(d blob.Digest) (in blob.Digest, at blob.Packed, ok bool) {
	sv.packs.mu.Lock()
	pack := cmp.Or(sv.packs.young[keyOf(d)], sv.packs.old[keyOf(d)])
	sv.packs.mu.Unlock()
	if pack != nil {
		i := slices.IndexFunc(pack.Files, func(f blob.Packed) bool { return f.Digest == d })
		if _, here := sv.Blobs.Has(pack.Digest); here && i >= 0 {
			return pack.Digest, pack.Files[i], true
		}
	}
	size, here := sv.Blobs.Has(d)
	return d, blob.Packed{Size: size}, here && size <= blob.MaxPacked
}

// readSmall returns a small file, or nil if it is not here. The digest of the new pack verifies it.
func (sv section) readSmall(d blob.Digest) []byte {
	in, at, ok := sv.locate(d)
	if !ok {
		return nil
	}
	return sv.readPart(in, at.Offset, at.Size)
}

// readPart returns some bytes of a whole file, or nil if they are not here.
func (sv section) readPart(d blob.Digest, offset, size int64) []byte {
	if _, isHere := sv.Blobs.Has(d); !isHere {
		return nil
	}
	r, err := sv.Blobs.Open(d)
	if err != nil {
		return nil
	}
	defer r.Close()
	content := make([]byte, size)
	if _, err := r.ReadAt(content, offset); err != nil {
		return nil
	}
	return content
}

var errOutline = call.Errorf(call.Invalid, "the archive's list of files is malformed or too large")

// fillOutline reads a pack in which files may be replaced by their digests. It returns the pack, or else the positions
// of the files that find lacks.
func fillOutline(outline io.Reader, find func(blob.Digest) []byte) (pack []byte, lacks []int, err error) {
	for i := 0; ; i++ {
		var size uint32
		if err := binary.Read(outline, binary.BigEndian, &size); errors.Is(err, io.EOF) {
			return pack, lacks, nil
		} else if err != nil || size > blob.MaxPacked || !blob.PackHasRoom(i, int64(len(pack))) {
			return nil, nil, errOutline
		}
		content := make([]byte, cmp.Or(int(size), len(blob.Digest{})))
		if _, err := io.ReadFull(outline, content); err != nil {
			return nil, nil, errOutline
		}
		if size == 0 {
			content = find(blob.Digest(content))
		}
		if pack = blob.AppendPacked(pack, content); content == nil {
			lacks = append(lacks, i)
		}
	}
}

// repack stores the pack of an outline, or answers which of its files the client must add.
func (sv section) repack(w http.ResponseWriter, r *http.Request) (any, error) {
	d, err := blob.ParseDigest(r.PathValue("digest"))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return sv.buildPack(r.Context(), ownerOf(r), d, readBody(w, r))
}

func (sv section) buildPack(ctx context.Context, owner string, d blob.Digest, outline io.Reader) (haveFile, error) {
	defer sv.repacks.Add(-1)
	if sv.repacks.Add(1) > maxRepacks {
		return haveFile{}, call.Errorf(call.Busy, "%d archives are already being built; upload this archive in full",
			maxRepacks)
	}
	pack, lacks, err := fillOutline(bufio.NewReader(outline), sv.readSmall)
	if err != nil || len(lacks) > 0 {
		return haveFile{Lacks: lacks}, err
	}
	defer sv.Blobs.Pin([]blob.Digest{d})()
	err = sv.keepWhole(ctx, owner, d, pack)
	sv.Blobs.Claim(d)
	return haveFile{Have: int64(len(pack)), All: true}, explainNoRoom(err)
}

// keepWhole verifies a file or a pack that is in memory, and stores it.
func (sv section) keepWhole(ctx context.Context, owner string, d blob.Digest, content []byte) error {
	var id blob.UploadID
	rand.Read(id[:])
	size, err := sv.Blobs.ReceiveFrom(ctx, owner, id, 0, bytes.NewReader(content))
	if err != nil {
		return err
	}
	sv.resolveDoubt(ctx, d)
	return sv.Blobs.Commit(id, d, size)
}

// fetchPack is fetch for a pack. A sub-overlord that has most of its files asks only for the others.
func (sv section) fetchPack(ctx context.Context, pack *blob.Pack, job string) (*blob.Reader, error) {
	if sv.Parent == nil {
		return sv.fetch(ctx, pack.Digest, pack.Size, job)
	}
	tried := false
	return sv.Blobs.Fetch(ctx, pack.Digest, pack.Size, func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		if tried || offset > 0 || sv.costOfLacking(pack) > pack.Size/2 {
			return sv.askParent(ctx, []blob.Digest{pack.Digest}, offset, job)
		}
		tried = true
		r, w := io.Pipe()
		go func() { w.CloseWithError(sv.writePack(ctx, w, pack, job)) }() // It ends with the download's context.
		return r, nil
	})
}

func (sv section) costOfLacking(pack *blob.Pack) (cost int64) {
	for _, f := range pack.Files {
		if _, _, here := sv.locate(f.Digest); !here {
			cost += requestCost + f.Size
		}
	}
	return cost
}

// writePack asks once for the files that are not here. If the parent sends only some, the download
// resumes with the rest of the pack.
func (sv section) writePack(ctx context.Context, w io.Writer, pack *blob.Pack, job string) (err error) {
	contents := make([][]byte, len(pack.Files))
	var lacking []blob.Digest
	for i, f := range pack.Files {
		// A damaged disk must not spoil the pack.
		if content := sv.readSmall(f.Digest); sha256.Sum256(content) == f.Digest {
			contents[i] = content
		} else {
			lacking = append(lacking, f.Digest)
		}
	}

	var parent io.ReadCloser
	if len(lacking) > 0 {
		if parent, err = sv.askParent(ctx, lacking, 0, job); err != nil {
			return err
		}
		defer parent.Close()
		defer context.AfterFunc(ctx, func() { parent.Close() })()
	}
	for i, content := range contents {
		if content == nil {
			content = make([]byte, pack.Files[i].Size)
			if _, err := io.ReadFull(parent, content); err != nil {
				return err
			}
		}
		if _, err := w.Write(blob.AppendPacked(nil, content)); err != nil {
			return err
		}
	}
	return nil
}

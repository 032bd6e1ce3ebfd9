package blob_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"

	"dominion/blob"
	"dominion/call"
)

func makePack(files ...string) (*blob.Pack, []byte) {
	var p blob.Packer
	var content []byte
	for _, f := range files {
		if p.Add(sum([]byte(f)), int64(len(f))) {
			content = blob.AppendPacked(content, []byte(f))
		}
	}
	return p.Take(), content
}

func listFiles(files ...string) *blob.Manifest {
	m := &blob.Manifest{Entries: []blob.Entry{{Path: ".", Type: blob.Dir}}}
	for _, f := range files {
		m.Entries = append(m.Entries, blob.Entry{Type: blob.File, Size: int64(len(f)), Digest: new(sum([]byte(f)))})
	}
	return m
}

func numberFiles(n int) (files []string) {
	for i := range n {
		files = append(files, fmt.Sprint(i))
	}
	return files
}

// Other programs derive the same packs, so these values are part of the protocol.
func TestPackHasTheDocumentedForm(t *testing.T) {
	pack, content := makePack("a", "", "bc", "a", string(make([]byte, blob.MaxPacked+1)))
	if want := "\x00\x00\x00\x01a\x00\x00\x00\x02bc"; string(content) != want || pack.Size != int64(len(want)) {
		t.Errorf("the pack has %d bytes: %q; want %q", pack.Size, content, want)
	}
	if got, want := pack.Digest.String(), "sha256:05e6593f20a96675f1dcb260b1cdb4bc32d49efe0820947134f5e9d509cd8f5f"; got != want {
		t.Errorf("its digest is %s; want %s", got, want)
	}
	var counts []int
	for _, p := range listFiles(numberFiles(2000)...).Packs() {
		counts = append(counts, len(p.Files))
	}
	if want := []int{287, 385, 215, 153, 428, 441, 91}; !slices.Equal(counts, want) {
		t.Errorf("the packs have %v files; want %v", counts, want)
	}
	if packs := listFiles(numberFiles(blob.MinPack - 1)...).Packs(); len(packs) > 0 {
		t.Errorf("a few files make the pack %+v", packs[0])
	}
}

func TestNewFileLeavesMostPacksAlone(t *testing.T) {
	files, known := numberFiles(20_000), make(map[blob.Digest]bool)
	for _, p := range listFiles(files...).Packs() {
		known[p.Digest] = true
	}
	after := listFiles(slices.Insert(files, 100, "new")...).Packs()
	if fresh := slices.DeleteFunc(after, func(p *blob.Pack) bool { return known[p.Digest] }); len(fresh) < 1 || len(fresh) > 3 {
		t.Errorf("%d of %d packs have changed", len(fresh), len(known))
	}
}

// FuzzPack shows that the store keeps only the right bytes under a pack's digest, from a client and from a parent.
func FuzzPack(f *testing.F) {
	pack, right := makePack(numberFiles(20)...)
	var digests []byte
	for _, file := range pack.Files {
		digests = append(digests, file.Digest[:]...)
	}
	changed := bytes.Clone(right)
	changed[4]++
	for _, seed := range [][]byte{
		right, changed, digests, right[:len(right)-1], right[5:], append(bytes.Clone(right), 0), blob.AppendPacked(bytes.Clone(right), nil),
		{255, 255, 255, 255},
		make([]byte, 4000),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		good, size := bytes.Equal(content, right), int64(len(content))
		top, sub := open(t, t.TempDir(), blob.Options{}), open(t, t.TempDir(), blob.Options{})
		if _, err := top.Receive(t.Context(), blob.UploadID{1}, 0, bytes.NewReader(content)); err != nil {
			t.Fatal(err)
		}
		if err := top.Commit(blob.UploadID{1}, pack.Digest, size); (err == nil) != good || err != nil && call.CodeOf(err) != call.Failed {
			t.Errorf("the upload of %q ends with %v", content, err)
		}
		r := fetch(t, sub, pack.Digest, len(content), func(context.Context, int64) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(content)), nil
		})
		if err := r.Whole(t.Context()); (err == nil) != good {
			t.Errorf("the download of %q ends with %v", content, err)
		}
	})
}

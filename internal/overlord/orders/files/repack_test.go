package files

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"dominion/blob"
)

// A sub-overlord's prefetch may end before the machine's request for the pack is served.
func TestPackThatArrivedEarlyServesTheNextCopy(t *testing.T) {
	t.Parallel()
	sv, contents := newService(t), make(map[blob.Digest][]byte)
	m := &blob.Manifest{Entries: []blob.Entry{{Path: ".", Type: blob.Dir, Mode: 0o755}}}
	for _, name := range strings.Split("abcdefgh", "") {
		d := digestOf(name)
		m.Entries = append(m.Entries, blob.Entry{Path: name, Type: blob.File, Mode: 0o644, Size: 1, Digest: &d})
		contents[d] = []byte(name)
	}
	manifest, err := m.Append(nil)
	must(t, err)
	must(t, sv.openSection(findSigner(nil)).keepWhole(t.Context(), "", digestOf(string(manifest)), manifest))
	c, pack := beginCopy(t, sv, string(manifest)), m.Packs()[0]
	defer c.End()
	listed, _, err := c.findFile(t.Context(), pack.Digest, "")
	must(t, err)

	must(t, sv.openSection(findSigner(nil)).keepWhole(t.Context(), "", pack.Digest, assemblePack(pack, contents)))
	f, err := c.openFile(t.Context(), pack.Digest, listed, "")
	must(t, err)
	must(t, f.Close())
	if got := string(sv.openSection(findSigner(nil)).readSmall(digestOf("c"))); got != "c" {
		t.Errorf("the next pack gets %q for a file of this one; want c", got)
	}
}

func FuzzOutline(f *testing.F) {
	known := make([]byte, 4+len(blob.Digest{}))
	f.Add(blob.AppendPacked(known, []byte("new")))
	f.Add(bytes.Repeat(known, 500))
	f.Add([]byte("\xff\xff\xff\xff"))
	files := map[blob.Digest][]byte{{}: make([]byte, blob.MaxPacked)}
	f.Fuzz(func(t *testing.T, outline []byte) {
		pack, lacks, err := fillOutline(bytes.NewReader(outline), func(d blob.Digest) []byte { return files[d] })
		if err != nil && !errors.Is(err, errOutline) || len(pack) > 5<<20 || len(lacks) > 512 {
			t.Fatalf("%d bytes, %d lacking files, %v", len(pack), len(lacks), err)
		}
		if len(lacks) == 0 {
			if again, _, err := fillOutline(bytes.NewReader(pack), nil); err != nil || !bytes.Equal(again, pack) {
				t.Errorf("the pack is not its own outline: %v", err)
			}
		}
	})
}

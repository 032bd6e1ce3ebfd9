package files

import (
	"bytes"
	"errors"
	"testing"

	"dominion/blob"
)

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

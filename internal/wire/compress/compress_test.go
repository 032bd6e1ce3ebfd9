package compress_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"

	"dominion/internal/wire/compress"
)

var text = bytes.Repeat([]byte("sshd: session opened for user root\n"), 100)

func TestStreamThatDoesNotShrinkIsTriedRarelyAndRecovers(t *testing.T) {
	noise := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)

	var e compress.Encoder
	for range 1000 {
		if out, ok := e.Shrink([]byte("head"), noise); ok || string(out) != "head" {
			t.Fatalf("Shrink(noise) = %d bytes, %t; want only the head", len(out), ok)
		}
	}

	passed := 0
	for ; passed <= 256; passed++ {
		if _, ok := e.Shrink(nil, text); ok {
			break
		}
	}
	if passed == 0 || passed > 256 {
		t.Errorf("after noise, %d blocks of text passed without a try; want 1 to 256", passed)
	}
	if _, ok := e.Shrink(nil, text); !ok {
		t.Error("the block after one that shrank was not compressed")
	}
}

func TestBlockNeverExpandsBeyondItsLimit(t *testing.T) {
	plain, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	small, _ := new(compress.Encoder).Shrink(nil, text)
	for name, tt := range map[string]struct {
		compressed []byte
		room       int
	}{
		"a byte too many": {small, len(text) - 1},
		"two frames":      {bytes.Repeat(small, 2), len(text)},
		"above MaxBlock":  {plain.EncodeAll(make([]byte, compress.MaxBlock+1), nil), 1 << 20},
		"cut short":       {small[:len(small)-1], len(text)},
		"nothing":         {nil, len(text)},
		"no room":         {small, 0},
	} {
		if n, err := compress.Expand(make([]byte, tt.room), tt.compressed); !errors.Is(err, compress.ErrMalformed) {
			t.Errorf("%s: Expand = %d, %v; want ErrMalformed", name, n, err)
		}
	}
}

func FuzzExpand(f *testing.F) {
	small, _ := new(compress.Encoder).Shrink(nil, text)
	f.Add(small)
	f.Add(text)
	f.Add(make([]byte, compress.MaxBlock))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := compress.Expand(make([]byte, 4096), b)
		if n > 4096 || err != nil && !errors.Is(err, compress.ErrMalformed) {
			t.Fatalf("Expand = %d, %v; want at most 4096 bytes, or ErrMalformed", n, err)
		}

		shrunk, ok := new(compress.Encoder).Shrink(nil, b)
		if !ok {
			return
		}
		buf := make([]byte, len(b))
		if n, err := compress.Expand(buf, shrunk); err != nil || !bytes.Equal(buf[:n], b) {
			t.Fatalf("a block of %d bytes came back with %d, or changed: %v", len(b), n, err)
		}
	})
}

package stream

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzDecodeFirst(f *testing.F) {
	for _, size := range []int{0, 1, 1500, MaxFirst, MaxFirst + 1, 2 * MaxFirst} {
		f.Add(EncodeFirst(make([]byte, size)))
	}
	f.Add("AAAA\nAAAA")
	f.Add("not base64")
	f.Fuzz(func(t *testing.T, value string) {
		first, err := DecodeFirst(value)
		if err != nil {
			if !errors.Is(err, ErrProtocol) {
				t.Fatalf("error %v does not wrap ErrProtocol", err)
			}
			return
		}
		if len(first) > MaxFirst || EncodeFirst(first) != value {
			t.Fatalf("accepted %q as %d bytes", value, len(first))
		}
	})
}

func TestPrependedBytesAreReadFirst(t *testing.T) {
	rest := struct {
		io.Reader
		io.WriteCloser
	}{Reader: strings.NewReader(" and the rest")}
	got, err := io.ReadAll(iotest.OneByteReader(Prepend([]byte("first"), rest)))
	if err != nil || !bytes.Equal(got, []byte("first and the rest")) {
		t.Errorf("read %q, %v", got, err)
	}
}

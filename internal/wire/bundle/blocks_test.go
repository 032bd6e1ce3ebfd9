package bundle

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"dominion/internal/wire/compress"
)

func chargeNothing(int) error { return nil }

func FuzzExpander(f *testing.F) {
	for _, link := range []Link{Local, Far} {
		blocks, _ := io.ReadAll(NewShrinker(strings.NewReader(strings.Repeat("line\n", 200)), link))
		f.Add(blocks)
		f.Add(blocks[:len(blocks)-1])
		f.Add(blocks[:sizeBytes])
	}
	f.Add([]byte{0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := io.Copy(io.Discard, NewExpander(bytes.NewReader(b), chargeNothing))
		if err != nil {
			wantMalformed(t, err)
		}
		if most := int64(len(b)) / (sizeBytes + 1) * compress.MaxBlock; n > most {
			t.Fatalf("%d bytes expand to %d", len(b), n)
		}

		blocks := NewShrinker(iotest.HalfReader(bytes.NewReader(b)), Far)
		if again, err := io.ReadAll(NewExpander(blocks, chargeNothing)); err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%x comes back as %x, %v", b, again, err)
		}
	})
}

// pacedLink takes bytes at a rate.
type pacedLink struct {
	bytes.Buffer
	rate float64
}

func (l *pacedLink) send(from io.Reader) {
	for buf := make([]byte, 16<<10); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		l.Write(buf[:n])
		time.Sleep(time.Duration(float64(n) / l.rate * float64(time.Second)))
	}
}

func TestOnlyASlowOrDistantLinkGetsCompressedBlocks(t *testing.T) {
	text := bytes.Repeat([]byte("a line of a log\n"), 1<<18)
	// The shared codecs must not belong to a bubble.
	_, _ = io.Copy(io.Discard, NewExpander(NewShrinker(bytes.NewReader(text[:1000]), Far), chargeNothing))
	for _, tt := range []struct {
		name    string
		link    Link
		rate    float64
		shrinks bool
	}{
		{"local", Local, 1e6, false},
		{"near and fast", Near, 1e8, false},
		{"near and slow", Near, 1e6, true},
		{"far", Far, 1e6, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			link := &pacedLink{rate: tt.rate}
			link.send(NewShrinker(bytes.NewReader(text), tt.link))
			if sent := link.Len(); tt.shrinks && sent > len(text)/5 || !tt.shrinks && sent < len(text) {
				t.Errorf("%s: %d bytes travel for %d", tt.name, sent, len(text))
			}

			charged := 0
			got, err := io.ReadAll(NewExpander(link, func(n int) error { charged += n; return nil }))
			if err != nil || !bytes.Equal(got, text) || charged > len(text)/2 != tt.shrinks {
				t.Errorf("%s: %d bytes arrive, of which %d are charged: %v", tt.name, len(got), charged, err)
			}
		})
	}
}

func TestGaugeFollowsWhatLimitsTheStream(t *testing.T) {
	const second = time.Second
	for _, tt := range []struct {
		name           string
		wasSlow        bool
		sent           int
		waited, worked time.Duration
		want           bool
	}{
		{"a fast link", false, 100e6, second, 0, false},
		{"a slow link", false, 1e6, second, 0, true},
		{"buffers that still fill", true, 4e6, 0, second, true},
		{"a slow processor", true, compressedTrial, second / 10, second, false},
		{"a link that stays slow", true, compressedTrial, 10 * second, second, true},
	} {
		g := gauge{isLinkSlow: tt.wasSlow}
		if g.noteBlock(tt.sent, tt.waited, tt.worked); g.isLinkSlow != tt.want {
			t.Errorf("%s: isLinkSlow = %v", tt.name, g.isLinkSlow)
		}
	}
}

func TestErrorOfTheSourceFollowsItsBytes(t *testing.T) {
	failure := errors.New("unreadable")
	source := io.MultiReader(strings.NewReader("start"), iotest.ErrReader(failure))
	got, err := io.ReadAll(NewExpander(NewShrinker(source, Far), chargeNothing))
	if string(got) != "start" || !errors.Is(err, failure) {
		t.Errorf("got %q, %v", got, err)
	}
}

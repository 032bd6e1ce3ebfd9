package compress

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"testing"
	"time"
)

func writeMessage(t testing.TB, budget *Budget, message []byte) []byte {
	t.Helper()
	var wire bytes.Buffer
	w := &MessageWriter{Budget: budget}
	w.Reset(&wire)
	if n, err := w.Write(message); n != len(message) || err != nil {
		t.Fatalf("Write = %d, %v", n, err)
	}
	return wire.Bytes()
}

func readMessage(wire []byte, limit int) ([]byte, error) {
	r := &MessageReader{Limit: int64(limit)}
	if err := r.Reset(bytes.NewReader(wire)); err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func TestMessageShrinksOnlyIfThatPays(t *testing.T) {
	text, noise := bytes.Repeat([]byte("a line of a list\n"), 20_000), make([]byte, 300_000)
	rand.Read(noise)
	oneBlock := &Budget{perSecond: MaxBlock, began: time.Now().Add(time.Hour)} // Its second does not end.
	for name, c := range map[string]struct {
		message     []byte
		budget      *Budget
		least, most int
	}{
		"text":                 {text, NewBudget(), 1, len(text) / 10},
		"noise":                {noise, NewBudget(), len(noise), len(noise) + 12},
		"text beyond a budget": {text, oneBlock, len(text) - MaxBlock, len(text) * 2 / 3},
	} {
		wire := writeMessage(t, c.budget, c.message)
		if len(wire) < c.least || len(wire) > c.most {
			t.Errorf("%s takes %d bytes; want %d to %d", name, len(wire), c.least, c.most)
		}
		if got, err := readMessage(wire, len(c.message)); err != nil || !bytes.Equal(got, c.message) {
			t.Errorf("%s does not come back: %v", name, err)
		}
		for _, limit := range []int{0, len(c.message) - 1} {
			if got, err := readMessage(wire, limit); !errors.Is(err, ErrMalformed) || len(got) > limit {
				t.Errorf("%s with a limit of %d: %d bytes, %v; want a refusal", name, limit, len(got), err)
			}
		}
	}
}

func FuzzMessageReader(f *testing.F) {
	const limit = 200_000
	f.Add(writeMessage(f, NewBudget(), []byte("short")))
	f.Add(writeMessage(f, NewBudget(), make([]byte, 2*limit)))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0, 0, 0, 9})
	f.Add([]byte{0x80, 0, 0, 1, 0})
	f.Fuzz(func(t *testing.T, wire []byte) {
		got, err := readMessage(wire, limit)
		if len(got) > limit || err != nil && !errors.Is(err, ErrMalformed) {
			t.Fatalf("read %d bytes, %v", len(got), err)
		}
	})
}

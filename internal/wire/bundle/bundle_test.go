package bundle

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"testing"

	"dominion/blob"
)

func wantMalformed(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrMalformed) {
		t.Fatalf("error %v does not wrap ErrMalformed", err)
	}
}

func FuzzAnswerQuestion(f *testing.F) {
	var question []byte
	for i := range byte(9) {
		question = AppendQuestion(question, blob.Digest{i}, i > 4)
	}
	f.Add(question)
	f.Add(question[:40])
	f.Add(bytes.Repeat([]byte{2}, markedSize))
	f.Fuzz(func(t *testing.T, b []byte) {
		var again []byte
		answer, err := AnswerQuestion(bytes.NewReader(b), func(d blob.Digest, isPacked bool) bool {
			again = AppendQuestion(again, d, isPacked)
			return d[0]%2 == 1
		})
		if err != nil {
			wantMalformed(t, err)
			return
		}
		if !bytes.Equal(again, b) {
			t.Fatalf("accepted %x but encodes back to %x", b, again)
		}
		for i := range len(b) / markedSize {
			if want := b[i*markedSize+1]%2 == 1; answer.IsMissing(i) != want {
				t.Errorf("IsMissing(%d) = %v", i, !want)
			}
		}
		if !answer.IsMissing(8 * len(answer)) {
			t.Error("a file beyond the answer counts as present")
		}
	})
}

func FuzzReadBatch(f *testing.F) {
	batch := append(Header{Digest: blob.Digest{1}, Size: 4}.Append(nil), "data"...)
	batch = Header{IsOutline: true}.Append(batch)
	for _, end := range []int{len(batch), 1, markedSize, markedSize + 9} {
		f.Add(batch[:end])
	}
	f.Add(Header{Size: -1}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var again []byte
		err := ReadBatch(bytes.NewReader(b), func(h Header, content io.Reader) error {
			data, err := io.ReadAll(content)
			if err == nil && int64(len(data)) != h.Size {
				t.Fatalf("a file of %d bytes ends without an error after %d", h.Size, len(data))
			}
			again = append(h.Append(again), data...)
			return err
		})
		if err != nil {
			wantMalformed(t, err)
		} else if !bytes.Equal(again, b) {
			t.Fatalf("accepted %x but encodes back to %x", b, again)
		}
	})
}

func FuzzReadHint(f *testing.F) {
	hint := AppendHint(AppendHint(nil, []byte("manifest")), []byte("file"))
	f.Add(hint)
	f.Add(hint[:len(hint)-1])
	f.Add(hint[:14])
	f.Fuzz(func(t *testing.T, b []byte) {
		for d, content := range ReadHint(b) {
			if sha256.Sum256(content) != d || !bytes.Contains(b, AppendHint(nil, content)) {
				t.Fatalf("the hint %x has %x as %s", b, content, d)
			}
		}
	})
}

func TestQuestionsBatchesAndHintsAreBounded(t *testing.T) {
	for entries, want := range map[int]error{MaxDigests: nil, MaxDigests + 1: ErrMalformed} {
		question := bytes.Repeat(AppendQuestion(nil, blob.Digest{}, false), entries)
		_, err := AnswerQuestion(bytes.NewReader(question), func(blob.Digest, bool) bool { return true })
		if !errors.Is(err, want) {
			t.Errorf("a question of %d entries: %v; want %v", entries, err, want)
		}
		batch := bytes.Repeat(Header{}.Append(nil), entries)
		err = ReadBatch(bytes.NewReader(batch), func(Header, io.Reader) error { return nil })
		if !errors.Is(err, want) {
			t.Errorf("a batch of %d files: %v; want %v", entries, err, want)
		}
	}

	batch, taken := Header{Size: MaxBatch}.Append(append(Header{Size: 1}.Append(nil), 0)), 0
	wantMalformed(t, ReadBatch(bytes.NewReader(batch), func(Header, io.Reader) error { taken++; return nil }))
	if taken != 1 {
		t.Errorf("%d files were taken of a batch whose second exceeds its limit", taken)
	}

	for name, hint := range map[string][]byte{
		"large": AppendHint(nil, make([]byte, maxHint)),
		"long":  bytes.Repeat(AppendHint(nil, []byte("x")), maxHintFiles+1),
	} {
		if ReadHint(hint) != nil {
			t.Errorf("a hint that is too %s has files", name)
		}
	}
}

package download

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"testing"

	"dominion/blob"
	"dominion/module"
)

func TestWriteVerifiedPassesOnlySignedBytes(t *testing.T) {
	for _, tt := range []struct {
		name        string
		staged      bool
		lieFrom     int // The overlord changes a byte of the last block from this request on; 0: never.
		wantWritten int
		wantFetches int
	}{
		{"stage", true, 0, 2*blockSize + 1, 1},
		{"stage, wrong bytes", true, 1, 0, 1},
		{"two passes", false, 0, 2*blockSize + 1, 2},
		{"wrong first pass", false, 1, 0, 1},
		{"wrong second pass", false, 2, 2 * blockSize, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newBench(t, machine{staged: tt.staged}, 2*blockSize+1)
			source, _ := NewSource(&module.Env{Blob: func(context.Context, string, int64) (io.ReadCloser, error) {
				if b.requests++; tt.lieFrom > 0 && b.requests >= tt.lieFrom {
					return io.NopCloser(bytes.NewReader(b.forge(2 * blockSize))), nil
				}
				return io.NopCloser(bytes.NewReader(b.content)), nil
			}})
			entry := &blob.Entry{Size: int64(len(b.content)), Digest: new(blob.Digest(sha256.Sum256(b.content)))}

			var got bytes.Buffer
			err := source.WriteVerified(WithStage(t.Context(), b.stage), entry, &got)
			if tt.lieFrom == 0 && err != nil || tt.lieFrom > 0 && !errors.Is(err, ErrMismatch) {
				t.Errorf("WriteVerified = %v", err)
			}
			if !bytes.Equal(got.Bytes(), b.content[:tt.wantWritten]) || b.requests != tt.wantFetches {
				t.Errorf("%d bytes after %d requests; want the first %d after %d",
					got.Len(), b.requests, tt.wantWritten, tt.wantFetches)
			}
			if parts := b.list(b.stage.dir); len(parts) > 0 {
				t.Errorf("the stage still has %q", parts)
			}
		})
	}
}

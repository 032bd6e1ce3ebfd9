package cluster

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"dominion/confd"
)

// deflateRatio exceeds the best compression ratio of DEFLATE.
const deflateRatio = 1100

// Pack compresses a document for a snapshot. The result and its digest may differ between versions of this
// program, so the signer of a header must keep the compressed document. If the document is too large, the
// error wraps ErrSnapshot.
func Pack(document []byte) ([]byte, error) {
	if len(document) == 0 || len(document) > confd.MaxConfig {
		return nil, fmt.Errorf("%w: the document is %d bytes long; expected 1 to %d",
			ErrSnapshot, len(document), confd.MaxConfig)
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(document); err != nil {
		return nil, fmt.Errorf("compress cluster document: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("compress cluster document: %w", err)
	}
	if b.Len() > MaxPacked {
		return nil, fmt.Errorf("%w: the compressed document is too large: %d bytes (the limit is %d)",
			ErrSnapshot, b.Len(), MaxPacked)
	}
	return b.Bytes(), nil
}

// SetData sets the digest and sizes from a document and its packed form.
func (h *Header) SetData(document, packed []byte) {
	h.Digest, h.Packed, h.Size = sha256.Sum256(packed), int64(len(packed)), int64(len(document))
}

// CheckPacked returns an error that wraps ErrSnapshot unless packed matches the header.
func (h *Header) CheckPacked(packed []byte) error {
	switch {
	case int64(len(packed)) != h.Packed:
		return fmt.Errorf("%w: the data is %d bytes long, but the header says %d", ErrSnapshot, len(packed), h.Packed)
	case sha256.Sum256(packed) != h.Digest:
		return fmt.Errorf("%w: the data does not match the digest %.16x… in the header", ErrSnapshot, h.Digest)
	}
	return nil
}

// Unpack decompresses packed and checks both forms against the header. It allocates little more than the
// header's Size. Errors wrap ErrSnapshot.
func (h *Header) Unpack(packed []byte) ([]byte, error) {
	if err := h.CheckPacked(packed); err != nil {
		return nil, err
	}
	if h.Size <= 0 || h.Size > confd.MaxConfig || h.Size > h.Packed*deflateRatio {
		return nil, fmt.Errorf("%w: %d compressed bytes cannot expand to the declared size of %d bytes",
			ErrSnapshot, h.Packed, h.Size)
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrSnapshot, err)
	}
	out := make([]byte, h.Size)
	if _, err := io.ReadFull(r, out); err != nil {
		return nil, fmt.Errorf("%w: unpacking %d bytes: %v", ErrSnapshot, h.Size, err)
	}
	// The stream must end here. Reading its end also verifies the checksum.
	if n, err := r.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: the data is longer than %d bytes, or its end is damaged: %v",
			ErrSnapshot, h.Size, err)
	}
	return out, nil
}

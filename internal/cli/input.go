package cli

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// readInput reads a file, or for "-" standard input, of at most n bytes.
func readInput(in io.Reader, name string, n int) ([]byte, error) {
	if name == "-" {
		return ReadLimited(in, n)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read from
	return ReadLimited(f, n)
}

// ReadText is readInput for what people write. A byte-order mark, as Windows' editors and
// spreadsheets put it there, is taken away, and what it says is UTF-16 becomes UTF-8.
func ReadText(in io.Reader, name string, n int) ([]byte, error) {
	b, err := readInput(in, name, n)
	if err != nil {
		return nil, err
	}
	b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return b, err
}

func ReadLimited(r io.Reader, n int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(n)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > n {
		return nil, fmt.Errorf("more than %d bytes", n)
	}
	return b, nil
}

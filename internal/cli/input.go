package cli

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// readInput reads a file of at most n bytes. The name "-" means standard input.
func readInput(in io.Reader, name string, n int) ([]byte, error) {
	if name == "-" {
		return ReadLimited(in, n)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadLimited(f, n)
}

// ReadText is readInput for text that people write. It strips the byte-order mark that Windows editors and
// spreadsheets add, and converts text marked as UTF-16 to UTF-8.
func ReadText(in io.Reader, name string, n int) ([]byte, error) {
	b, err := readInput(in, name, n)
	if err != nil {
		return nil, err
	}
	b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return b, err
}

// ReadLimited reads all of r. It fails if r has more than n bytes.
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

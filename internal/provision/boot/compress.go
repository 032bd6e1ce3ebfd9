package boot

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// maxFile limits a kernel, a module or a firmware file, compressed or not. Modules with debug information
// are large.
const maxFile = 256 << 20

var errTooLarge = errors.New("the file is larger than 256 MiB")

func readAll(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxFile+1))
	if len(b) > maxFile {
		return nil, errTooLarge
	}
	return b, err
}

func readLimited(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := readAll(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}

// readCompressed reads a file. The suffix of name, which may be a link to the file, selects the
// compression.
func readCompressed(ctx context.Context, host, name string) ([]byte, error) {
	b, err := readLimited(host)
	if err != nil {
		return nil, err
	}
	if b, err = decompress(ctx, filepath.Ext(name), b); err != nil {
		return nil, fmt.Errorf("decompress %s: %w", host, err)
	}
	return b, nil
}

// decompress undoes the compression that a suffix names. Other suffixes leave b as it is.
func decompress(ctx context.Context, suffix string, b []byte) ([]byte, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	switch suffix {
	case ".gz":
		z, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return nil, err
		}
		z.Multistream(false) // a kernel may have a signature after the stream
		return readAll(z)
	case ".zst":
		z, err := zstd.NewReader(bytes.NewReader(b), zstd.WithDecoderMaxWindow(maxFile), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		defer z.Close()
		return readAll(z)
	case ".xz":
		return unxz(ctx, b)
	}
	return b, nil
}

// unxz runs the program xz. Go's libraries for this format lack the filters that kernels use.
func unxz(ctx context.Context, b []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, "xz", "-dc", "--single-stream")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(b), &complaint
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%v; install xz (Debian: xz-utils)", err)
	}
	plain, err := readAll(out)
	if err != nil {
		cancel()
	}
	if ended := cmd.Wait(); err == nil && ended != nil {
		err = fmt.Errorf("%w: %s", ended, strings.TrimSpace(complaint.String()))
	}
	return plain, err
}

package vnfs

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"dominion/internal/provision/vnfs/rootfs"
)

// maxWindow bounds the memory that a zstd stream may ask for, in bytes; zstd --long=31 asks for this much.
const maxWindow = 2 << 30

const gzipMagic = "\x1f\x8b"

// A filter is a program that decompresses a format.
type filter struct{ magic, program, pkg string }

var filters = []filter{
	{"\xfd7zXZ\x00", "xz", "xz-utils"},
	{"\x5d\x00\x00", "xz", "xz-utils"}, // lzma
	{"\x04\x22\x4d\x18", "lz4", "lz4"},
	{"\x02\x21\x4c\x18", "lz4", "lz4"}, // lz4 -l
	{"LZIP", "lzip", "lzip"},
	{"\x89LZO", "lzop", "lzop"},
	{"\x1f\x9d", "gzip", "gzip"}, // compress
}

// decompress detects the compression of a tar by its first bytes.
func decompress(ctx context.Context, in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReaderSize(in, 1<<16)
	head, err := b.Peek(512)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case begins(gzipMagic):
		return gzip.NewReader(b)
	case begins("\x28\xb5\x2f\xfd"), begins("\x50\x2a\x4d\x18"): // pzstd begins with a skippable frame
		z, err := zstd.NewReader(b, zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	case rootfs.IsTar(head) && (begins("BZh") || begins("LZIP") || begins("]")):
		return io.NopCloser(b), nil // the name of its first file looks like a magic number
	case begins("BZh"):
		return io.NopCloser(bzip2.NewReader(b)), nil
	}
	for _, f := range filters {
		if begins(f.magic) {
			return f.start(ctx, b)
		}
	}
	return io.NopCloser(b), nil
}

func (f filter) start(ctx context.Context, in io.Reader) (io.ReadCloser, error) {
	p := &process{cmd: exec.CommandContext(ctx, f.program, "-dc")} //nolint:gosec // a name from the table, in the caller's PATH
	p.cmd.Stdin, p.cmd.Stderr, p.cmd.Env, p.cmd.WaitDelay = in, &p.stderr, []string{"LC_ALL=C"}, time.Minute
	var err error
	if p.out, err = p.cmd.StdoutPipe(); err == nil {
		err = p.cmd.Start()
	}
	if errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("decompressing this file requires the program %s: %w; install the package %s",
			f.program, exec.ErrNotFound, f.pkg)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// A process is a running filter. Its output ends with an error if the program fails.
type process struct {
	cmd    *exec.Cmd
	out    io.Reader
	stderr strings.Builder
	end    error // nil while it runs
}

func (p *process) Read(b []byte) (int, error) {
	if p.end != nil {
		return 0, p.end
	}
	n, err := p.out.Read(b)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	p.end = io.EOF
	if err := p.cmd.Wait(); err != nil {
		p.end = fmt.Errorf("%s: %v: %.300s", p.cmd.Args[0], err, strings.TrimSpace(p.stderr.String()))
	}
	return n, p.end
}

func (p *process) Close() error {
	if p.end == nil {
		_ = p.cmd.Process.Kill() // it may have ended already
		p.end = errors.Join(io.ErrClosedPipe, p.cmd.Wait())
	}
	return nil
}

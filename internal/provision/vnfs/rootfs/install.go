package rootfs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/klauspost/compress/gzip"
)

// An Opener opens a file of one capsule. Its error wraps fs.ErrNotExist if the file is missing.
type Opener func(name string) (io.ReadCloser, error)

// Installed describes an unpacked image.
type Installed struct {
	Entries  int
	Verified bool     // false if the capsule has no manifest
	Warnings []string // about attributes that could not be set
}

// Install unpacks a capsule's image into an existing directory while it reads it, and then compares each file
// with the manifest. It writes nothing outside the directory. After an error the directory holds a part of the image.
func Install(ctx context.Context, open Opener, dir string) (done Installed, err error) {
	summary, err := openSummary(open)
	hasManifest := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return done, err
	}
	t, err := openTarget(dir)
	if err != nil {
		return done, err
	}
	defer t.close()
	sum, err := t.unpackImage(ctx, open)
	if errors.Is(err, syscall.ENOSPC) && hasManifest {
		err = fmt.Errorf("%w; the files of the image need %d MiB", err, summary.Data>>20+1)
	}
	if err != nil {
		return done, err
	}
	done = Installed{Entries: t.entries, Warnings: t.warnings()}
	if !hasManifest {
		return done, nil
	}
	if err := sum.Check(summary); err != nil {
		return done, err
	}
	manifest, err := open(ManifestName)
	if err != nil {
		return done, err
	}
	defer manifest.Close()
	err = t.verify(ctx, manifest, summary)
	done.Verified = err == nil
	return done, err
}

// openSummary reads only the first line, so that a node never holds the manifest in memory.
func openSummary(open Opener) (Summary, error) {
	f, err := open(ManifestName)
	if err != nil {
		return Summary{}, err
	}
	defer f.Close()
	return ReadSummary(bufio.NewReader(f))
}

func (t *target) unpackImage(ctx context.Context, open Opener) (*ImageSum, error) {
	f, err := open(ImageName)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := NewImageSum()
	z, err := gzip.NewReader(bufio.NewReaderSize(io.TeeReader(Cancelable(ctx, f), sum), 128<<10))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", ImageName, err)
	}
	return sum, t.unpack(NewReader(z))
}

// Cancelable returns a reader that fails once ctx has ended.
func Cancelable(ctx context.Context, r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return r.Read(p)
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

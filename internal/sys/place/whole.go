package place

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrLarge is wrapped by the error of ReadFile if a file exceeds the limit.
var ErrLarge = errors.New("too large")

// ReadFile reads a regular file of at most limit bytes. It follows symbolic links as Follow does.
func ReadFile(name string, limit int64) ([]byte, error) {
	p, err := Follow(name)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	f, _, err := p.File(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, p.fault("read", err)
	}
	if int64(len(b)) > limit {
		return nil, p.fault("read", fmt.Errorf("%w: the file has more than %d bytes", ErrLarge, limit))
	}
	return b, nil
}

// WriteFile atomically creates or replaces a file. It follows symbolic links as Follow does.
func WriteFile(name string, content []byte, as As) error {
	p, err := Follow(name)
	if err != nil {
		return err
	}
	defer p.Close()
	d, err := p.Create()
	if err != nil {
		return err
	}
	defer d.Discard()
	if _, err := d.File.Write(content); err != nil {
		return p.fault("write", err)
	}
	return d.Commit(as)
}

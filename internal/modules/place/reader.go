package place

import (
	"context"
	"errors"
	"os"
	"time"
)

// Reader reads a file until its context ends. Some files that look regular, such as
// /proc/kmsg, let a reader wait.
type Reader struct {
	ctx  context.Context //nolint:containedctx // it lives as long as one copy
	f    *os.File
	stop func() bool
}

// Reading returns a reader of f. The caller calls its Stop.
func Reading(ctx context.Context, f *os.File) Reader {
	return Reader{ctx, f, context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })} // an error: none that could wait
}

// Stop ends the reader's hold on the context. The file stays open.
func (r Reader) Stop() { r.stop() }

// Read implements io.Reader. The error of a context that ended is its cause.
func (r Reader) Read(b []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	n, err := r.f.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = context.Cause(r.ctx)
	}
	return n, err
}

package logs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"dominion/blob"
	"dominion/internal/sys/place"
	"dominion/module"
)

// output keeps the beginning of the text, counts its lines, and forwards all of it to the live reader.
type output struct {
	kept  module.Limit
	lines int
	last  byte // the last byte written
	live  io.Writer
}

func newOutput(env *module.Env) *output {
	o := &output{kept: module.Limit{Max: keep}, last: '\n'}
	if env != nil {
		o.live = env.Stdout
	}
	return o
}

// Write never fails, so the call survives if the live reader disconnects.
func (o *output) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	_, _ = o.kept.Write(p)
	o.lines += bytes.Count(p, []byte("\n"))
	o.last = p[len(p)-1]
	if o.live != nil {
		if _, err := o.live.Write(p); err != nil {
			o.live = nil
		}
	}
	return len(p), nil
}

func (o *output) text() Text {
	t := Text{Lines: o.lines, Text: module.Bytes(o.kept.Bytes()), Cut: o.kept.Cut()}
	if o.last != '\n' {
		t.Lines++ // the last line has no line end
	}
	return t
}

// warnOfCut adds a warning if the answer lacks the newest lines. A call that follows has shown them already.
func (t Text) warnOfCut(follow time.Duration) Text {
	if t.Cut > 0 && follow == 0 {
		t.Warning = "the result has only the first 512 KiB of the lines; ask for fewer, or add --follow to see all"
	}
	return t
}

const tailTick = 200 * time.Millisecond // poll interval for new lines

func tail(ctx context.Context, env *module.Env, in TailIn) (Text, error) {
	f, info, err := place.OpenShown(ctx, in.Path)
	if err != nil {
		return Text{}, err
	}
	defer func() { f.Close() }()
	o := newOutput(env)
	at, err := copyLast(o, f, info, in.Lines)
	if err != nil || in.Follow == 0 {
		return o.text().warnOfCut(in.Follow), err
	}
	tick := time.NewTicker(tailTick)
	defer tick.Stop()
	for late := time.After(in.Follow); ; {
		select {
		case <-late:
			return o.text(), nil
		case <-ctx.Done():
			return o.text(), context.Cause(ctx)
		case <-tick.C:
		}
		if at, err = copyFrom(ctx, o, f, at); err != nil {
			return o.text(), err
		}
		next, fresh, err := place.OpenShown(ctx, in.Path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // rotated; the new file does not exist yet
		case err != nil:
			return o.text(), err
		case !os.SameFile(info, fresh):
			if _, err = copyFrom(ctx, o, f, at); err != nil { // the old file's last lines
				next.Close()
				return o.text(), err
			}
			f.Close()
			f, info, at = next, fresh, 0
		default:
			next.Close()
			if fresh.Size() < at {
				at = 0 // the file was truncated
			}
		}
	}
}

// copyLast copies a file's last n lines, even if stat reports a wrong size. It returns their end offset.
func copyLast(to io.Writer, f *os.File, info fs.FileInfo, n int) (int64, error) {
	content, err := blob.ContentOf(f, info)
	if err != nil {
		return 0, err
	}
	from, err := lastLines(content, content.Size(), n)
	if err != nil {
		return 0, err
	}
	copied, err := io.Copy(to, io.NewSectionReader(content, from, content.Size()-from))
	return from + copied, err
}

// lastLines returns the offset of a file's last n lines. It searches only the last maxTail bytes.
func lastLines(f io.ReaderAt, size int64, n int) (int64, error) {
	const chunk = 64 << 10
	buf := make([]byte, chunk)
	least := max(0, size-maxTail)
	if n == 0 {
		return size, nil
	}
	for end := size; end > least; {
		begin := max(least, end-chunk)
		b := buf[:end-begin]
		if _, err := f.ReadAt(b, begin); err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		for i := len(b) - 1; i >= 0; i-- {
			if b[i] != '\n' || begin+int64(i) == size-1 { // the final newline does not start a line
				continue
			}
			if n--; n == 0 {
				return begin + int64(i) + 1, nil
			}
		}
		end = begin
	}
	return least, nil
}

// copyFrom copies from an offset to the file's current end, and returns the new offset. Data that is
// appended during the copy is left for the next call.
func copyFrom(ctx context.Context, to io.Writer, f *os.File, from int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return from, err
	}
	buf := make([]byte, 32<<10)
	for from < info.Size() {
		if ctx.Err() != nil {
			return from, context.Cause(ctx)
		}
		n, err := f.ReadAt(buf[:min(int64(len(buf)), info.Size()-from)], from)
		if _, werr := to.Write(buf[:n]); werr != nil {
			return from, werr
		}
		from += int64(n)
		if err != nil && !errors.Is(err, io.EOF) {
			return from, err
		}
		if n == 0 {
			break // truncated in the meantime
		}
	}
	return from, nil
}

package download

import (
	"bufio"
	"context"
	"io"
	"slices"

	"dominion/blob"
	"dominion/internal/wire/bundle"
)

// Shortcuts save the round trips of a call's downloads.
type Shortcuts struct {
	// Hint has the files that came with the call. It may be empty.
	Hint []byte
	// OpenMany is module.Env.Blob for a file and those that follow it in the same stream.
	OpenMany func(ctx context.Context, digest string, offset int64, more []string) (io.ReadCloser, error)
}

type shortcutsKey struct{}

// WithShortcuts returns the context for a call that has shortcuts.
func WithShortcuts(ctx context.Context, s Shortcuts) context.Context {
	return context.WithValue(ctx, shortcutsKey{}, s)
}

func shortcutsOf(ctx context.Context) Shortcuts {
	s, _ := ctx.Value(shortcutsKey{}).(Shortcuts)
	return s
}

const (
	// maxSkipped is how many bytes of files that were expected in vain cost less than a new request.
	maxSkipped = 1 << 20
	// maxAbandoned limits the streams that are closed with files on the way. After them, each file has its own request.
	maxAbandoned = 3
)

// File names a file or a pack.
type File struct {
	Digest blob.Digest
	Size   int64
}

// sequence is the state of the files that share a request.
type sequence struct {
	expected  []File
	stream    *bufio.Reader // stream is nil if none is open.
	close     func()        // close ends stream.
	onStream  int           // onStream counts the files of expected that stream still has.
	abandoned int
}

// Close ends a stream with files that were expected and not read.
func (s *Source) Close() {
	if s.stream != nil {
		s.close()
	}
	s.stream, s.onStream = nil, 0
}

func (s *Source) abandonStream() {
	if s.onStream > 0 {
		s.abandoned++
	}
	s.Close()
}

// seekFile makes stream begin with the bytes of a file from an offset on.
func (s *Source) seekFile(ctx context.Context, f File, offset int64) (err error) {
	position := slices.Index(s.expected, f)
	isOnStream := offset == 0 && position >= 0 && position < s.onStream && s.skipFiles(position)
	if !isOnStream {
		s.abandonStream()
	}
	if position >= 0 {
		s.expected = s.expected[position:]
	}
	if isOnStream {
		s.onStream -= position
		return nil
	}

	var src io.ReadCloser
	var more []string
	if many := shortcutsOf(ctx).OpenMany; many != nil && position >= 0 && s.abandoned < maxAbandoned {
		more = listFollowers(s.expected)
		src, err = many(ctx, f.Digest.String(), offset, more)
	} else {
		src, err = s.open(ctx, f.Digest.String(), offset)
	}
	if err != nil {
		return err
	}

	stop := context.AfterFunc(ctx, func() { src.Close() })
	s.stream = bufio.NewReaderSize(src, 1) // The buffer is only for Peek.
	s.close = func() {
		stop()
		src.Close()
	}
	if position >= 0 {
		s.onStream = 1 + len(more)
	}
	return nil
}

// listFollowers returns the digests after the first that fit into its request.
func listFollowers(files []File) (more []string) {
	bytes := files[0].Size
	for _, f := range files[1:] {
		if bytes += f.Size; bytes > bundle.MaxMoreBytes || len(more) == bundle.MaxMore {
			break
		}
		more = append(more, f.Digest.String())
	}
	return more
}

// skipFiles passes over some files of the stream, and reports whether it goes on after them.
func (s *Source) skipFiles(count int) bool {
	var bytes int64
	for _, f := range s.expected[:count] {
		bytes += f.Size
	}
	if bytes > maxSkipped {
		return false
	}

	_, err := s.stream.Discard(int(bytes))
	if err == nil {
		_, err = s.stream.Peek(1)
	}
	if err != nil {
		s.Close()
	}
	return err == nil
}

// finishFile leaves the stream open if it has further files.
func (s *Source) finishFile() {
	if s.onStream > 0 {
		s.expected, s.onStream = s.expected[1:], s.onStream-1
	}
	if s.onStream == 0 {
		s.Close()
	}
}

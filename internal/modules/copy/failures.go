package copy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/download"
)

// maxFailed is the number of failed files that an answer names.
const maxFailed = 20

// failures collects the errors of single files, so that the other files can go on.
type failures struct {
	first error
	count int
	named []string
}

func (f *failures) add(err error) {
	if f.count++; f.first == nil {
		f.first = err
	}
	if len(f.named) < maxFailed {
		f.named = append(f.named, fmt.Sprintf("%.1000s", printable(err.Error())))
	}
}

// err returns nil if no file has failed.
func (f *failures) err() error {
	if f.count <= 1 {
		return f.first
	}
	return fmt.Errorf("%d files failed: %s", f.count, strings.Join(f.named, "; "))
}

// printable escapes a text that contains a file name, so that an answer can carry it.
func printable(text string) string {
	text, _ = blob.EscapeName(text)
	return text
}

// describeFailure adds the operation and the path to an error of a file's download.
func describeFailure(verb, path string, err error) error {
	if errors.Is(err, download.ErrMismatch) {
		return call.Errorf(call.Failed, "%s %s: %v", verb, path, err)
	}
	if named, ok := err.(*fs.PathError); ok && named.Path == path { //nolint:errorlint // A wrapper has other words.
		return err
	}
	return fmt.Errorf("%s %s: %w", verb, path, err)
}

// sendError is a failure of the connection that takes the files of get. The next file would fail too.
type sendError struct{ error }

// Unwrap returns the cause.
func (s *sendError) Unwrap() error { return s.error }

// endsCall reports whether an error concerns more than one file.
func endsCall(ctx context.Context, err error) bool {
	_, transfer := errors.AsType[*download.TransferError](err)
	_, send := errors.AsType[*sendError](err)
	return transfer || send || ctx.Err() != nil
}

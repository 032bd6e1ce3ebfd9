package copy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"dominion/blob"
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

// transferError is a failure of the connection to the overlord. It ends the call, because the next file
// would fail too.
type transferError struct{ error }

// Unwrap returns the cause.
func (t *transferError) Unwrap() error { return t.error }

// endsCall reports whether an error concerns more than one file.
func endsCall(ctx context.Context, err error) bool {
	_, transfer := errors.AsType[*transferError](err)
	return transfer || ctx.Err() != nil
}

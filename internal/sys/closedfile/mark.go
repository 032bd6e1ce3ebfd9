package closedfile

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
)

// A Mark is a member that an agent adds to the JSON object of a result. So it stays with the result in the journal, in
// a list of steps, and at every overlord. No string can contain one, because JSON escapes its quotes.
type Mark string

// The marks.
const (
	Shown   Mark = `"dominion_closed_file_shown":true`   // The result has the content, diff or digest of a closed file.
	Written Mark = `"dominion_closed_file_written":true` // The call has copied a file to a closed place, or would.
)

// IsIn reports whether a result, or one of its steps, has the mark.
func (m Mark) IsIn(output []byte) bool { return bytes.Contains(output, []byte(m)) }

// RemoveMarks returns a result as its method has made it.
func RemoveMarks(output []byte) []byte {
	for _, m := range []Mark{Shown, Written} {
		if m.IsIn(output) {
			output = bytes.ReplaceAll(output, []byte(m+","), nil)
			output = bytes.ReplaceAll(output, []byte(","+m), nil) // A step's result that was cut has sorted members.
		}
	}
	return output
}

// CopyMarks adds to a shortened result the marks that only the whole one has.
func CopyMarks(shortened, whole []byte) []byte {
	for _, m := range []Mark{Shown, Written} {
		if m.IsIn(whole) && !m.IsIn(shortened) {
			shortened = addMark(shortened, m)
		}
	}
	return shortened
}

type notes struct{ shown, written atomic.Bool }

type notesKey struct{}

// Note gives a mark to the result of the method that runs with ctx.
func Note(ctx context.Context, m Mark) {
	n, isWatched := ctx.Value(notesKey{}).(*notes)
	switch {
	case !isWatched:
	case m == Shown:
		n.shown.Store(true)
	default:
		n.written.Store(true)
	}
}

// NoteShown notes Shown if the file at path is closed, and reports whether it is.
func NoteShown(ctx context.Context, path string) bool {
	isClosed := IsClosed(path)
	if isClosed {
		Note(ctx, Shown)
	}
	return isClosed
}

// RunMarked runs a method, and adds the marks that it has noted to its result.
func RunMarked(ctx context.Context, run func(context.Context) ([]byte, error)) ([]byte, error) {
	ctx = context.WithValue(ctx, notesKey{}, new(notes))
	output, err := run(ctx)
	return AddMarks(ctx, output), err
}

// AddMarks adds to a result the marks that the running method has noted so far.
func AddMarks(ctx context.Context, output []byte) []byte {
	n, ok := ctx.Value(notesKey{}).(*notes)
	if !ok {
		return output
	}
	if n.shown.Load() {
		output = addMark(output, Shown)
	}
	if n.written.Load() {
		output = addMark(output, Written)
	}
	return output
}

func addMark(output []byte, m Mark) []byte {
	if !bytes.HasPrefix(output, []byte(`{"`)) { // It has no member.
		return output
	}
	return slices.Concat([]byte("{"+m+","), output[1:])
}

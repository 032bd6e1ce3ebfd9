package file

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/modules/guarded"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
	"dominion/module"
)

type appendIn struct {
	Path    string       `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Content module.Bytes `json:"content" doc:"the content to append. A client gives text a final newline; @FILE, a pipe and base64 stay as they are" required:"true" secret:"true"`
	Once    bool         `json:"once" doc:"makes the call idempotent: append content as complete lines, unless the file already has these lines in this order. The lines get the file's line endings (LF or CRLF)"`
	InPlace bool         `json:"in_place" doc:"has no effect: the content is always appended in place"`
	Exact   bool         `json:"exact" doc:"add no newline, and append even if the file's last line is unfinished"`
	Position
	Show
	Creation
	callargs.Guard
}

func appendTo(ctx context.Context, _ *module.Env, in appendIn) (Result, error) {
	e, err := begin(ctx, in.Path)
	if err != nil {
		return Result{}, err
	}
	defer e.close()
	d, err := in.chooseMode(ctx, e, resolvedAccess{})
	if err != nil {
		return Result{}, err
	}

	old, err := e.text(ctx)
	skipsOld := errors.Is(err, errLarge) && !in.Once
	if err != nil && !skipsOld {
		return Result{}, err
	}
	content, err := in.addTo(ctx, e.place.Path(), old)
	if err != nil {
		return Result{}, err
	}
	if e.old == nil || !bytes.HasPrefix(content, old) {
		isFresh := e.old == nil // The call fails rather than replace a file that another program creates meanwhile.
		return e.replace(ctx, content, d, isFresh, in.Show)
	}

	added := content[len(old):]
	if !in.Once && !in.Exact && e.wouldJoinLines(added) {
		return Result{}, call.Errorf(call.Failed, "the last line of %s has no newline, so the content would be joined "+
			"to it; add once=true to finish that line first, or exact=true to join them", e.place.Path())
	}
	nextstart.NoteEdit(ctx, e.place.Path(), place.As{}, func(old []byte) ([]byte, error) {
		return append(old, added...), nil
	})
	out := Result{Changed: len(added) > 0, RealPath: e.realPath, Size: e.info.Size() + int64(len(added))}
	isClosed := e.noteClosed(ctx, d)
	if out.Changed && !skipsOld {
		e.addDiff(ctx, &out, old, content, in.Show, isClosed)
	}
	if err := checkHardLinks(e.place, e.info); err != nil && out.Changed {
		return Result{}, err
	}
	isGuarded := e.plan(ctx, out.Changed, guarded.Entry{Fill: guarded.FillWith(added), IsAppend: true})
	if out.Changed && !in.DryRun && !isGuarded {
		if out.Size, err = appendInPlace(e.place, added); err != nil {
			return Result{}, err
		}
	}

	if out.Size == int64(len(content)) { // Otherwise the file has bytes that we have not read.
		sum := sha256.Sum256(content)
		out.SHA256 = hex.EncodeToString(sum[:])
	}
	return out, nil
}

// addTo returns the new content of a file.
func (in appendIn) addTo(ctx context.Context, path string, old []byte) ([]byte, error) {
	part, err := in.findPart(path, old, in.Content)
	isIndented := bytes.IndexAny(in.Content, " \t") == 0
	switch {
	case err != nil:
		return nil, err
	case in.Once:
		content := part.withLines(in.Content).join()
		return content, part.checkInForce(ctx, content, in.Content)
	case in.Position != Position{}:
		return nil, call.Errorf(call.Invalid, "before and after need once=true")
	case len(part.tail) > 0 && !in.Exact && !isIndented:
		return nil, call.Errorf(call.Failed, "the content would become a part of the last Match block of %s; add "+
			"once=true to put it above the first one, or exact=true to append it anyway", path)
	}
	return slices.Concat(old, in.Content), nil
}

// wouldJoinLines reports whether added consists of whole lines, and the file ends in the middle of one.
func (e *edit) wouldJoinLines(added []byte) bool {
	isLines := utf8.Valid(added) && bytes.HasSuffix(added, []byte("\n"))
	finishesLine := bytes.IndexAny(added, "\r\n") == 0
	var last [1]byte
	_, err := e.old.ReadAt(last[:], e.info.Size()-1) // An empty file gives an error.
	isUnfinished := err == nil && last[0] != '\n'
	return isLines && isUnfinished && !finishesLine
}

// appendInPlace adds to a file with a single O_APPEND write, so that other writers lose nothing. It returns the
// file's new size.
func appendInPlace(p *place.Place, added []byte) (int64, error) {
	f, before, err := p.File(os.O_WRONLY | os.O_APPEND)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if err := checkHardLinks(p, before); err != nil {
		return 0, err
	}

	n, writeErr := f.Write(added)
	after, err := f.Stat()
	if err != nil {
		return 0, err
	}
	// A full disk must not leave half a line, but the bytes of another writer have to stay.
	isOnlyWriter := after.Size() == before.Size()+int64(n)
	if writeErr != nil && isOnlyWriter && f.Truncate(before.Size()) == nil {
		n = 0
	}
	syncErr := f.Sync()
	if err := cmp.Or(writeErr, syncErr); err != nil {
		return 0, fmt.Errorf("append to %s: %d of %d bytes written: %w", p.Path(), n, len(added), err)
	}
	return after.Size(), nil
}

package file

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/work/callargs"
	"dominion/module"
)

type blockIn struct {
	Path       string `json:"path" doc:"absolute path of the file; it is created if it does not exist" required:"true" max:"4095"`
	Content    string `json:"content" doc:"lines of the block; they get the file's line endings (LF or CRLF)" max:"524288" secret:"true"`
	Name       string `json:"name" doc:"the block's name in the markers; a file may have several blocks" default:"dominion" min:"1" max:"128"`
	Comment    string `json:"comment" doc:"the text that begins a comment in the file" default:"#" min:"1" max:"16"`
	CommentEnd string `json:"comment_end" doc:"the text that ends a comment in the file" max:"16"`
	Absent     bool   `json:"absent" doc:"remove the block and its markers"`
	Position
	Access
	Show
	Creation
	callargs.Guard
}

// block maintains the lines between two markers, by default "# BEGIN name" and "# END name".
func block(ctx context.Context, env *module.Env, in blockIn) (Result, error) {
	begins, ends := in.marker("BEGIN"), in.marker("END")
	for _, s := range []string{in.Name, in.Comment, in.CommentEnd} {
		if strings.ContainsAny(s, "\n\r\x00") || strings.TrimSpace(s) != s {
			return Result{}, call.Errorf(call.Invalid, "%.40q cannot be used in a marker: expected a single line "+
				"without leading or trailing spaces", s)
		}
	}
	if in.Absent && in.Content != "" {
		return Result{}, call.Errorf(call.Invalid, "specify either absent or content, not both")
	}
	for l := range strings.Lines(in.Content) {
		if s := strings.TrimSpace(l); s == begins || s == ends {
			return Result{}, call.Errorf(call.Invalid, "the content must not contain the block's own BEGIN or END "+
				"marker line")
		}
	}
	e, err := begin(ctx, in.Path)
	if err != nil {
		return Result{}, err
	}
	defer e.close()
	d, err := in.Access.resolve(ctx, env)
	if err != nil {
		return Result{}, err
	}
	if in.Absent && e.old == nil {
		return Result{}, nil
	}
	old, err := e.text(ctx)
	if err != nil {
		return Result{}, err
	}
	content, err := in.putInto(ctx, e.place.Path(), old)
	if err != nil {
		return Result{}, err
	}
	if d, err = in.chooseMode(ctx, e, d); err != nil {
		return Result{}, err
	}
	return e.replace(ctx, content, d, false, in.Show)
}

func (in blockIn) marker(which string) string {
	return strings.TrimSpace(strings.Join([]string{in.Comment, which, in.Name, in.CommentEnd}, " "))
}

// putInto returns the new content of a file. A block stays in its place, unless that is outside the given part.
func (in blockIn) putInto(ctx context.Context, path string, old []byte) ([]byte, error) {
	from, to, err := findBlock(old, in.marker("BEGIN"), in.marker("END"))
	if err != nil {
		return nil, call.Errorf(call.Failed, "%s: %v", path, err)
	}
	rest := slices.Concat(old[:from], old[to:])
	if in.Absent {
		return rest, nil
	}
	part, err := in.findPart(path, rest, []byte(in.Content))
	if err != nil {
		return nil, err
	}

	_, text := cutMark(old)
	end := lineEnd(text, []byte(in.Content))
	lines := slices.Concat([]byte(in.marker("BEGIN")+end), withEnds([]byte(in.Content), end), []byte(in.marker("END")+end))
	content := slices.Concat(old[:from], lines, old[to:])
	isInPart := len(part.head) <= from && from <= len(part.head)+len(part.body)
	if from == to || !isInPart {
		content = part.insert(lines).join()
	}
	return content, part.checkInForce(ctx, content, []byte(in.Content))
}

// findBlock returns the offsets of a block with its two marker lines. They are equal if the text has none.
func findBlock(text []byte, begins, ends string) (from, to int, _ error) {
	mark, text := cutMark(text)
	from = -1
	at := len(mark)
	for line := range bytes.Lines(text) {
		switch strings.TrimSpace(string(line)) {
		case begins:
			if from >= 0 {
				return 0, 0, errors.New("the block's BEGIN marker appears twice")
			}
			from = at
		case ends:
			if from < 0 || to > 0 {
				return 0, 0, errors.New("the block's END marker has no matching BEGIN marker")
			}
			to = at + len(line)
		}
		at += len(line)
	}
	if from >= 0 && to == 0 {
		return 0, 0, errors.New("the block's END marker is missing")
	}
	return max(from, 0), to, nil
}

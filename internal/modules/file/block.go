package file

import (
	"bytes"
	"context"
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
	mark, old := cutMark(old)
	var lines [][]byte
	if !in.Absent {
		end := lineEnd(old, []byte(in.Content))
		lines = [][]byte{[]byte(begins + end), withEnds([]byte(in.Content), end), []byte(ends + end)}
	}
	content, err := splice(old, begins, ends, lines)
	if err != nil {
		return Result{}, call.Errorf(call.Failed, "%s: %v", e.place.Path(), err)
	}
	if d, err = in.chooseMode(ctx, e, d); err != nil {
		return Result{}, err
	}
	return e.replace(ctx, slices.Concat(mark, content), d, false, in.Show)
}

func (in blockIn) marker(which string) string {
	return strings.TrimSpace(strings.Join([]string{in.Comment, which, in.Name, in.CommentEnd}, " "))
}

type blockError string

func (e blockError) Error() string { return string(e) }

// splice replaces a block and its two marker lines with lines, or appends lines if old has no such block.
// If lines is empty, it removes the block.
func splice(old []byte, begins, ends string, lines [][]byte) ([]byte, error) {
	all := slices.Collect(bytes.Lines(old))
	from, to := -1, -1
	for i, l := range all {
		switch strings.TrimSpace(string(l)) {
		case begins:
			if from >= 0 {
				return nil, blockError("the block's BEGIN marker appears twice")
			}
			from = i
		case ends:
			if from < 0 || to >= 0 {
				return nil, blockError("the block's END marker has no matching BEGIN marker")
			}
			to = i + 1
		}
	}
	switch {
	case from >= 0 && to < 0:
		return nil, blockError("the block's END marker is missing")
	case from < 0 && len(lines) == 0:
		return old, nil
	case from < 0:
		if n := len(all); n > 0 {
			all[n-1] = ended(all[n-1], lineEnd(lines...))
		}
		from, to = len(all), len(all)
	}
	return bytes.Join(slices.Concat(all[:from], lines, all[to:]), nil), nil
}

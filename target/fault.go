package target

import (
	"errors"
	"fmt"

	"dominion/call"
)

// ErrSyntax is wrapped by every error of Parse, Expand, Glob and GroupName. call.CodeOf returns
// call.Invalid for them.
var ErrSyntax = errors.New("not a valid target")

// ErrGroup is wrapped by Resolve's errors about an unknown group. call.CodeOf returns call.NotFound for
// them.
var ErrGroup = errors.New("no such group")

// fault is an error with a sentinel for errors.Is and a code that crosses hops.
type fault struct {
	kind error
	code call.Code
	text string
}

func (f *fault) Error() string { return f.text }

func (f *fault) Unwrap() []error {
	return []error{f.kind, &call.Error{Code: f.code, Detail: f.text}}
}

// problem is a syntax error at a byte offset.
type problem struct {
	at   int
	what string // the message, with a remedy
}

func problemf(at int, format string, args ...any) *problem {
	return &problem{at: at, what: fmt.Sprintf(format, args...)}
}

// shift converts an offset within a part to an offset within the whole text.
func (p *problem) shift(by int) *problem {
	p.at += by
	return p
}

// shown is how much of a text an error quotes.
const shown = 60

// in makes the error that the user sees. what is "target", "pattern" or "names".
func (p *problem) in(what, text string) error {
	return &fault{
		kind: ErrSyntax, code: call.Invalid,
		text: fmt.Sprintf("%s %s: position %d: %s", what, excerpt(text, p.at), p.at+1, p.what),
	}
}

// excerpt quotes text, or the part of a long one around offset at.
func excerpt(text string, at int) string {
	if len(text) <= shown {
		return fmt.Sprintf("%q", text)
	}
	from := max(0, min(at-shown/2, len(text)-shown))
	s := fmt.Sprintf("%q", text[from:from+shown])
	if from > 0 {
		s = "…" + s
	}
	if from+shown < len(text) {
		s += "…"
	}
	return s
}

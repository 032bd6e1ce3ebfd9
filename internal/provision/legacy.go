package provision

import (
	"bytes"
	_ "embed" // the shell function getfile
	"fmt"
	"strings"

	"dominion/internal/provision/nodescript"
)

// Requests of the old protocol that ask for no script.
const (
	legacyPing = "ping"
	legacyLog  = "log"
)

// MaxLegacy limits a request of the old protocol, in bytes. The old daemon's limit was 1,023.
const MaxLegacy = 4096

// LegacyRequest is a request of the old protocol, which is a single line:
//
//	STATE [nodeid=HWADDR] [nodename=NAME] [word]...
type LegacyRequest struct {
	State string   // a state, or ping, or log
	Words []string // the words after it
}

// ParseLegacy splits a request into words at white space and zero bytes. As in the old daemon, a newline
// is only white space. The first word must have the form of a state. Every error wraps ErrRequest.
func ParseLegacy(b []byte) (LegacyRequest, error) {
	if len(b) > MaxLegacy {
		return LegacyRequest{}, fmt.Errorf("%w: the request is larger than %d bytes", ErrRequest, MaxLegacy)
	}
	words := strings.FieldsFunc(string(b), func(r rune) bool { return r == 0 || r == ' ' || r >= '\t' && r <= '\r' })
	if len(words) == 0 {
		return LegacyRequest{}, fmt.Errorf("%w: the request is empty", ErrRequest)
	}
	if _, err := nodescript.ParseState(words[0]); err != nil {
		return LegacyRequest{}, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	return LegacyRequest{State: words[0], Words: words[1:]}, nil
}

// Append appends the request as the old client sends it: a line, then a zero byte.
func (r LegacyRequest) Append(b []byte) []byte {
	b = append(b, r.State...)
	for _, w := range r.Words {
		b = append(append(b, ' '), w...)
	}
	return append(b, '\n', 0)
}

// value returns the value of the last KEY=VALUE word with this key.
func (r LegacyRequest) value(key string) (v string, ok bool) {
	for _, w := range r.Words {
		if s, is := strings.CutPrefix(w, key+"="); is {
			v, ok = s, true
		}
	}
	return v, ok
}

//go:embed legacy/getfile
var legacyGetfile []byte

// legacyReply returns the framed script that follows the banner. Under the documented rules it begins with
// a shell function that fetches files from boot (host:port).
func legacyReply(rules nodescript.Rules, text []byte, boot string) []byte {
	if rules == nodescript.Perceus193 { // the text is framed already
		return append(bytes.Clone(text), nodescript.WireEnd...)
	}
	out := append([]byte(nodescript.ScriptStart), bytes.ReplaceAll(legacyGetfile, []byte("@MASTER@"), []byte(boot))...)
	out = append(out, text...)
	if len(text) > 0 && text[len(text)-1] != '\n' {
		out = append(out, '\n')
	}
	return append(append(out, nodescript.ScriptEnd...), nodescript.WireEnd...)
}

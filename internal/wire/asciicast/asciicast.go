// Package asciicast writes and reads recordings of terminals in asciicast v2, the format of asciinema
// (https://docs.asciinema.org/manual/asciicast/v2/).
//
// The first line is a JSON object with the terminal's size. Each further line is an event:
// [SECONDS, "o", TEXT] for output, or [SECONDS, "r", "COLUMNSxROWS"] for a new size.
package asciicast

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"
	"unicode/utf8"
)

const (
	maxLine    = 1 << 20 // bytes; the agent writes less than 128 KiB at once, and JSON makes that 6 times as long
	maxSeconds = 1e9
)

// ErrMalformed is wrapped by every error about a file's content.
var ErrMalformed = errors.New("not a valid asciicast v2 recording")

// Header returns the first line of a recording.
func Header(columns, rows uint16, started time.Time, term string) []byte {
	return fmt.Appendf(nil, `{"version":2,"width":%d,"height":%d,"timestamp":%d,"env":{"TERM":%s}}`+"\n", columns, rows, started.Unix(), quote(term))
}

// Resize returns the line for a new size.
func Resize(at time.Duration, columns, rows uint16) []byte {
	return event(at, "r", fmt.Sprintf("%dx%d", columns, rows))
}

func event(at time.Duration, code, text string) []byte {
	if text == "" {
		return nil
	}
	return fmt.Appendf(nil, "[%.6f,%q,%s]\n", at.Seconds(), code, quote(text))
}

// quote returns a JSON string. Bytes that are not UTF-8 become U+FFFD.
func quote(text string) []byte {
	b, _ := json.Marshal(text) // a string always encodes
	return b
}

// Encoder makes the lines for output. The zero value is ready.
type Encoder struct {
	partial string // the beginning of a character whose end has not come yet
}

// Output returns the line for a piece of output; it may be empty. A character that is split between two
// pieces stays whole.
func (e *Encoder) Output(at time.Duration, p []byte) []byte {
	text := e.partial + string(p)
	e.partial = ""
	for i := len(text) - 1; i >= 0 && i > len(text)-utf8.UTFMax; i-- {
		if utf8.RuneStart(text[i]) {
			if !utf8.FullRuneInString(text[i:]) {
				text, e.partial = text[:i], text[i:]
			}
			break
		}
	}
	return event(at, "o", text)
}

// Flush returns the line for an unfinished character at the end of the output; it is usually empty.
func (e *Encoder) Flush(at time.Duration) []byte { return event(at, "o", e.partial) }

// Output is a piece of a recording's output.
type Output struct {
	At   time.Duration // since the start
	Text string        // not safe for a terminal: see Filter
}

// Read yields the output of a recording, and skips its other events. An error ends the sequence.
func Read(r io.Reader) iter.Seq2[Output, error] {
	return func(yield func(Output, error) bool) {
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, maxLine)
		var header struct{ Version int }
		if !lines.Scan() || json.Unmarshal(lines.Bytes(), &header) != nil || header.Version != 2 {
			yield(Output{}, fmt.Errorf("%w: line 1 is not a valid header", ErrMalformed))
			return
		}
		for number := 2; lines.Scan(); number++ {
			var seconds float64
			var code, text string
			if err := json.Unmarshal(lines.Bytes(), &[]any{&seconds, &code, &text}); err != nil || code == "" || seconds < 0 || seconds > maxSeconds {
				yield(Output{}, fmt.Errorf("%w: line %d is not a valid event", ErrMalformed, number))
				return
			}
			if code == "o" && !yield(Output{At: time.Duration(seconds * float64(time.Second)), Text: text}, nil) {
				return
			}
		}
		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(Output{}, fmt.Errorf("%w: a line is longer than %d bytes", ErrMalformed, maxLine))
		} else if err != nil {
			yield(Output{}, err)
		}
	}
}

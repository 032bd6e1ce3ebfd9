// Package printed describes what a command has printed. Its result has the beginning and the end of a long output. The
// machine keeps all of it for a while, and a caller fetches it by its digest.
package printed

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"

	"dominion/internal/text/plainjson"
)

// Limits of the whole outputs on a machine.
const (
	MaxWhole = 1 << 30 // MaxWhole is the largest output that is kept, in bytes.
	KeepFor  = time.Hour
)

// The names of the streams.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

// IsCommand reports whether a method answers with a [Result].
func IsCommand(method string) bool { return strings.HasPrefix(method, "command.") }

// Result is the outcome of a program. It has either stdout or stdout_base64, and likewise for stderr. At
// most 384 KiB of stdout and 128 KiB of stderr are kept, measured as JSON. Of the bytes that follow, the tail
// has the last 32 KiB of stdout and 16 KiB of stderr.
type Result struct {
	Exit         int     `json:"exit" doc:"the exit status; 128 plus the signal's number if the program was killed"`
	Signal       string  `json:"signal,omitempty" doc:"the signal that killed it, such as SIGKILL"`
	Stdout       *string `json:"stdout,omitempty" doc:"its standard output"`
	StdoutBase64 *string `json:"stdout_base64,omitempty" doc:"its standard output in base64, if the output is not valid UTF-8"`
	StdoutCut    uint64  `json:"stdout_cut,omitempty" doc:"if stdout was truncated: the number of bytes omitted from it"`
	Stderr       *string `json:"stderr,omitempty" doc:"its standard error"`
	StderrBase64 *string `json:"stderr_base64,omitempty" doc:"its standard error in base64, if the output is not valid UTF-8"`
	StderrCut    uint64  `json:"stderr_cut,omitempty" doc:"if stderr was truncated: the number of bytes omitted from it"`

	StdoutTail       string `json:"stdout_tail,omitempty" doc:"if stdout was truncated: the last 32 KiB of the omitted part"`
	StdoutTailBase64 string `json:"stdout_tail_base64,omitempty" doc:"stdout_tail in base64, if it is not valid UTF-8"`
	StderrTail       string `json:"stderr_tail,omitempty" doc:"if stderr was truncated: the last 16 KiB of the omitted part"`
	StderrTailBase64 string `json:"stderr_tail_base64,omitempty" doc:"stderr_tail in base64, if it is not valid UTF-8"`

	StdoutSum string `json:"stdout_whole_sha256,omitempty" doc:"if stdout was truncated: the SHA-256 of all of it"`
	StderrSum string `json:"stderr_whole_sha256,omitempty" doc:"if stderr was truncated: the SHA-256 of all of it"`
}

// Stream is what a result has of one output.
type Stream struct {
	Name       string
	Head, Tail []byte
	Total      uint64 // Total counts the bytes that the command has written.
	Digest     string // Digest is the SHA-256 of all of them in hex. It is empty if Head has all.
}

// IsTruncated reports whether Head lacks some bytes.
func (s Stream) IsTruncated() bool { return uint64(len(s.Head)) < s.Total }

// CountMissing returns the number of bytes between Head and Tail.
func (s Stream) CountMissing() uint64 { return s.Total - uint64(len(s.Head)+len(s.Tail)) }

// ListStreams returns stdout and stderr of an encoded result. Both are empty if it is not a command's.
func ListStreams(result []byte) []Stream {
	var r Result
	if json.Unmarshal(result, &r) != nil {
		r = Result{}
	}
	return r.ListStreams()
}

// ListStreams returns stdout and stderr.
func (r *Result) ListStreams() []Stream {
	stdout := Stream{
		Name: Stdout, Digest: r.StdoutSum,
		Head: decode(r.Stdout, r.StdoutBase64), Tail: decode(&r.StdoutTail, &r.StdoutTailBase64),
	}
	stderr := Stream{
		Name: Stderr, Digest: r.StderrSum,
		Head: decode(r.Stderr, r.StderrBase64), Tail: decode(&r.StderrTail, &r.StderrTailBase64),
	}
	return []Stream{stdout.withCut(r.StdoutCut), stderr.withCut(r.StderrCut)}
}

func (s Stream) withCut(cut uint64) Stream {
	if uint64(len(s.Tail)) > cut { // No agent of ours sends that.
		s.Tail = nil
	}
	s.Total = uint64(len(s.Head)) + min(cut, 1<<62)
	return s
}

func decode(text, coded *string) (data []byte) {
	if text != nil {
		data = []byte(*text)
	}
	if coded != nil {
		data, _ = base64.StdEncoding.AppendDecode(data, []byte(*coded)) // No agent of ours sends invalid base64.
	}
	return data
}

// ReplaceStream returns an encoded result in which text is all of one stream.
func ReplaceStream(result []byte, name, text string, isBase64 bool) []byte {
	var r Result
	_ = json.Unmarshal(result, &r) // The caller has found the stream in it.
	plain, coded := &text, (*string)(nil)
	if isBase64 {
		plain, coded = coded, plain
	}

	if name == Stdout {
		r.Stdout = plain
		r.StdoutBase64 = coded
		r.StdoutCut = 0
		r.StdoutTail = ""
		r.StdoutTailBase64 = ""
		r.StdoutSum = ""
	} else {
		r.Stderr = plain
		r.StderrBase64 = coded
		r.StderrCut = 0
		r.StderrTail = ""
		r.StderrTailBase64 = ""
		r.StderrSum = ""
	}
	result, _ = plainjson.Marshal(r) // It has only strings and numbers.
	return result
}

package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"dominion/internal/front/document"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/work/printed"
	"dominion/internal/work/steps"
)

// RunLines shows a command's standard output, then its error output with "stderr: " before each line. A line counts
// the bytes that the result lacks.
func RunLines(output []byte) []string { return listCommandLines(output, true) }

// BareRunLines is RunLines for a caller that tells of missing bytes elsewhere.
func BareRunLines(output []byte) []string { return listCommandLines(output, false) }

func listCommandLines(output []byte, marksGaps bool) []string {
	if len(output) == 0 {
		return nil
	}
	var r printed.Result
	if err := json.Unmarshal(output, &r); err != nil {
		return ResultLines(output)
	}
	streams := r.ListStreams()
	lines := listStreamLines(streams[0], marksGaps)
	for _, l := range listStreamLines(streams[1], marksGaps) {
		lines = append(lines, "stderr: "+l)
	}
	return lines
}

// listStreamLines shows the beginning and the end of a stream.
func listStreamLines(s printed.Stream, marksGap bool) (lines []string) {
	head, tail := s.Head, document.FromLineStart(s.Tail)
	if s.CountMissing() == 0 {
		head, tail = slices.Concat(head, s.Tail), nil
	}
	if len(head) > 0 {
		lines = TextLines(string(head))
	}
	if missing := s.Total - uint64(len(head)+len(tail)); missing > 0 && marksGap {
		lines = append(lines, fmt.Sprintf("(%d more bytes of output were not kept)", missing))
	}
	if len(tail) > 0 {
		lines = append(lines, TextLines(string(tail))...)
	}
	return lines
}

// LinesOf returns the function that renders a method's results as text.
func LinesOf(method string) func([]byte) []string {
	if printed.IsCommand(method) {
		return RunLines
	}
	if method == steps.Method {
		return listLines
	}
	return ResultLines
}

var sizeMember = lazyregexp.New(`([{,])"(\w+_bytes|bytes|size)":(\d+)\b([.eE]?)`)

// WithShortSizes rewrites the sizes in a JSON document for people.
func WithShortSizes(doc []byte) []byte {
	return sizeMember().ReplaceAllFunc(doc, func(member []byte) []byte {
		m := sizeMember().FindSubmatch(member)
		n, err := strconv.ParseUint(string(m[3]), 10, 64)
		if err != nil || len(m[4]) > 0 {
			return member
		}
		return fmt.Appendf(nil, `%s"%s":"%s"`, m[1], bytes.TrimSuffix(m[2], []byte("_bytes")), ShortSize(n))
	})
}

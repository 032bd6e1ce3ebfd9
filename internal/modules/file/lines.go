package file

import (
	"bytes"
	"slices"
)

// byteOrderMark begins the files of some Windows editors. It is not part of the first line.
const byteOrderMark = "\ufeff"

// lineEnd returns the first line end in the texts, LF or CRLF; LF if they have none.
func lineEnd(texts ...[]byte) string {
	for _, text := range texts {
		if i := bytes.IndexByte(text, '\n'); i > 0 && text[i-1] == '\r' {
			return "\r\n"
		} else if i >= 0 {
			break
		}
	}
	return "\n"
}

// withEnds returns a copy of text in which every line, including the last, ends in end.
func withEnds(text []byte, end string) []byte {
	out := make([]byte, 0, len(text)+len(end))
	for line := range bytes.Lines(text) {
		out = append(append(out, bytes.TrimRight(line, "\r\n")...), end...)
	}
	return out
}

// ended returns text with its last line terminated.
func ended(text []byte, end string) []byte {
	if len(text) == 0 || text[len(text)-1] == '\n' {
		return text
	}
	if text[len(text)-1] == '\r' {
		end = "\n"
	}
	return slices.Concat(text, []byte(end))
}

// cutMark splits a text after its byte-order mark, if it has one.
func cutMark(text []byte) (mark, rest []byte) {
	rest = bytes.TrimPrefix(text, []byte(byteOrderMark))
	return text[:len(text)-len(rest)], rest
}

// hasLines reports whether a text has some lines in this order, ignoring line ends.
func hasLines(text, lines []byte) bool {
	have, want := withEnds(text, "\n"), withEnds(lines, "\n")
	return bytes.HasPrefix(have, want) || bytes.Contains(have, append([]byte{'\n'}, want...))
}

// Package lineend lets methods that edit a file keep its line ends.
package lineend

import "bytes"

// Of returns the end of a text's first line: "\r\n", or else "\n".
func Of(text []byte) string {
	if i := bytes.IndexByte(text, '\n'); i > 0 && text[i-1] == '\r' {
		return "\r\n"
	}
	return "\n"
}

// Append adds a line and the text's line end. It completes an unfinished last line first.
func Append(text []byte, line string) []byte {
	end := Of(text)
	if n := len(text); n > 0 && text[n-1] != '\n' {
		text = append(text, end...)
	}
	return append(text, line+end...)
}

package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte-order mark, and converts UTF-16 with such a mark to UTF-8. It changes nothing else.
func Decode(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	replacement := []byte(string(utf8.RuneError))
	if err != nil || bytes.Contains(text, replacement) && !bytes.Contains(b, replacement) {
		return nil, errors.New("the file has a UTF-16 byte-order mark, but is not valid UTF-16; save it as UTF-8")
	}
	return text, nil
}

// Text reads the content of a text file. It does what Decode does, and turns every line end into "\n".
func Text(b []byte) ([]byte, error) {
	b, err := Decode(b)
	switch {
	case err != nil:
		return nil, err
	case bytes.IndexByte(b, 0) >= 0:
		return nil, errors.New("the file contains NUL bytes, so it is not text; save it as UTF-8")
	case bytes.IndexByte(b, '\r') < 0:
		return b, nil
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n")), nil
}

// maxTokenFile is the size limit of a token file, in bytes.
const maxTokenFile = 4 << 10

// TokenFile reads a file that holds one join token.
func TokenFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxTokenFile+1))
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	if len(b) > maxTokenFile {
		return "", fmt.Errorf("read token: %s is larger than %d bytes", path, maxTokenFile)
	}
	b, err = Text(b)
	if words := strings.Fields(string(b)); err == nil && len(words) == 1 {
		return words[0], nil
	}
	return "", fmt.Errorf("read token: %s must contain exactly one token on one line", path)
}

// CheckJSON returns nil for valid JSON, or else the place of the first mistake and its reason.
func CheckJSON(b []byte) error {
	var value json.RawMessage
	syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(b, &value))
	if !ok {
		return nil
	}
	if strings.HasPrefix(syntax.Error(), "unexpected end") {
		return errors.New("unexpected end of input; a quote, } or ] is missing")
	}
	at := min(max(int(syntax.Offset)-1, 0), len(b))
	for at > 0 && at < len(b) && !utf8.RuneStart(b[at]) { // Go 1.27 counts all bytes of the wrong character.
		at--
	}
	r, _ := utf8.DecodeRune(b[at:])
	why := "a comma, colon or value is wrong here"
	switch {
	case Pasted(string(r)) != "":
		why = "found " + Pasted(string(r))
	case bytes.HasPrefix(b[at:], []byte("```")):
		why = "remove the lines with ```"
	case r == '#' || r == '/':
		why = "JSON does not allow comments"
	case r == '\'':
		why = "JSON requires double quotes"
	case (r == '}' || r == ']') && bytes.HasSuffix(bytes.TrimRight(b[:at], blanks), []byte(",")):
		why = "remove the comma before " + string(r)
	case r == '\n' || r == '\t':
		why = `inside a string, use \n for a newline and \t for a tab`
	case strings.Contains(syntax.Error(), "escape"):
		why = `inside a string, use \\ for a backslash`
	case r >= 'A' && r <= 'Z' || r >= 'a' && r <= 'z':
		why = "keys and strings need double quotes; true and false must be lower case"
	}
	start := bytes.LastIndexByte(b[:at], '\n') + 1
	return fmt.Errorf("line %d, character %d: %s", bytes.Count(b[:at], []byte("\n"))+1, utf8.RuneCount(b[start:at])+1, why)
}

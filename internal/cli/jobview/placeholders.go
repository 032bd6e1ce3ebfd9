package jobview

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"strings"
	"sync"
	"unicode/utf8"

	"dominion/internal/cli"
	"dominion/internal/front/ui"
)

// A long output stays in a file, and a short placeholder stands for it in its result. So results are folded, sorted and
// laid out as usual, in little memory. The output takes the placeholder's place on the way to standard output.

// placeholderPrefix is random, so that no machine can print it. Its comma makes CSV quote the cell.
var placeholderPrefix = sync.OnceValue(func() string { return rand.Text() + "," })

func isPlaceholder(line string) bool { return strings.Contains(line, placeholderPrefix()) }

// longOutput is a fetched stream.
type longOutput struct {
	content *io.SectionReader
	isUTF8  bool
	hasNUL  bool
}

// expander is a writer that replaces placeholders. It holds back an unfinished line.
type expander struct {
	out     *bufio.Writer
	format  func(w io.Writer, before []byte, o longOutput, after []byte) (rest []byte, err error)
	outputs map[string]longOutput // outputs has the verified digests as keys.
	pending []byte
}

// installExpander puts an expander in front of standard output.
func installExpander(a *cli.App) *expander {
	e := &expander{out: a.Stdout, format: writeAsJSON, outputs: make(map[string]longOutput)}
	if a.CSV {
		e.format = writeAsCell
	} else if a.Output == cli.OutText {
		e.format = writeAsLines
	}
	a.Stdout = bufio.NewWriter(e)
	return e
}

// add returns the placeholder of an output.
func (e *expander) add(digest string, content *io.SectionReader) (placeholder string, _ longOutput, err error) {
	o, isKnown := e.outputs[digest]
	if !isKnown {
		o = longOutput{content: content, isUTF8: true}
		err = visitPieces(content, func(piece []byte) error {
			o.isUTF8 = o.isUTF8 && utf8.Valid(piece)
			o.hasNUL = o.hasNUL || bytes.IndexByte(piece, 0) >= 0
			return nil
		})
		e.outputs[digest] = o
	}
	return placeholderPrefix() + digest, o, err
}

// Write implements io.Writer.
func (e *expander) Write(p []byte) (int, error) {
	e.pending = append(e.pending, p...)
	end := bytes.LastIndexByte(e.pending, '\n') + 1
	for line := range bytes.Lines(e.pending[:end]) {
		if err := e.writeLine(line); err != nil {
			return 0, err
		}
	}
	e.pending = append(e.pending[:0], e.pending[end:]...)
	return len(p), e.out.Flush()
}

func (e *expander) writeLine(line []byte) (err error) {
	const digestLength = 2 * sha256.Size
	for err == nil {
		before, after, found := bytes.Cut(line, []byte(placeholderPrefix()))
		if !found {
			_, err = e.out.Write(line)
			break
		}
		line, err = e.format(e.out, before, e.outputs[string(after[:digestLength])], after[digestLength:])
	}
	return err
}

// visitPieces passes all of an output to visit, in pieces that split no character.
func visitPieces(content *io.SectionReader, visit func([]byte) error) error {
	pieces := bufio.NewScanner(io.NewSectionReader(content, 0, content.Size()))
	pieces.Buffer(make([]byte, bufio.MaxScanTokenSize), 0)
	pieces.Split(func(data []byte, isLast bool) (int, []byte, error) {
		n := len(data)
		if !isLast && n > utf8.UTFMax {
			n = cutRune(data, n-1)
		} else if !isLast || n == 0 {
			return 0, nil, nil
		}
		return n, data[:n], nil
	})
	for pieces.Scan() {
		if err := visit(pieces.Bytes()); err != nil {
			return err
		}
	}
	return pieces.Err()
}

// writeAsLines begins each line of the output with indent. The placeholder was the rest of its line.
func writeAsLines(w io.Writer, indent []byte, o longOutput, _ []byte) (rest []byte, _ error) {
	var text []byte
	isAtStart := true
	err := visitPieces(o.content, func(piece []byte) error {
		text = text[:0]
		for line := range bytes.Lines(piece) {
			isBlank := line[0] == '\n' && string(indent) == groupIndent
			if isAtStart && !isBlank {
				text = append(text, indent...)
			}
			text = ui.AppendEscaped(text, line, "\n\t")
			isAtStart = line[len(line)-1] == '\n'
		}
		_, err := w.Write(text)
		return err
	})
	if !isAtStart {
		rest = []byte("\n")
	}
	return rest, err
}

func writeAsJSON(w io.Writer, before []byte, o longOutput, after []byte) ([]byte, error) {
	return after, writeEncoded(w, before, o, func(piece []byte) []byte {
		quoted, _ := cli.Marshal(string(piece), false) // A string always encodes.
		return quoted[len(`"`) : len(quoted)-len(`"`+"\n")]
	})
}

func writeAsCell(w io.Writer, before []byte, o longOutput, after []byte) ([]byte, error) {
	escape := ui.EscapeCSVCell
	return after, writeEncoded(w, before, o, func(piece []byte) []byte {
		text := escape(string(piece))
		escape = ui.EscapeText // Only the beginning of a cell can make it a formula.
		return []byte(strings.ReplaceAll(text, `"`, `""`))
	})
}

// writeEncoded writes the content of a quoted string: the output as escape returns it, or in base64.
func writeEncoded(w io.Writer, before []byte, o longOutput, escape func([]byte) []byte) error {
	if _, err := w.Write(before); err != nil {
		return err
	}
	if o.isUTF8 {
		return visitPieces(o.content, func(piece []byte) error {
			_, err := w.Write(escape(piece))
			return err
		})
	}

	coded := base64.NewEncoder(base64.StdEncoding, w)
	if _, err := io.Copy(coded, io.NewSectionReader(o.content, 0, o.content.Size())); err != nil {
		return err
	}
	return coded.Close()
}

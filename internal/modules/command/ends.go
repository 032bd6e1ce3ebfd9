package command

import (
	"encoding/base64"
	"unicode/utf8"

	"dominion/internal/sys/process"
	"dominion/internal/sys/tail"
	"dominion/internal/work/printed"
)

// Bytes that are kept of the end of a long output. A byte takes at most six in JSON, so a result stays below 1 MiB.
const (
	tailStdout = 32 << 10
	tailStderr = 16 << 10
)

// outputEnds keeps the ends of a program's outputs, where a failure would be.
type outputEnds struct{ stdout, stderr tail.Buffer }

// keepEnds makes c write its outputs to the returned buffers too.
func keepEnds(c *process.Command) *outputEnds {
	e := new(outputEnds)
	c.Stdout, c.Stderr = e.stdout.Tee(tailStdout, c.Stdout), e.stderr.Tee(tailStderr, c.Stderr)
	return e
}

// addTo adds the bytes that follow the kept beginnings to a result.
func (e *outputEnds) addTo(res *printed.Result) {
	res.StdoutTail, res.StdoutTailBase64 = endOf(&e.stdout, res.StdoutCut, tailStdout)
	res.StderrTail, res.StderrTailBase64 = endOf(&e.stderr, res.StderrCut, tailStderr)
}

// endOf returns at most limit of the last cut bytes, as text if they are UTF-8, and otherwise as base64.
func endOf(b *tail.Buffer, cut uint64, limit int) (plain, coded string) {
	data, _ := b.Since(0, int(min(cut, uint64(limit))))
	text := data
	for n := 1; n < utf8.UTFMax && cut > uint64(limit) && len(text) > 0 && !utf8.RuneStart(text[0]); n++ {
		text = text[1:] // The limit has split a character.
	}
	if utf8.Valid(text) {
		return string(text), ""
	}
	return "", base64.StdEncoding.EncodeToString(data)
}

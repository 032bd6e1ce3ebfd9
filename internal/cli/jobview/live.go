package jobview

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"unicode/utf8"

	"dominion/client"
	"dominion/internal/front/ui"
	"dominion/internal/work/printed"
)

// maxLine is the longest line of live output that is buffered. A longer one is split.
const maxLine = 4096 // bytes

// LiveWriter shows live output in whole lines, escaped and prefixed with the machine's name. It buffers at
// most maxLine bytes per machine and stream.
type LiveWriter struct {
	out, err io.Writer
	partial  map[liveKey][]byte
	shown    map[liveKey]uint64          // bytes that were shown or left out
	behind   map[string][]printed.Stream // the results of machines whose output is not all shown
	buf      []byte
	paint    ui.Painter // colours the names

	meters   map[liveKey]*openLine // the lines of partial; nil if unfinished lines are not shown
	onScreen []liveKey

	// These are set if the lines are all that the user gets of a command's output.
	openOutput func(machines []string, s printed.Stream, from uint64) (*io.SectionReader, error)
	losses     *outputLosses
}

type liveKey struct{ machine, stream string }

func compareLiveKeys(a, b liveKey) int {
	return cmp.Or(cmp.Compare(a.machine, b.machine), -cmp.Compare(a.stream, b.stream))
}

// NewLiveWriter returns a writer that sends the machines' two streams to out and err.
func NewLiveWriter(out, err io.Writer, p ui.Painter) *LiveWriter {
	return &LiveWriter{
		out: out, err: err, paint: p, partial: make(map[liveKey][]byte),
		shown: make(map[liveKey]uint64), behind: make(map[string][]printed.Stream),
	}
}

// write shows a chunk of one machine's stream. dropped is the number of bytes lost before it.
func (l *LiveWriter) write(machine, stream string, data []byte, dropped uint64) error {
	k := liveKey{machine, stream}
	l.shown[k] += dropped + uint64(len(data))
	l.forgetIfShown(machine)
	if dropped > 0 {
		if err := l.flush(k); err != nil {
			return err
		}
		fmt.Fprintf(l.err, "%s: [%d bytes left out]\n", machine, dropped)
		if l.losses != nil {
			const text = "some live output is missing; for an hour, dominion job results has all of it"
			l.losses.missing.Add(&client.Group{Names: []string{machine}, Detail: text})
		}
	}
	pending := l.dropOldStates(k, append(l.partial[k], data...), dropped > 0)
	for len(pending) > 0 {
		i := bytes.IndexByte(pending, '\n')
		skip := 1
		switch {
		case i < 0 && len(pending) < maxLine:
			l.partial[k] = bytes.Clone(pending) // do not keep the whole chunk alive
			l.noteUnfinished(k)
			return nil
		case i < 0 || i > maxLine:
			i, skip = cutRune(pending, maxLine), 0
		}
		if err := l.line(k, pending[:i]); err != nil {
			return err
		}
		pending = pending[i+skip:]
	}
	delete(l.partial, k)
	return nil
}

// cutRune returns the largest length up to n that does not split a character.
func cutRune(b []byte, n int) int {
	n = min(n, len(b))
	for i := n; i > n-utf8.UTFMax && i > 0; i-- {
		if i == len(b) || utf8.RuneStart(b[i]) {
			return i
		}
	}
	return n
}

// end shows the missed and the unterminated last lines. Call it when the job ends: a machine's last output may
// arrive after its result.
func (l *LiveWriter) end() error {
	if err := l.catchUp(); err != nil {
		return err
	}
	for _, k := range slices.SortedFunc(maps.Keys(l.partial), compareLiveKeys) {
		if err := l.flush(k); err != nil {
			return err
		}
	}
	return nil
}

func (l *LiveWriter) flush(k liveKey) error {
	p, ok := l.partial[k]
	if !ok {
		return nil
	}
	delete(l.partial, k)
	return l.line(k, l.dropOldStates(k, p, false))
}

func (l *LiveWriter) line(k liveKey, text []byte) error {
	how := ui.Cyan
	if k.stream == "stderr" {
		how = ui.Yellow
	}
	if l.losses != nil && k.stream == printed.Stdout && isBinary(text) {
		l.losses.noteBinary(k.machine)
	}
	l.buf = append(l.buf[:0], l.paint.Paint(how, k.machine+":")...)
	l.buf = append(l.buf, ' ')
	if m := l.meters[k]; m != nil && m.cut {
		l.buf = append(l.buf, "… "...)
	}
	delete(l.meters, k)
	l.buf = ui.AppendEscaped(l.buf, text, "\t")
	l.buf = append(l.buf, '\n')
	w := l.out
	if k.stream == "stderr" {
		w = l.err
	}
	if _, err := w.Write(l.buf); err != nil {
		return fmt.Errorf("cannot write the output of %s: %w", k.machine, err)
	}
	return nil
}

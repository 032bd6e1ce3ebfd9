package jobview

import (
	"maps"
	"slices"

	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/work/printed"
)

// writeAt shows a piece of a stream that begins at offset. It leaves out what was shown before, and marks a gap.
func (l *LiveWriter) writeAt(machine, stream string, offset uint64, data []byte) error {
	shown, end := l.shown[liveKey{machine, stream}], offset+uint64(len(data))
	switch {
	case end <= shown:
		return nil
	case offset <= shown:
		return l.write(machine, stream, data[shown-offset:], 0)
	}
	data = document.FromLineStart(data)
	return l.write(machine, stream, data, end-uint64(len(data))-shown)
}

// expect notes the result of commands. Live output may still be on its way, so catchUp shows the rest only later.
func (l *LiveWriter) expect(g *client.Group) {
	kept := readKeptStreams(g.Output)
	for _, machine := range g.Names {
		l.behind[machine] = kept
		l.forgetIfShown(machine)
	}
}

// forgetIfShown drops a machine's result once all of its output was shown.
func (l *LiveWriter) forgetIfShown(machine string) {
	lacks := func(s printed.Stream) bool { return l.shown[liveKey{machine, s.Name}] < s.Total }
	if !slices.ContainsFunc(l.behind[machine], lacks) {
		delete(l.behind, machine)
	}
}

// catchUp shows from the expected results what live output has missed.
func (l *LiveWriter) catchUp() error {
	for _, machine := range slices.Sorted(maps.Keys(l.behind)) {
		for _, s := range l.behind[machine] {
			if err := l.writeRest(machine, s); err != nil {
				return err
			}
			if err := l.flush(liveKey{machine, s.Name}); err != nil {
				return err
			}
		}
	}
	clear(l.behind)
	return nil
}

// writeRest shows the rest of a stream, or as much of it as the result has.
func (l *LiveWriter) writeRest(machine string, s printed.Stream) error {
	if l.openOutput != nil {
		if rest, err := l.openOutput([]string{machine}, s, l.shown[liveKey{machine, s.Name}]); err == nil {
			return visitPieces(rest, func(piece []byte) error { return l.write(machine, s.Name, piece, 0) })
		}
	}
	if err := l.writeAt(machine, s.Name, 0, s.Head); err != nil {
		return err
	}
	return l.writeAt(machine, s.Name, s.Total-uint64(len(s.Tail)), s.Tail)
}

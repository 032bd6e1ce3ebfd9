package jobview

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/printed"
)

// outputLosses has the machines whose output is not shown as it was written.
type outputLosses struct {
	missing client.Folder // The detail of each group is a message.
	binary  map[string]bool
}

func (l *outputLosses) noteBinary(machines ...string) {
	if l.binary == nil {
		l.binary = make(map[string]bool)
	}
	for _, name := range machines {
		l.binary[name] = true
	}
}

func (l *outputLosses) noteMissing(machines []string, stream string, bytes uint64, why error) {
	text := fmt.Sprintf("%d bytes of %s are missing: %s", bytes, stream, call.DetailOf(why))
	l.missing.Add(&client.Group{Names: machines, Detail: text})
}

func isBinary(data []byte) bool { return !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 }

// fetchOutput completes the result of a command that is to be shown.
func (v *View) fetchOutput(job *client.Job, g *client.Group) {
	isHidden := v.App.Quiet && g.Status == call.Answered
	isStreamed := v.Live != nil || v.Raw
	hasResult := printed.IsCommand(v.method) && g.Cut == 0
	if !hasResult || isStreamed || isHidden {
		return
	}

	for _, s := range printed.ListStreams(g.Output) {
		hasBinary := isBinary(s.Head)
		if s.IsTruncated() {
			v.Bar.ShowText("fetching the output of " + phrase.ReadableNames(g.Names))
			isBinaryLater, err := v.fetchStream(job, g, s)
			if err != nil {
				v.losses.noteMissing(g.Names, s.Name, s.CountMissing(), err)
			}
			hasBinary = hasBinary || isBinaryLater
		}
		if hasBinary && s.Name == printed.Stdout {
			v.losses.noteBinary(g.Names...)
		}
	}
}

// fetchStream puts one whole stream into a group's result, or a placeholder for it. It reports whether that is binary.
func (v *View) fetchStream(job *client.Job, g *client.Group, s printed.Stream) (bool, error) {
	content, err := job.OpenOutput(g.Names, s, 0)
	if err != nil {
		return false, err
	}
	if s.CountMissing() == 0 || v.Flags.diff { // A comparison needs the lines.
		g.Output, err = client.InlineOutput(g.Output, s.Name, content)
		return isBinary(slices.Concat(s.Head, s.Tail)), err
	}

	if v.expander == nil {
		v.expander = installExpander(v.App)
	}
	placeholder, o, err := v.expander.add(s.Digest, content)
	if err != nil {
		return false, err
	}
	g.Output = printed.ReplaceStream(g.Output, s.Name, placeholder, !o.isUTF8 && v.App.Output != cli.OutText)
	return !o.isUTF8 || o.hasNUL, nil
}

// explainLosses returns a message about the output that standard output has not got unchanged, or "".
func (v *View) explainLosses() string {
	var texts []string
	for _, g := range v.losses.missing.Groups() {
		texts = append(texts, phrase.ReadableNames(nameset.Sort(g.Names))+": "+g.Detail)
	}
	if more := len(texts) - maxReasons; more > 0 {
		texts = append(texts[:maxReasons], fmt.Sprintf("and %d more", more))
	}

	if len(v.losses.binary) > 0 && v.App.Output == cli.OutText && !v.App.OutTerm {
		names := phrase.ReadableNames(slices.Sorted(maps.Keys(v.losses.binary)))
		texts = append(texts, "the output of "+names+" is binary, and was escaped; to get the exact bytes, use --raw "+
			"for one machine, or -o json")
	}
	return strings.Join(texts, "; ")
}

// rawStream is the state of one stream under --raw, which must not have a gap.
type rawStream struct {
	written uint64
	// isBehind reports whether live output was lost. The rest then comes from the machine, after the result.
	isBehind bool
}

// findRawStream returns the state and the destination of a stream.
func (v *View) findRawStream(name string) (*rawStream, io.Writer) {
	if name == printed.Stderr {
		return &v.raw[1], v.App.Stderr
	}
	return &v.raw[0], v.App.Stdout
}

func (v *View) writeRaw(o *client.Output) error {
	s, w := v.findRawStream(o.Stream)
	s.isBehind = s.isBehind || o.Dropped > 0
	if s.isBehind {
		return nil
	}
	s.written += uint64(len(o.Data))
	if _, err := w.Write(o.Data); err != nil {
		return fmt.Errorf("cannot write the output: %w", err)
	}
	return v.App.Flush()
}

// completeRaw writes what live output has not brought. Call it when the job is closed: a result may overtake output.
func (v *View) completeRaw(job *client.Job, g *client.Group) error {
	for _, kept := range printed.ListStreams(g.Output) {
		s, w := v.findRawStream(kept.Name)
		rest, err := job.OpenOutput(g.Names, kept, s.written)
		if err != nil {
			v.losses.noteMissing(g.Names, kept.Name, kept.Total-s.written, err)
		} else if _, err := io.Copy(w, rest); err != nil {
			return fmt.Errorf("cannot write the output: %w", err)
		}
	}
	return nil
}

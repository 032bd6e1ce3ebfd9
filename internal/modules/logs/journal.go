package logs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/internal/text/phrase"
	"dominion/module"
)

// machine locates the journal. Tests use their own.
type machine struct {
	args []string // extra arguments for journalctl
}

var here machine

// errFollowed is the context's cause when the follow time has passed.
var errFollowed = errors.New("the time limit for following the log has expired")

// journal runs journalctl twice: backwards to find the first entry of the answer, then forwards from there.
//
// Only with --reverse does --lines mean the newest matches in every version of systemd. Without it, --since
// can give the oldest entries, and --grep can reverse the order or count entries that do not match.
func (m machine) journal(ctx context.Context, env *module.Env, in JournalIn) (Text, error) {
	if in.Until > 0 && in.Follow > 0 {
		return Text{}, call.Errorf(call.Invalid, "specify either until or follow, not both")
	}
	if in.Since > 0 && in.Until >= in.Since {
		return Text{}, call.Errorf(call.Invalid, "until must be less than since, because both count back from now")
	}

	now := time.Now()
	if in.Until > 0 {
		m.args = append(slices.Clone(m.args), formatTime("--until", now.Add(-in.Until)))
	}
	cursor, hasOlder, err := m.firstCursor(ctx, env, in, now)
	if err != nil {
		return Text{}, err
	}
	o := newOutput(env)
	start := "--cursor=" + cursor
	switch {
	case in.Follow > 0:
		if cursor == "" {
			start = formatTime("--since", now)
		}
		err = m.journalctl(ctx, env, in, o, in.Follow, "--output=short-iso", start, "--follow", "--no-tail")
	case cursor != "":
		err = m.journalctl(ctx, env, in, &firstEntries{to: o, left: in.Lines}, 0, "--output=short-iso", start)
	}
	if err == nil && o.lines == 0 {
		err = m.checkJournalExists(ctx, env)
	}

	out := o.text()
	if hasRange := in.Since > 0 || in.Boot; hasRange && hasOlder {
		out.Warning = phrase.CutList(in.Lines, "line", "to see older ones, raise lines, or narrow the search")
	}
	return out.warnOfCut(in.Follow), err
}

// firstCursor returns the cursor of the oldest entry to show, or "" if there is none, and whether older ones match.
func (m machine) firstCursor(
	ctx context.Context, env *module.Env, in JournalIn, now time.Time,
) (cursor string, hasOlder bool, _ error) {
	if in.Lines == 0 {
		return "", false, nil
	}
	args := []string{"--output=json", "--reverse", "--lines=" + strconv.Itoa(in.Lines+1)}
	if in.Since > 0 {
		args = append(args, formatTime("--since", now.Add(-in.Since)))
	}
	var last lastLine
	shown := &firstEntries{to: &last, left: in.Lines}
	if err := m.journalctl(ctx, env, in, shown, 0, args...); err != nil || len(last.text) == 0 {
		return "", false, err
	}
	var entry struct {
		Cursor string `json:"__CURSOR"`
	}
	if err := json.Unmarshal(last.text, &entry); err != nil || entry.Cursor == "" {
		return "", false, call.Errorf(call.Failed, "journalctl printed an entry without a cursor: %.100q", last.text)
	}
	return entry.Cursor, shown.left < 0, nil
}

func formatTime(option string, t time.Time) string {
	return fmt.Sprintf("%s=@%d.%06d", option, t.Unix(), t.Nanosecond()/1000)
}

// journalctl runs journalctl with the input's filters. If follow is not zero, it stops the program after
// that time.
func (m machine) journalctl(ctx context.Context, env *module.Env, in JournalIn, to io.Writer, follow time.Duration, args ...string) error {
	file, err := process.Find("journalctl")
	if err != nil {
		return err
	}
	c := process.Tool(env, file, slices.Concat(m.args, in.filters(), args)...)
	c.Stdout, c.KeepStdout = to, 0
	limit, why := readTime, fmt.Errorf("journalctl did not finish within %s", readTime)
	if follow > 0 {
		limit, why = follow, errFollowed
	}
	within, cancel := context.WithTimeoutCause(ctx, limit, why)
	defer cancel()
	r, err := process.System.Run(within, c)
	switch {
	case err == nil || errors.Is(err, errFollowed):
		return nil
	case r == nil:
		return err
	case ctx.Err() == nil && in.Grep != "" && r.Exit == 1 && r.Words() == "": // no match
		return nil
	}
	return fmt.Errorf("journalctl: %w%s", err, strings.Replace(r.Words(), skipSearches, "", 1))
}

// checkJournalExists returns an error if an empty result means that there is no journal. journalctl succeeds without
// one, and only prints a warning when --quiet is absent.
func (m machine) checkJournalExists(ctx context.Context, env *module.Env) error {
	file, err := process.Find("journalctl")
	if err != nil {
		return err
	}
	r, err := process.System.Run(ctx, process.Tool(env, file, append(slices.Clone(m.args), "--no-pager", "--lines=1")...))
	if err == nil && bytes.Contains(r.Stderr.Bytes(), []byte("No journal files")) {
		return call.Errorf(call.Failed, "this machine has no systemd journal that the agent can read")
	}
	return err
}

// filters returns the arguments of journalctl(1) that both runs share.
func (in JournalIn) filters() []string {
	args := []string{"--no-pager", "--quiet", "--priority=" + in.Priority}
	option := func(name, value string) {
		if value != "" {
			args = append(args, name+"="+value)
		}
	}
	option("--unit", in.Unit)
	option("--identifier", in.Identifier)
	args = append(args, in.searchArguments()...)
	if in.Boot {
		args = append(args, "--boot")
	}
	return args
}

// lastLine keeps the last line that is written to it.
type lastLine struct{ text []byte }

func (l *lastLine) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		if bytes.HasSuffix(l.text, []byte("\n")) {
			l.text = l.text[:0]
		}
		l.text = append(l.text, line...)
	}
	return len(p), nil
}

// firstEntries passes on a number of entries, and drops the rest, such as those logged after the first run.
// journalctl indents the further lines of a message.
type firstEntries struct {
	to     io.Writer
	left   int  // entries; negative once one was dropped
	inLine bool // the last write ended in the middle of a line
}

func (f *firstEntries) Write(p []byte) (int, error) {
	end := 0
	for line := range bytes.Lines(p) {
		if !f.inLine && line[0] != ' ' {
			f.left--
		}
		f.inLine = line[len(line)-1] != '\n'
		if f.left >= 0 {
			end += len(line)
		}
	}
	_, err := f.to.Write(p[:end])
	return len(p), err
}

package console

import (
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dominion/internal/front/admin"
	"dominion/internal/front/ui"
	"dominion/internal/text/shellword"
)

// Question is an action that waits for the operator's yes. Its texts are not escaped.
type Question struct {
	// Command is the command line that does the same. It hides only passwords, since any other value may be harmful.
	Command string
	// Summary says in one line what happens, and where.
	Summary string
	// IsFinal reports that the action cannot be undone. Without Options.Confirm, the page then asks.
	IsFinal bool
}

// The page sends askHeader with a form if it can show a question. The answer has that header if it holds one.
const askHeader = "Dominion-Ask"

// canAskKey marks the context of a request with askHeader.
type canAskKey struct{}

// unaskedError stops an action whose question the page must show. After a yes, the page sends the same form again.
type unaskedError struct{ Question }

func (e *unaskedError) Error() string { return "not confirmed: " + e.Summary }

// An action carries a form out. It calls confirm before it changes anything.
type action func(ctx context.Context, r *request) (outcome, error)

// outcome is an action's answer: another page, or regions that replace those of the present one.
type outcome struct {
	next    string
	regions template.HTML // They are sent with an error too.
	result  result
}

// result is the data of the message that follows an action.
type result struct {
	Secret, Command string
	Lines, Warnings []string
	Failed          bool
}

// Limits of the message that follows an action.
const (
	maxResultLines = 20
	maxResultLine  = 600
)

// report returns the outcome of an action for the page, together with the action's error.
func (q Question) report(done admin.Outcome, err error) (outcome, error) {
	if err != nil {
		return outcome{result: result{Command: q.Command}}, err
	}

	lines := done.Lines
	for _, row := range done.Rows {
		lines = append(lines, strings.Join(row, " "))
	}
	return outcome{result: result{Lines: lines, Warnings: done.Warnings, Command: q.Command}}, nil
}

// reportLine is report for an action whose result is one line.
func (q Question) reportLine(line string, err error) (outcome, error) {
	return q.report(admin.Outcome{Lines: []string{line}}, err)
}

// limitLines fits texts into a message.
func limitLines(texts []string) (lines []string) {
	for _, text := range texts[:min(len(texts), maxResultLines)] {
		lines = append(lines, ui.Shorten(ui.EscapeLine(text), maxResultLine))
	}
	if more := len(texts) - maxResultLines; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return lines
}

// serveAction does not depend on the pulse, because a cancellation must get through when the status does not.
func (c *Console) serveAction(do action) http.HandlerFunc {
	return func(w http.ResponseWriter, raw *http.Request) {
		var out outcome
		raw.Body = http.MaxBytesReader(w, raw.Body, maxForm)
		ctx := raw.Context()
		if raw.Header.Get(askHeader) != "" {
			ctx = context.WithValue(ctx, canAskKey{}, true)
		}
		r := c.newRequest(ctx, raw)
		err := raw.ParseForm()
		if err == nil {
			out, err = runWithWarnings(ctx, do, r)
		}

		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		if unasked, ok := errors.AsType[*unaskedError](err); ok {
			w.Header().Set(askHeader, "1")
			fmt.Fprint(w, c.render("question", unasked.Question))
			return
		}

		w.Header().Set(nextHeader, out.next)
		if err != nil {
			out.result.Lines = strings.Split(describeError(err), "\n")
			out.result.Failed = true
			w.WriteHeader(http.StatusUnprocessableEntity)
		} else {
			out.result.Lines = limitLines(out.result.Lines)
		}
		fmt.Fprint(w, out.regions, c.render("result", out.result))
	}
}

var errReadOnly = errors.New("this console is read-only; to make changes, start it without --read-only")

// confirm returns nil if an action may happen. Every change passes here.
func (c *Console) confirm(ctx context.Context, q Question) error {
	switch {
	case c.opt.ReadOnly:
		return errReadOnly
	case c.opt.Confirm == nil && q.IsFinal && ctx.Value(canAskKey{}) != nil:
		return &unaskedError{q}
	case c.opt.Confirm == nil:
		return nil
	case !c.question.CompareAndSwap(nil, &q):
		return errors.New("another action is waiting for your answer in the terminal; nothing was sent")
	}
	defer c.question.Store(nil)
	return c.opt.Confirm(ctx, q)
}

// commandLine returns the command line with these words.
func (c *Console) commandLine(words ...string) string {
	line := c.opt.Program
	for _, word := range words {
		if name, value, ok := strings.Cut(word, "="); ok && value != "" && shellword.Quote(name) == name {
			line += " " + name + "=" + quoteWord(value)
		} else {
			line += " " + quoteWord(word)
		}
	}
	return line
}

// trimProgram returns a command line without the program and its flags, for use at another overlord.
func (c *Console) trimProgram(line string) string { return strings.TrimPrefix(line, c.opt.Program+" ") }

// quoteWord quotes a word for bash in visible characters. Two words never look the same: a line end in a script must
// not pass for a backslash and an n.
func quoteWord(word string) string {
	if utf8.ValidString(word) && !strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return shellword.Quote(word)
	}
	quoted := strconv.Quote(word)
	return "$'" + strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `'`, `\'`).Replace(quoted[1:len(quoted)-1]) + "'"
}

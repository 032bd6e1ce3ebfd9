package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dominion/internal/text/shellword"
)

// Question is an action that waits for the operator's yes. Its texts are not escaped.
type Question struct {
	// Command is the command line that does the same. It hides only passwords, since any other value may be harmful.
	Command string
	// Summary says in one line what happens, and where.
	Summary string
}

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
	Text, Secret, Command string
	Warnings              []string
	Failed                bool
}

// report returns the outcome of an action that was carried out.
func (q Question) report(format string, args ...any) outcome {
	return outcome{result: result{Text: fmt.Sprintf(format, args...), Command: q.Command}}
}

func (c *Console) serveAction(do action) http.HandlerFunc {
	return func(w http.ResponseWriter, raw *http.Request) {
		var out outcome
		raw.Body = http.MaxBytesReader(w, raw.Body, maxForm)
		r := c.newRequest(raw.Context(), raw)
		err := cmp.Or(raw.ParseForm(), r.pulse.err)
		if err == nil {
			out, err = runWithWarnings(raw.Context(), do, r)
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set(nextHeader, out.next)
		if err != nil {
			out.result = result{Text: describeError(err), Failed: true}
			w.WriteHeader(http.StatusUnprocessableEntity)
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
	case c.opt.Confirm == nil:
		return nil
	case !c.question.CompareAndSwap(nil, &q):
		return errors.New("another action waits for your answer in the terminal; nothing was sent")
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

// quoteWord quotes a word for bash in visible characters. Two words never look the same: a line end in a script must
// not pass for a backslash and an n.
func quoteWord(word string) string {
	if utf8.ValidString(word) && !strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return shellword.Quote(word)
	}
	quoted := strconv.Quote(word)
	return "$'" + strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `'`, `\'`).Replace(quoted[1:len(quoted)-1]) + "'"
}

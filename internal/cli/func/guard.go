package funccmd

import (
	"context"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/text/phrase"
)

// funcUpTo is the environment variable for --up-to, for scripts that cannot be changed.
const funcUpTo = "DOMINION_FUNC_UP_TO"

const funcGuardHelp = `You must confirm the number of machines for a destructive method, and for a
change on more than 100 machines (guard in overlord.yaml). A target of plain
names, such as 'web1;web2', needs no confirmation. Otherwise type the number
when asked, or use --yes-count N or --up-to N. For scripts that cannot be
changed, set ` + funcUpTo + "=N in the environment."

// funcConfirm confirms the number of machines of a guarded order. It accepts a target of plain names, or
// at most upTo machines. Otherwise the user must type the number.
func (a *app) funcConfirm(ctx context.Context, name, target string, upTo int, g client.Guarded) (int, error) {
	n := len(g.Names)
	if upTo == 0 {
		if text := a.Getenv(funcUpTo); text != "" {
			var err error
			if upTo, err = strconv.Atoi(text); err != nil || upTo < 0 {
				return 0, cli.Usagef("%s=%s: expected a number of machines", funcUpTo, text)
			}
		}
	}
	if n <= upTo || writtenOut(target) {
		return n, nil
	}
	if a.InTerm && a.ErrTerm {
		v := &jobview.View{App: a.App, Name: name, Bar: a.Bar()}
		return v.Confirm(ctx, g)
	}
	return 0, cli.Usagef("%s (%s) on %s needs confirmation: add --yes-count %d (or --up-to N for at most N "+
		"machines) before the target, or set %s=N; nothing was sent",
		g.Method, g.Effect, phrase.Plural(n, "machine"), n, funcUpTo)
}

// writtenOut reports whether a target consists only of plain names.
func writtenOut(target string) bool {
	for part := range strings.FieldsFuncSeq(target, func(r rune) bool { return r == ';' || r == ',' }) {
		if _, err := call.ParseName(strings.TrimSpace(part)); err != nil {
			return false
		}
	}
	return true
}

func (l *funcLine) confirm(ctx context.Context, g client.Guarded) (int, error) {
	return l.a.funcConfirm(ctx, funcName, l.target, l.upTo, g)
}

package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/text/phrase"
)

// ListLimit is the flag --limit of a list. A range of time or records lifts its default.
type ListLimit struct {
	app   *App
	cmd   *cobra.Command
	thing string
	value uint32
}

// NewListLimit adds the flag to a command that lists things such as "job".
func (a *App) NewListLimit(cmd *cobra.Command, thing string, usual uint32) *ListLimit {
	l := &ListLimit{app: a, cmd: cmd, thing: thing}
	cmd.Flags().Uint32Var(&l.value, "limit", usual,
		"show at most `N` "+thing+"s; 0 means all, as does a range such as --since without this flag")
	return l
}

// Rows returns how many rows the list may show. Zero means all.
func (l *ListLimit) Rows() int {
	isGiven := l.cmd.Flags().Changed
	hasRange := slices.ContainsFunc([]string{"since", "until", "from"}, isGiven)
	if hasRange && !isGiven("limit") {
		return 0
	}
	return int(l.value)
}

// RowsToAsk returns one more than Rows, which shows whether the list goes on. Zero means all.
func (l *ListLimit) RowsToAsk() int {
	if l.Rows() == 0 {
		return 0
	}
	return l.Rows() + 1
}

// Cuts reports whether a list of so many rows exceeds the limit.
func (l *ListLimit) Cuts(rows int) bool { return l.Rows() > 0 && rows > l.Rows() }

// NoteCut says that the limit has cut the list.
func (l *ListLimit) NoteCut() {
	l.app.Note("%s: %s", l.cmd.CommandPath(), phrase.CutList(l.Rows(), l.thing, "to see all, add --limit 0"))
}

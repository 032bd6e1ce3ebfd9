package jobview

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/wire/mapchoice"
)

// Selection has the flags of a command that names machines as an order does, but only tells the overlord about them.
type Selection struct {
	cli.TargetFlags
	delegate cli.DelegateFlags

	// Undecided has the machines that ResolveNames has left out, because their sub-overlord did not answer.
	Undecided []string
}

// Judge returns the error of the command's work. Without one, undecided machines still make the command fail.
func (s *Selection) Judge(err error) error {
	if err == nil && len(s.Undecided) > 0 {
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return err
}

// Register adds the flags to cmd.
func (s *Selection) Register(cmd *cobra.Command) {
	s.TargetFlags.Register(cmd)
	s.delegate.Register(cmd)
}

// ResolveNames returns the sorted machines of a target, with the names that it spells out and that nobody knows.
func ResolveNames(
	ctx context.Context, a *cli.App, cmd *cobra.Command, conn *client.Conn, s *Selection, target string,
) (names []string, err error) {
	r := order.Request{Target: target}
	if err := s.Set(cmd, &r.Options); err != nil {
		return nil, err
	}
	if err := s.delegate.Set(cmd, &r.Options); err != nil {
		return nil, err
	}
	sender := order.Sender{Conn: conn, Face: &View{App: a, Name: cmd.CommandPath(), Bar: a.Bar()}}
	found, err := sender.Resolve(mapchoice.With(ctx, mapchoice.Live), &r) // No order travels, so no map limits it.
	if err != nil {
		return nil, err
	}
	names, found.Conflicts = slices.Concat(found.Names, found.Conflicts), nil // What is set belongs to the name.
	if r.Options.Where == "" {
		// A machine below a sub-overlord counts if it is spelled out, so the advice to add --delegate would be wrong.
		names = append(names, order.ListMissing(found)...)
		found.Hints = slices.DeleteFunc(found.Hints, func(hint string) bool {
			name, _, _ := strings.Cut(hint, ": ")
			return slices.Contains(found.Unknown, name)
		})
	}
	slices.Sort(names)
	sender.TellMissed(found, &r.Options)
	s.Undecided = order.ListUndecided(found)

	switch {
	case len(names) > 0:
		return names, nil
	case len(s.Undecided) == 0:
		return nil, cli.ExitWith(cli.ExitNoMatch, "no known machine matches "+target)
	case a.Output == cli.OutText:
		return nil, s.Judge(nil)
	}
	return nil, s.Judge(a.Document(map[string][]string{"unreachable": s.Undecided}))
}

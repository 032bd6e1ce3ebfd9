package overlord

import (
	"context"

	"dominion/internal/modules/nextstart"
	"dominion/internal/overlord/access"
)

// withStartChecker keeps the agent inside a sub-overlord from restarting it with files that it cannot load.
func (o *Overlord) withStartChecker(ctx context.Context) context.Context {
	return nextstart.WithChecker(ctx, nextstart.Checker{
		ListFiles: func() []string { return []string{o.Config.File, access.FindPolicy(o.Config.Policy, o.Dir.Path())} },
		Check:     o.checkNextStart,
	})
}

func (o *Overlord) checkNextStart(context.Context) error {
	next, _, err := (&reloads{started: o.Config}).reread()
	if err != nil {
		return err
	}
	_, err = access.ReadPolicy(next.Policy, next.State)
	return err
}

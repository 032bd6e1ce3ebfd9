package overlord

import (
	"context"

	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/prune"
	"dominion/internal/overlord/access"
)

// withStartChecker keeps the agent inside a sub-overlord from restarting it with files that it cannot load.
func (o *Overlord) withStartChecker(ctx context.Context) context.Context {
	ctx = prune.WithOwnFiles(ctx, o.listOwnFiles)
	return nextstart.WithChecker(ctx, nextstart.Checker{
		ListFiles: func() []string { return []string{o.Config.File, access.FindPolicy(o.Config.Policy, o.Dir.Path())} },
		Check:     o.checkNextStart,
	})
}

// listOwnFiles returns the paths in which a copy to this host must delete nothing.
func (o *Overlord) listOwnFiles() []string {
	c := &o.Config
	return []string{
		o.Dir.Path(), c.File, c.Policy, c.TokenFile, c.ParentProxyLoginFile, c.ModulesDir, c.SSO.CAFile,
		c.Groups.Dir, c.Hooks.Dir, c.Backup.Dir, c.Provision.Statedir,
	}
}

func (o *Overlord) checkNextStart(context.Context) error {
	next, _, err := (&reloads{started: o.Config}).reread()
	if err != nil {
		return err
	}
	_, err = access.ReadPolicy(next.Policy, next.State)
	return err
}

package overlord

import (
	"context"

	"dominion/internal/minion"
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

func (o *Overlord) checkNextStart(ctx context.Context) (err error) {
	next := o.Config
	if next.Load != nil {
		if next, err = next.Load(nextstart.Locate(ctx, next.File)); err == nil {
			next, err = next.WithDefaults()
		}
		if err != nil {
			return &nextstart.InvalidFile{Path: o.Config.File, Err: err}
		}
	}

	policy := nextstart.Locate(ctx, access.FindPolicy(next.Policy, next.State))
	if next.Policy == "" { // The default file may be missing.
		_, err = minion.LoadPolicy(policy)
	} else {
		_, err = access.ReadPolicy(policy, next.State)
	}
	return err
}

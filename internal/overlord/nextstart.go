package overlord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/minion"
	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/prune"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/postgres"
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
		if err == nil {
			err = o.tryChangedSettings(ctx, next)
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

// tryChangedSettings checks the valid settings that could still keep a sub-overlord from starting, or from its parent.
func (o *Overlord) tryChangedSettings(ctx context.Context, next settings.Config) error {
	now := &o.Config
	if next.Parent != "" && next.Pin != o.Parent.Pin {
		return fmt.Errorf("pin: does not match this overlord's root key, which is %s", o.Parent.Pin)
	}
	if _, err := os.Stat(filepath.Join(next.State, statedir.Parent)); err != nil {
		return fmt.Errorf("state: this overlord would lose its identity: %w", err)
	}
	if next.Parent != now.Parent || next.ParentDialer().Proxy != now.ParentDialer().Proxy {
		addresses := strings.Split(cmp.Or(next.Parent, o.Parent.Address), ",")
		if err := minion.CheckReach(ctx, "parent", addresses, next.ParentDialer(), o.Trust); err != nil {
			return err
		}
	}

	wrongName := next.KeepName(now.Name)
	return cmp.Or(wrongName, minion.CheckListen(ctx, now.Listen, next.Listen),
		minion.CheckListen(ctx, now.MetricsListen, next.MetricsListen), tryStore(ctx, now.Store, next.Store))
}

// tryStore connects to the database by a new URL.
func tryStore(ctx context.Context, current, next string) error {
	if next == current {
		return nil
	}
	if next == "" || current == "" {
		return errors.New("store: the data is in a different store, and can be moved only while this overlord is " +
			"stopped")
	}

	database, err := postgres.New(next)
	if err != nil {
		return err
	}
	pool := database.OpenPool()
	unreached := pool.PingContext(ctx)
	return errors.Join(unreached, pool.Close())
}

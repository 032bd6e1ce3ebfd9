package minion

import (
	"context"
	"errors"

	"dominion/internal/deploy/setup"
	"dominion/internal/minion/agent"
	"dominion/internal/trust/roster"
	"dominion/module"
)

func (d *daemon) adopt(ctx context.Context, env *module.Env, in roster.AdoptIn) (agent.AdoptOut, error) {
	if d.agent == nil {
		return agent.AdoptOut{}, agent.ErrNoDaemon
	}
	return d.agent.Adopt(ctx, env.Job, in, d.pinRoster)
}

// pinRoster writes the key roster into the configuration. An agent that does not know rosters cannot start then.
func (d *daemon) pinRoster() error {
	if d.started.File == "" {
		return errors.New("this agent was started without a minion.yaml")
	}
	file, err := setup.Configure[Config](d.started.File,
		setup.Key{Name: "roster", Value: d.agent.RosterVersion().Digest, Replace: true})
	if err == nil {
		err = file.Save(func(string, ...any) {})
	}
	return err
}

// isRosterPinned reads the file again, since a restart within the process keeps the configuration of its start.
func (d *daemon) isRosterPinned() bool {
	c := d.started
	if c.File != "" {
		c, _ = LoadConfig(c.File) // An unreadable file pins nothing.
	}
	return c.Roster != ""
}

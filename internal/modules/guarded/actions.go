package guarded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/modules/service"
	"dominion/internal/work/callargs"
)

// A unit is one that a change reloads or restarts.
type unit struct {
	Name      string        `json:"name"`
	IsRestart bool          `json:"restart,omitempty"`
	Before    service.State `json:"before"`
}

// listUnits names each unit once. A restart includes a reload.
func listUnits(g callargs.Guard, resolve func(string) string) (units []unit) {
	for i, name := range slices.Concat(g.Reload, g.Restart) {
		name = resolve(name)
		units = slices.DeleteFunc(units, func(u unit) bool { return u.Name == name })
		units = append(units, unit{Name: name, IsRestart: i >= len(g.Reload)})
	}
	return units
}

// isStarted reports whether the unit must run after its action.
func (u unit) isStarted() bool {
	isRevived := u.Before == service.Failed && u.IsRestart
	return u.wasAvailable() || isRevived
}

// wasAvailable includes an idle unit behind a socket. It is started, because only that tests its files.
func (u unit) wasAvailable() bool {
	return u.Before == service.Running || u.Before == service.AwaitsClient
}

func (u unit) String() string {
	if u.IsRestart {
		return "restart " + u.Name
	}
	return "reload " + u.Name
}

// readUnits records the state of each unit, and refuses an action that cannot work.
func (c *Change) readUnits(ctx context.Context) (err error) {
	changesUnits := slices.ContainsFunc(c.record.Items, func(it item) bool {
		return strings.Contains(string(it.Path), "/systemd/system/")
	})
	for i := range c.record.Units {
		u := &c.record.Units[i]
		if u.Before, err = service.Inspect(ctx, u.Name, u.IsRestart, changesUnits); err != nil {
			return err
		}
		isDown := !u.wasAvailable() // What it has left behind could carry the connection.
		if isDown && c.facts.mustReconnect && c.facts.isChanged {
			return fmt.Errorf("%s is not running, so must_reconnect cannot test the new files; start it first", u.Name)
		}
	}
	return nil
}

// listActions returns the actions in their order. nil stands for apply, which may make what the units read.
func (r *record) listActions() (actions []*unit) {
	if r.Apply != "" {
		actions = append(actions, nil)
	}
	for i := range r.Units {
		actions = append(actions, &r.Units[i])
	}
	return actions
}

// describeSuccess returns the output of a change that succeeds, or of its dry run.
func (c *Change) describeSuccess() (out callargs.GuardOut) {
	for _, u := range c.record.listActions() {
		switch {
		case u != nil && !u.isStarted():
			out.Stopped = append(out.Stopped, u.Name)
		case !c.facts.isChanged:
		case u == nil:
			out.Actions = append(out.Actions, "apply")
		default:
			out.Actions = append(out.Actions, u.String())
		}
	}
	return out
}

// runActions runs the actions of a change or of its undo, and notes what they do to the firewall.
func (c *Change) runActions(ctx context.Context, run func(context.Context) error) error {
	restoreTimes := c.record.touchFiles()
	defer restoreTimes()
	return c.firewall.watch(ctx, run)
}

func (c *Change) act(ctx context.Context) error {
	for _, u := range c.record.listActions() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		c.begun++
		if u == nil {
			if err := c.runCommand(ctx, "apply", c.record.Apply); err != nil {
				return err
			}
			continue
		}

		isIdle := u.Before == service.AwaitsClient
		request := service.Refresh{
			Unit: u.Name, IsRestart: u.IsRestart, MustRun: u.isStarted() && !isIdle, Revives: isIdle,
		}
		if log, err := request.Run(ctx); err != nil {
			c.noteLog(ctx, log)
			return err
		}
	}
	return nil
}

// restoreServices tries each action once more, with the old files. A unit whose action had not begun is only started if
// it has died.
func (c *Change) restoreServices(ctx context.Context) (err error) {
	if c.isRecovery {
		next := map[phase]phase{phaseBegun: phaseRetried, phaseRetried: phaseLastTry}[c.record.phase]
		_ = c.record.enterPhase(next) // The services matter more than a disk that fails.
	}

	for i, u := range c.record.listActions() {
		if u == nil {
			err = errors.Join(err, c.runCommand(ctx, "apply", c.record.Apply))
			continue
		}

		request := service.Refresh{
			Unit: u.Name, IsRestart: u.IsRestart, Revives: u.wasAvailable(), SparesRunning: i >= c.begun, IsUndo: true,
		}
		log, failure := request.Run(ctx)
		if failure != nil && u.Before != service.Failed { // With the old files, such a unit may well fail again.
			c.noteLog(ctx, log)
			err = errors.Join(err, errors.New(shorten(failure)))
		}
	}
	return err
}

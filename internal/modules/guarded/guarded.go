// Package guarded carries out a change of files that checks itself, and undoes itself. See DESIGN.md.
//
// A method that takes a callargs.Guard is wrapped in [Wrap], and locks its destination with [Lock]. If [Find] returns a
// Change, the method writes nothing, as in a dry run, and describes each change to it instead.
package guarded

import (
	"context"
	"encoding/json"
	"errors"
	"path"

	"dominion/call"
	"dominion/internal/modules/service"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
	"dominion/internal/sys/turn"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// lockName is the lock by which guarded changes take turns.
const lockName = "guarded"

// A Change is one guarded change. It serves one goroutine.
type Change struct {
	keeper   *Keeper
	env      *module.Env
	guard    callargs.Guard
	isDryRun bool

	// isRecovery reports whether an earlier process has begun the change.
	isRecovery bool
	unlock     func() // unlock is nil before Lock.

	record  *record
	checked []string // checked has all files of the order, for a validator with %s.
	err     error    // err is the first failure of the plan.

	facts     facts
	reconnect func(context.Context) error // reconnect is nil unless the change has to reconnect.
	firewall  *firewall                   // firewall is nil unless an undo has to restore its rules.
	placed    int                         // placed counts the items that the change has begun to put in place.
	begun     int                         // begun counts the actions that have begun.
	out       callargs.GuardOut
}

type changeKey struct{}

// Find returns the guarded change of a method's context, or nil.
func Find(ctx context.Context) *Change {
	c, _ := ctx.Value(changeKey{}).(*Change)
	return c
}

// An input embeds callargs.Guard.
type input interface{ GetGuard() callargs.Guard }

// An output gives access to its field changed, and to its callargs.GuardOut.
type output[Out any] interface {
	*Out
	LocateOutcome() (changed *bool, out *callargs.GuardOut)
}

// Wrap makes a method obey its callargs.Guard. The method's options need [Resume].
func Wrap[In input, Out any, P output[Out]](
	method func(context.Context, *module.Env, In) (Out, error),
) func(context.Context, *module.Env, In) (Out, error) {
	return func(ctx context.Context, env *module.Env, in In) (out Out, _ error) {
		if !in.GetGuard().IsGuarded() {
			return method(ctx, env, in)
		}
		c, err := newChange(ctx, env, in.GetGuard())
		if err != nil {
			return out, err
		}
		defer c.close()

		planned, err := method(context.WithValue(ctx, changeKey{}, c), env, in)
		changed, guardOut := P(&planned).LocateOutcome()
		if err == nil {
			err = c.completePlan(ctx, *changed)
		}
		if err == nil {
			*changed = c.facts.isChanged
			*guardOut = c.describeSuccess()
			c.record.Output, err = json.Marshal(planned)
			c.record.Output = closedfile.AddMarks(ctx, c.record.Output) // A later process knows no marks.
		}
		if err == nil && !c.isDryRun {
			err = c.run(ctx)
		}
		if err == nil {
			return planned, nil
		}

		changed, guardOut = P(&out).LocateOutcome()
		*changed = c.out.OldFiles != ""
		*guardOut = c.out
		return out, err
	}
}

func newChange(ctx context.Context, env *module.Env, guard callargs.Guard) (*Change, error) {
	k := findKeeper(ctx)
	isDryRun := turn.IsDryRun(ctx)
	lacksJournal := env.Keep == nil && !isDryRun
	if k == nil || lacksJournal {
		return nil, call.Errorf(call.Invalid, "validate, reload, restart, apply and must_reconnect need a signed "+
			"order, and an agent with a state directory")
	}
	return &Change{
		keeper: k, env: env, guard: guard, isDryRun: isDryRun, record: &record{Job: env.Job, Apply: guard.Apply},
	}, nil
}

// Lock is place.Lock for a method's destination. A guarded change also locks its units, waits for other guarded
// changes, and keeps all that until it is over.
func Lock(ctx context.Context, name string) (unlock func(), err error) {
	c := Find(ctx)
	if c == nil || !path.IsAbs(name) {
		return place.Lock(ctx, name, place.Follow)
	}

	c.record.Units = listUnits(c.guard, func(name string) string { return service.ResolveUnit(ctx, name) })
	others := []string{lockName}
	for _, u := range c.record.Units {
		others = append(others, service.NameLock(u.Name))
	}
	if c.unlock, err = place.LockAll(ctx, []string{name}, place.Follow, others...); err != nil {
		return nil, err
	}

	c.record.Destination = rawText(place.ResolvePath(name, place.Follow))
	if c.isDryRun {
		return func() {}, nil
	}
	if err := c.keeper.createFolder(c.record); err != nil {
		return nil, err
	}
	if err := c.env.Keep([]byte(c.record.name)); err != nil {
		return nil, describeOutcome(stageRefused, err, nil, "")
	}
	return func() {}, nil
}

// close releases the locks, and the room that the change has taken.
func (c *Change) close() {
	c.record.releaseRoom()
	if c.record.folder != nil && c.record.phase == phaseNone {
		c.record.removeFiles()
	}
	if c.unlock != nil {
		c.unlock()
	}
}

// Resume is module.MethodOptions.Resume for a method whose output is Out.
func Resume[Out any, P output[Out]](ctx context.Context, _ *module.Env, note []byte) (any, error) {
	k := findKeeper(ctx)
	if k == nil {
		return nil, errUnknown
	}
	success, failure, err := k.findResult(string(note))
	if err == nil {
		return success, nil
	}
	if errors.Is(err, errUnknown) {
		return nil, err
	}

	var out Out
	changed, guardOut := P(&out).LocateOutcome()
	*changed = failure.OldFiles != ""
	*guardOut = failure
	return out, err
}

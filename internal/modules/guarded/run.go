package guarded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// maxReason limits the cause in a failure's detail, so that the outcome still fits into the reason of a step.
const maxReason = 400

// run carries out a planned change.
func (c *Change) run(ctx context.Context) error {
	if err := c.record.write(); err != nil {
		return describeOutcome(stageRefused, err, nil, "")
	}
	return c.runFrom(ctx, state{stage: stageCheck}, nil)
}

// runFrom follows the states to an outcome, and closes the record. cause is why the change is being undone, or nil.
func (c *Change) runFrom(ctx context.Context, s state, cause error) error {
	var undoErr error
	for !s.isOver() {
		var err error
		if s.stage < stageRestoreFiles {
			err = c.runStage(ctx, s.stage)
			cause = err
		} else {
			err = c.runStage(context.WithoutCancel(ctx), s.stage)
			undoErr = errors.Join(undoErr, err)
		}
		s = s.advance(c.facts, err != nil)
	}

	if undoErr != nil && await.Closed(c.keeper.stopping) { // A machine that shuts down starts no service.
		return module.ErrLater
	}
	c.out.Undone = s.stage == stageUndone
	if s.stage == stageStuck {
		c.out.OldFiles = c.record.folder.Name()
	}
	err := describeOutcome(s.stage, cause, undoErr, c.out.OldFiles)
	c.keeper.closeRecord(c.record, s.stage, err)
	return err
}

func (c *Change) runStage(ctx context.Context, s stage) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	switch s {
	case stageCheck:
		return c.check(ctx)
	case stageKeep:
		return c.record.keepOldFiles(ctx)
	case stagePlace:
		return c.placeItems(ctx)
	case stageValidate:
		return c.validateInPlace(ctx)
	case stageAct:
		return c.runActions(ctx, c.act)
	case stageReconnect:
		return c.awaitConnection(ctx, effectTime, reconnectTime)
	case stageCommit:
		return c.record.enterPhase(phaseDone)
	case stageRestoreFiles:
		return c.restoreItems(ctx)
	case stageRegain:
		return c.regainConnection(ctx)
	}
	err := c.runActions(ctx, c.restoreServices)
	return errors.Join(err, c.firewall.restore(ctx))
}

// describeOutcome returns the error of a change, or nil if it is done.
func describeOutcome(outcome stage, cause, undoErr error, folder string) error {
	if outcome == stageDone {
		return nil
	}
	why := shorten(cause)
	switch {
	case outcome == stageRefused:
		return call.Errorf(call.Failed, "%s; nothing was changed", why)
	case outcome == stageUndone:
		return call.Errorf(call.Failed, "%s; the change was undone", why)
	case undoErr == nil: // An earlier process has tried it.
		return call.Errorf(call.Failed, "%s; the undo failed; the old files are in %s", why, folder)
	}
	return call.Errorf(call.Failed, "%s; the undo failed: %s; the old files are in %s", why, shorten(undoErr), folder)
}

func shorten(err error) string {
	text := err.Error()
	if own, ok := err.(*call.Error); ok && own.Detail != "" { //nolint:errorlint // A wrapper has words of its own.
		text = own.Detail
	}
	return truncate.Marked(strings.ToValidUTF8(strings.ReplaceAll(text, "\n", "; "), "\ufffd"), maxReason)
}

func (c *Change) check(ctx context.Context) (err error) {
	if err := c.validateEach(ctx); err != nil {
		return err
	}
	if !c.facts.mustReconnect || !c.facts.isChanged {
		return nil
	}
	if c.reconnect, err = c.keeper.options.Connect(ctx); err != nil {
		return fmt.Errorf("must_reconnect: no new connection opens even before the change: %s", shorten(err))
	}
	if c.facts.hasActions {
		c.runNetworkScript(ctx, "save")
		c.firewall = saveFirewall(ctx)
	}
	return nil
}

func (c *Change) placeItems(ctx context.Context) error {
	items := c.record.Items
	for i := range items {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := c.record.placeItem(ctx, &items[i], func() { c.placed = i + 1 }); err != nil {
			return fmt.Errorf("write %s: %s", items[i].Path, shorten(err))
		}
	}

	for i := range slices.Backward(items) { // Their entries have changed their times.
		if err := items[i].finishDirectory(); err != nil {
			return fmt.Errorf("change %s: %s", items[i].Path, shorten(err))
		}
	}
	return nil
}

func (c *Change) validateInPlace(ctx context.Context) error {
	if problem := nextstart.FindOwnProblem(ctx); problem != "" {
		return errors.New(problem)
	}
	if c.guard.Validate == "" || namesFile(c.guard.Validate) {
		return nil
	}
	return c.runCommand(ctx, "validate", fillIn(c.guard.Validate, ""))
}

// restoreItems goes on after a failure, so that as much as possible is back.
func (c *Change) restoreItems(ctx context.Context) (err error) {
	c.record.releaseRoom()
	items := c.record.Items[:c.placed]
	for i := range slices.Backward(items) {
		failure := c.record.restoreItem(ctx, &items[i])
		if items[i].Old.Type == "" && errors.Is(failure, syscall.ENOTEMPTY) { // As with Python's __pycache__.
			c.out.LeftBehind = append(c.out.LeftBehind, items[i].Path.String())
		} else if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %s", items[i].Path, shorten(failure)))
		}
	}
	return err
}

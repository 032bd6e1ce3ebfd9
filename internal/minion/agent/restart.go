package agent

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/modules/reboot"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/steps"
)

// restartAskTime is how long an overlord can delay the restart of a machine that boots without it.
const restartAskTime = time.Second

// announceRestart calls session.MethodRestart. A node cannot boot without its overlord, so it waits for the answer.
func (a *Agent) announceRestart(
	ctx context.Context, w *Work, args steps.Restart,
) (out session.RestartResult, err error) {
	ask := func() error { return a.Ask(ctx, w.overlord, session.MethodRestart, args, &out) }
	if !a.isNodeOf(w.overlord) {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, restartAskTime)
		defer stop()
		_ = ask() // It matters only if the machine is about to be installed again, and the call is then unknown.
		return out, nil
	}

	err = retry.Policy{First: time.Second, Most: 4 * time.Second}.Do(ctx, IsPassingFailure, ask)
	if err != nil {
		return out, call.Errorf(call.Failed, "not restarting, because this node needs its overlord to boot and "+
			"could not notify it: %v", err)
	}
	return out, nil
}

// withBootCheck lets a reboot ask the overlord of a node whether the next boot can work.
func (a *Agent) withBootCheck(ctx context.Context, w *Work) context.Context {
	return reboot.WithBootCheck(ctx, func(ctx context.Context) (string, error) {
		if !a.isNodeOf(w.overlord) {
			return "", nil
		}
		next, err := a.announceRestart(ctx, w, steps.Restart{})
		return next.Problem, err
	})
}

// isNodeOf reports whether the machine's certificate is that of a node which is provisioned at each boot.
func (a *Agent) isNodeOf(overlord string) bool {
	if a.ownChain == nil {
		return false
	}
	chain := a.ownChain(overlord)
	if len(chain) == 0 {
		return false
	}
	_, isEphemeral := pki.EphemeralMarkOf(chain[0])
	return !isEphemeral && chain[0].NotAfter.Sub(chain[0].NotBefore) <= 2*pki.ShortLife
}

// keepAndAnnounce is keeper, but also gives the note of a reboot to the overlord.
func (a *Agent) keepAndAnnounce(ctx context.Context, w *Work) func([]byte) error {
	keep := a.keeper(w)
	if keep == nil || w.Order().Method != steps.MethodReboot {
		return keep
	}
	return func(note []byte) error {
		if _, err := a.announceRestart(ctx, w, steps.Restart{Job: w.Order().Job.String(), Note: note}); err != nil {
			return err
		}
		return keep(note)
	}
}

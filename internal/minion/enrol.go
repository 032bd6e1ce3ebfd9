package minion

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"dominion/internal/minion/agent"
	"dominion/internal/minion/identity"
)

// Enrol asks each configured overlord for this machine's certificate: see identity.Keeper.Enrol. If the agent is
// running, which enrols by itself, the error wraps pki.ErrLocked.
func Enrol(ctx context.Context, cfg Config, log *slog.Logger) error {
	return enrolling(ctx, cfg, log, (*identity.Keeper).Enrol)
}

// EnrolOnce is Enrol for interactive use: see identity.Keeper.EnrolOnce.
func EnrolOnce(ctx context.Context, cfg Config) error {
	return enrolling(ctx, cfg, nil, (*identity.Keeper).EnrolOnce)
}

// enrolling keeps the agent's state open while ask runs.
func enrolling(
	ctx context.Context, cfg Config, log *slog.Logger, ask func(*identity.Keeper, context.Context) error,
) error {
	s, err := cfg.check()
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	d, err := openDaemon(launch{cfg: s, log: log})
	if err != nil {
		return err
	}

	keeper := agent.Find[identity.Keeper](d.agent)
	if err = keeper.CheckCertificates(); err == nil {
		err = ask(keeper, ctx)
	}
	return errors.Join(err, d.close())
}

// ResetIdentity deletes the key, the certificates and the history of a stopped agent, so that a
// clone or an image enrols anew. The fleet's root, revocations and the machine's policy stay.
// It returns the name that the machine had; empty: it had none.
func ResetIdentity(state string) (former string, err error) {
	return identity.Reset(state, listFiles(), false)
}

// ResetRevoked is ResetIdentity for a machine whose key was revoked. It sets the log aside, which may be evidence.
func ResetRevoked(state string) error {
	_, err := identity.Reset(state, listFiles(), true)
	return err
}

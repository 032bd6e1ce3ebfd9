package reboot

import (
	"context"

	"dominion/call"
)

// BootCheck says why the machine's next network boot cannot work. It returns "" if no such reason is known.
type BootCheck func(ctx context.Context) (problem string, err error)

type bootCheckKey struct{}

// WithBootCheck returns a context in which reboot.now runs check before a restart that it waits for.
func WithBootCheck(ctx context.Context, check BootCheck) context.Context {
	return context.WithValue(ctx, bootCheckKey{}, check)
}

// refuseBadBoot returns an error if the call would wait for a machine that cannot come back.
func refuseBadBoot(ctx context.Context, in NowIn) error {
	check, hasCheck := ctx.Value(bootCheckKey{}).(BootCheck)
	if !hasCheck || !in.Wait || in.Force {
		return nil
	}

	problem, err := check(ctx)
	if err != nil || problem == "" {
		return err
	}
	return call.Errorf(call.Failed, "not restarted, because its next boot would fail (use force=true to restart "+
		"anyway): %s",
		problem)
}

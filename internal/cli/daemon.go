package cli

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"dominion/client"
	"dominion/internal/text/config"
)

// DaemonLog returns a daemon's logger on standard error. Without a format it writes text to a terminal and
// JSON elsewhere. level may change while the daemon runs.
func (a *App) DaemonLog(level *slog.LevelVar, format config.LogFormat) *slog.Logger {
	opt := &slog.HandlerOptions{Level: level}
	if format == "text" || format == "" && a.ErrTerm {
		return slog.New(slog.NewTextHandler(a.Stderr, opt))
	}
	return slog.New(slog.NewJSONHandler(a.Stderr, opt))
}

// DaemonContext returns a context that ends at the first SIGINT or SIGTERM. A second signal has its
// default effect, in case the shutdown takes too long.
func DaemonContext(ctx context.Context) (context.Context, func()) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// LoadConfig reads a daemon's configuration from the file named, or else from usual if that exists. path
// is empty if no file was read.
func LoadConfig[T any](named, usual string, load func(string) (T, error)) (cfg T, path string, err error) {
	if named != "" {
		cfg, err = load(named)
		return cfg, named, BadConfig(err)
	}
	cfg, err = load(usual)
	if errors.Is(err, fs.ErrNotExist) {
		var none T
		return none, "", nil
	}
	return cfg, usual, BadConfig(err)
}

// BadConfig turns an error in a configuration file into a usage error, as on the command line. An error
// from opening or reading the file stays as it is.
func BadConfig(err error) error {
	if _, unread := errors.AsType[*fs.PathError](err); err == nil || unread {
		return err
	}
	return Usagef("%v", err)
}

// HostPath returns a default path, which is below [Program.Root] in tests.
func (a *App) HostPath(path string) string { return a.Program.Root + path }

// DaemonState returns --state, else DOMINION_STATE, else "".
func (a *App) DaemonState() string {
	if a.State != "" {
		return a.State
	}
	return a.Getenv("DOMINION_STATE")
}

// InContainer reports whether DOMINION_CONTAINER is set, as it is in the overlord's container image.
func (a *App) InContainer() bool { return a.Getenv("DOMINION_CONTAINER") != "" }

// StateDir returns the overlord's state directory on this host.
func (a *App) StateDir() string {
	for _, state := range []string{a.State, a.Getenv("DOMINION_STATE")} {
		if state != "" {
			return state
		}
	}
	return a.HostPath(client.DefaultState)
}

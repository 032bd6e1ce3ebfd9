package cli

import (
	"context"
	"log/slog"
	"os"
	"sync"

	"github.com/spf13/cobra"

	"dominion/internal/minion"
	"dominion/internal/setup"
)

// MinionFlags are the flags of dominion minion. They override the configuration file.
type MinionFlags struct {
	Config, Name, pin, tokenFile, listen, logLevel string
	overlords                                      []string
	newIdentity                                    bool // only for setup
}

func (a *App) minionCmd() *cobra.Command {
	var f MinionFlags
	cmd := &cobra.Command{
		Use:   "minion --overlord ADDR... --pin PIN",
		Short: "Run the agent of this machine",
		Long: `Minion makes this machine's key, asks the overlord for a certificate, keeps a
session with every overlord named, and carries out signed orders.

It enrols at once with a join token (--token-file, or DOMINION_TOKEN), or waits
for dominion cert sign. The pin is what dominion pin prints on the overlord's
host. Everything can be in /etc/dominion/minion.yaml instead; flags win.

SIGHUP reads the policy, the access lists of the Func face and the log level
again, and has modules of the site that are disabled tried again. SIGTERM lets
running calls finish for up to 30 s; a second one ends at once.`,
		Example: `  dominion minion --overlord dc1.example.org --pin sha256:… --token-file /run/token
  dominion minion --overlord dc1:51235 --overlord dc2:51235 --pin sha256:… --name web1
  dominion minion --listen :51234 --overlord dc1 --pin sha256:…`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error { return a.StartMinion(ctx, &f) })
	f.Register(a, cmd)
	return cmd
}

// Register adds the flags and the subcommand reset to cmd.
func (f *MinionFlags) Register(a *App, cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringArrayVar(&f.overlords, "overlord", nil, "`ADDR` of an overlord; may be repeated")
	fl.StringVar(&f.pin, "pin", "", "`PIN` of the fleet's root, sha256:…")
	fl.StringVar(&f.Name, "name", "", "`NAME` of this machine (default: its host name)")
	fl.StringVar(&f.tokenFile, "token-file", "", "`FILE` with a join token, or - for standard input (or DOMINION_TOKEN)")
	fl.StringVar(&f.listen, "listen", "", "let overlords dial this machine at `ADDR`, such as :51234")
	fl.StringVar(&f.Config, "config", "", "configuration `FILE` (default /etc/dominion/minion.yaml, if it is there)")
	cmd.AddCommand(a.minionResetCmd())
	fl.StringVar(&f.logLevel, "log-level", "", "`LEVEL`: debug, info, warn, error")
	fl.StringVar(&a.state, "state", "", "state `DIR` (or DOMINION_STATE; default /var/lib/dominion/minion)")
}

// StartMinion runs the agent with its configuration until it is told to end.
func (a *App) StartMinion(ctx context.Context, f *MinionFlags) error {
	if os.Getpid() == 1 {
		return runAsInit()
	}
	return a.runAgent(ctx, func() (minion.Config, string, error) {
		cfg, path, err := LoadConfig(f.Config, minion.DefaultConfig, minion.LoadConfig)
		if err != nil {
			return cfg, path, err
		}
		if err := a.MinionConfig(&cfg, f); err != nil {
			return cfg, path, err
		}
		if f.tokenFile == "-" {
			f.tokenFile = "" // a failed upgrade reads the configuration again
		}
		if err := cfg.Check(); err != nil {
			return cfg, path, Usagef("%v", err)
		}
		return cfg, path, nil
	})
}

// runAsInit runs the command again below process 1, and ends with its exit status.
func runAsInit() error {
	status, err := minion.RunAsInit()
	if err != nil || status == 0 {
		return err
	}
	return QuietExit(status)
}

// MinionConfig applies the flags to cfg.
func (a *App) MinionConfig(cfg *minion.Config, f *MinionFlags) error {
	set := func(to *string, v string) {
		if v != "" {
			*to = v
		}
	}
	set(&cfg.State, a.daemonState())
	set(&cfg.Name, f.Name)
	set(&cfg.Pin, f.pin)
	set(&cfg.Listen, f.listen)
	set(&cfg.LogLevel, f.logLevel)
	if len(f.overlords) > 0 {
		cfg.Overlords = f.overlords
	}
	switch f.tokenFile {
	case "", "-":
		token, err := a.readToken(f.tokenFile)
		if err != nil {
			return err
		}
		cfg.Token = token
	default:
		cfg.TokenFile = f.tokenFile
	}
	cfg.Version = a.Program.Version
	return nil
}

func (a *App) runMinion(ctx context.Context, cfg minion.Config, path string) error {
	level := new(slog.LevelVar)
	l, err := cfg.Level()
	if err != nil {
		return Usagef("%v", err)
	}
	level.Set(l)
	log := a.DaemonLog(level, cfg.LogFormat)
	ctx, stop := DaemonContext(ctx)
	defer stop()
	hup := watchHangups(func() {
		if path == "" {
			return
		}
		again, err := minion.LoadConfig(path)
		if err == nil {
			l, err = again.Level()
		}
		if err != nil {
			log.Error("configuration could not be read again", "error", err)
			return
		}
		level.Set(l)
	})
	defer hup.stop()
	cfg.Reload = hup.out
	cfg.Status = func(text string) { setup.Notify(a.Getenv("NOTIFY_SOCKET"), text) }
	var background sync.WaitGroup
	defer background.Wait()
	defer stop() // also ends the background goroutine
	background.Go(func() { releaseStartupMemory(ctx) })
	return minion.Run(ctx, cfg, log)
}

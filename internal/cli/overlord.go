package cli

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"dominion/internal/config"
	"dominion/internal/overlord"
	"dominion/internal/overlord/hosts"
	"dominion/internal/overlord/settings"
	"dominion/internal/policy"
	"dominion/internal/tuning"
)

// overlordFlags are the flags of dominion overlord. They override the configuration file.
type overlordFlags struct {
	config, name, listen, logLevel string
	store                          string
	parent, join, pin, tokenFile   string
	autosign                       []string
}

func (a *App) overlordCmd() *cobra.Command {
	var f overlordFlags
	cmd := &cobra.Command{
		Use:   "overlord",
		Short: "Run the daemon that holds the fleet",
		Long: `Overlord holds the sessions of minions, carries out orders, keeps results and the
audit log, and grants certificates. The first start makes its state directory
with the fleet's root key: back it up.

With --parent it becomes a sub-overlord instead: it makes its keys, asks the
overlord at ADDR for its certificates (at once with a token of role overlord, or
it waits for dominion cert sign overlord/NAME there), and keeps a session with it
as a machine of that fleet. Its own machines enrol with it. Later starts need
--parent no more.

With --store the state is in a PostgreSQL database, and several hosts may run the same
overlord: one is active, the others take over within seconds. A further one begins with
--join, and a token for the overlord's own name (docs/standby.md).

Everything can be in /etc/dominion/overlord.yaml instead; flags win.
SIGHUP reads the policy, the autosign rules, the rules that approve nodes
(provision.approve) and the log level again. SIGTERM lets running calls finish
for up to 30 s; a second one ends at once.`,
		Example: `  dominion overlord
  dominion overlord --name dc1.example.org --listen :51235 --autosign 'web*'
  dominion overlord --parent top.example.org --pin sha256:… --token-file token
  dominion overlord --store postgres://dominion@db1,db2/dominion
  dominion overlord --store postgres://dominion@db1,db2/dominion --join dc1a --pin sha256:… --token-file token
  dominion overlord --state ./state --listen 127.0.0.1:0`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if a.Overlord != "" || a.Context != "" {
			return Usagef("--overlord and --context are for commands that speak to an overlord; this one runs it")
		}
		if os.Getpid() == 1 {
			return runAsInit()
		}
		cfg, path, err := LoadConfig(f.config, settings.DefaultConfig, settings.LoadConfig)
		if err != nil {
			return err
		}
		a.overlordConfig(&cfg, &f)
		if err := a.overlordToken(&cfg, &f); err != nil {
			return err
		}
		if err := cfg.Check(); err != nil {
			return Usagef("%v", err)
		}
		if path != "" {
			cfg.Reread = func() (settings.Config, error) {
				again, err := settings.LoadConfig(path)
				a.overlordConfig(&again, &f)
				return again, err
			}
		}
		return a.runOverlord(ctx, cfg)
	})
	fl := cmd.Flags()
	fl.StringVar(&f.name, "name", "", "`NAME` of this overlord (default: the host name; fixed by the first start)")
	fl.StringVar(&f.listen, "listen", "", "`ADDR` of sessions and API (default :51235; port 0: any, see STATE/address)")
	fl.StringVar(&f.store, "store", "", "`URL` of a PostgreSQL database, postgres://USER@HOST/DATABASE (default: STATE/store.db; its password: PGPASSFILE)")
	fl.StringArrayVar(&f.autosign, "autosign", nil, "sign minions whose name matches `PATTERN` at once; may be repeated")
	fl.StringVar(&f.parent, "parent", "", "run below the overlord at `ADDR` (of several hosts: ADDR,ADDR); on a fresh state directory")
	fl.StringVar(&f.join, "join", "", "be another host of the overlord at `ADDR`, which has the same --store; on a fresh state directory")
	fl.StringVar(&f.pin, "pin", "", "`PIN` of the fleet's root, sha256:…; with --parent and --join")
	fl.StringVar(&f.tokenFile, "token-file", "", "`FILE` with a token of role overlord, or - for standard input (or DOMINION_TOKEN); with --parent and --join")
	fl.StringVar(&f.config, "config", "", "configuration `FILE` (default /etc/dominion/overlord.yaml, if it is there)")
	fl.StringVar(&f.logLevel, "log-level", "", "`LEVEL`: debug, info, warn, error")
	return cmd
}

// overlordConfig applies the flags to cfg.
func (a *App) overlordConfig(cfg *settings.Config, f *overlordFlags) {
	set := func(to *string, v string) {
		if v != "" {
			*to = v
		}
	}
	set(&cfg.State, a.daemonState())
	set(&cfg.Name, f.name)
	set(&cfg.Listen, f.listen)
	set(&cfg.Store, f.store)
	set(&cfg.LogLevel, f.logLevel)
	set(&cfg.Parent, f.parent)
	set(&cfg.Join, f.join)
	set(&cfg.Pin, f.pin)
	for _, p := range f.autosign {
		cfg.Autosign = append(cfg.Autosign, settings.AutosignRule{Names: p})
	}
	cfg.Version = a.Program.Version
}

// overlordToken sets the token with which the overlord enrols for --parent or --join.
func (a *App) overlordToken(cfg *settings.Config, f *overlordFlags) (err error) {
	switch {
	case cfg.Parent == "" && cfg.Join == "" && f.tokenFile == "":
	case f.tokenFile == "" && cfg.TokenFile != "":
	case f.tokenFile == "", f.tokenFile == "-":
		cfg.Token, err = a.readToken(f.tokenFile)
	default:
		cfg.TokenFile = f.tokenFile
	}
	return err
}

func (a *App) runOverlord(ctx context.Context, cfg settings.Config) error {
	cfg.Level = new(slog.LevelVar)
	ctx, stop := DaemonContext(ctx)
	defer stop()
	hup := watchHangups(func() {}) // the overlord reloads its file itself
	defer hup.stop()
	cfg.Reload = hup.out
	log := a.DaemonLog(cfg.Level, cfg.LogFormat)
	if err := tuning.UseBatchScheduling(); err != nil {
		log.Warn("going on without", "error", err)
	}
	go tuning.RareCollections(ctx)
	return overlord.Run(ctx, cfg, log)
}

func (a *App) checkOverlordConfig(file string) error {
	cfg, err := settings.LoadConfig(file)
	if err != nil {
		return badConfig(err)
	}
	if err := cfg.Check(); err != nil {
		return badConfig(config.Locate(file, err))
	}
	warnings, err := hosts.PolicyWarningsOf(cfg)
	if errors.Is(err, policy.ErrPolicy) {
		return Usagef("%s: %v", file, err)
	}
	if err != nil { // for example, this user may not read the policy
		a.Note("%s: the policy was not checked: %v", file, err)
	}
	for _, w := range warnings {
		a.Note("%s: warning: %s", file, w)
	}
	return nil
}

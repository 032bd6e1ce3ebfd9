package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/overlord"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/upgradegate"
	"dominion/internal/sys/tuning"
	"dominion/internal/text/config"
)

// overlordFlags are the flags of dominion overlord. They override the configuration file.
type overlordFlags struct {
	config, name, listen, logLevel string
	store, address                 string
	parent, join, pin, tokenFile   string
	autosign                       []string
}

func (a *app) overlordCmd() *cobra.Command {
	var f overlordFlags
	cmd := &cobra.Command{
		Use:   "overlord",
		Short: "Run the server in the foreground",
		Long: `Overlord is the server. It holds the agents' sessions, carries out orders,
grants certificates, and keeps results and the audit log. To run it as a
service, see: dominion setup overlord

The first start creates the state directory with the fleet's root key. Back up
that directory. Flags override /etc/dominion/overlord.yaml.

--parent makes this server a sub-overlord: an overlord below another one, with
its own machines. To get its certificates, it needs a token of role overlord.
Without a token, it waits for dominion cert sign overlord/NAME. Later starts do
not need --parent.

--store keeps the state in PostgreSQL. For high availability, you can then add
standby hosts with --join and a token created for the overlord's own name.
One host is active. If it fails, a standby host takes over within seconds; see
docs/operate/standby.md.

dominion reload or SIGHUP reloads the policy, autosign, sso, provision.approve
and the log level. SIGTERM gives running calls 30 s to finish; a second SIGTERM
stops the overlord at once.`,
		Example: `  # Enrol matching machines without a token
  dominion overlord --name dc1.example.org --autosign 'web*'
  # Run below another overlord
  dominion overlord --parent top.example.org --pin sha256:… --token-file token
  # Keep the state in PostgreSQL
  dominion overlord --store postgres://dominion@db1,db2/dominion
  # Add a standby host
  dominion overlord --store postgres://db1/dominion --join dc1a --pin sha256:…
  # Try it without root
  dominion overlord --state ./state --listen 127.0.0.1:0`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if a.Overlord != "" || a.Context != "" {
			return cli.Usagef("--overlord and --context are for commands that connect to an overlord; this command " +
				"starts one")
		}
		if os.Getpid() == 1 {
			return runAsInit()
		}
		cfg, path, err := cli.LoadConfig(f.config, a.HostPath(settings.DefaultConfig), settings.LoadConfig)
		if err != nil {
			return err
		}
		a.overlordConfig(&cfg, &f)
		if err := a.overlordToken(&cfg, &f); err != nil {
			return err
		}
		if err := cfg.Check(); err != nil {
			return cli.Usagef("%v", err)
		}
		if a.Getenv(upgrade.Variable) == upgrade.ModeCheck {
			return checkNextStart(ctx, cfg)
		}
		if cfg.File = path; path != "" {
			cfg.Reread = func() (settings.Config, error) { return cfg.Load(path) }
			cfg.Load = func(path string) (settings.Config, error) {
				again, err := settings.LoadConfig(path)
				a.overlordConfig(&again, &f)
				return again, err
			}
		}
		return a.runOverlord(ctx, cfg)
	})
	fl := cmd.Flags()
	fl.StringVar(&f.name, "name", "",
		"`NAME` of this overlord (default: the host name; it cannot change after the first start)")
	fl.StringVar(&f.listen, "listen", "", "listen for machines and operators on `ADDR`; with port 0, "+
		"a free port is chosen and written to STATE/address (default :51235)")
	fl.StringVar(&f.address, "address", "",
		"`HOST` or HOST:PORT that machines use to reach this overlord (default: its IP address)")
	fl.StringVar(&f.store, "store", "", "`URL` of a PostgreSQL database; put its password into PGPASSFILE (default: SQLite in STATE/store.db)")
	fl.StringArrayVar(&f.autosign, "autosign", nil, "enrol machines whose names match `PATTERN` without a token; may be repeated")
	fl.StringVar(&f.parent, "parent", "", "run below the overlord at `ADDR`, or ADDR,ADDR for several hosts; needs a new state directory")
	fl.StringVar(&f.join, "join", "", "run as a standby host of the overlord at `ADDR`; needs the same --store and a new state directory")
	fl.StringVar(&f.pin, "pin", "", "with --parent or --join: `PIN` of the fleet's root key")
	fl.StringVar(&f.tokenFile, "token-file", "", "with --parent or --join: read the token from `FILE`; - is standard input (or DOMINION_TOKEN)")
	fl.StringVar(&f.config, "config", "", "configuration `FILE` (default /etc/dominion/overlord.yaml, if it exists)")
	fl.StringVar(&f.logLevel, "log-level", "", "minimum `LEVEL` to log: debug, info, warn or error (default info)")
	cmd.AddCommand(a.overlordHealthCmd())
	return cmd
}

// checkNextStart returns the reason for which this program would not start with cfg. Its caller shows one line.
func checkNextStart(ctx context.Context, cfg settings.Config) error {
	cfg.State = cmp.Or(cfg.State, settings.DefaultState)
	if _, err := access.ReadPolicy(cfg.Policy, cfg.State); err != nil {
		return err
	}
	_, err := storage.CheckUpgrade(ctx, cfg)
	if refusal, ok := errors.AsType[*upgradegate.Refusal](err); ok {
		return fmt.Errorf("%s; for the details run: dominion config check", refusal.Summary())
	}
	return nil // A store that cannot be read now proves nothing.
}

// overlordConfig applies the flags to cfg.
func (a *app) overlordConfig(cfg *settings.Config, f *overlordFlags) {
	set := func(to *string, v string) {
		if v != "" {
			*to = v
		}
	}
	cfg.Root = a.Program.Root
	set(&cfg.State, a.DaemonState())
	set(&cfg.Name, f.name)
	set(&cfg.Listen, f.listen)
	set(&cfg.Address, f.address)
	set(&cfg.Store, f.store)
	set(&cfg.LogLevel, f.logLevel)
	set(&cfg.Parent, f.parent)
	set(&cfg.Join, f.join)
	set(&cfg.Pin, f.pin)
	for _, p := range f.autosign {
		cfg.Autosign = append(cfg.Autosign, settings.AutosignRule{Names: p})
	}
	cfg.Version, cfg.InContainer = a.Program.Version, a.InContainer()
}

// overlordToken sets the token with which the overlord enrols for --parent or --join.
func (a *app) overlordToken(cfg *settings.Config, f *overlordFlags) (err error) {
	switch {
	case cfg.Parent == "" && cfg.Join == "" && f.tokenFile == "":
	case f.tokenFile == "" && cfg.TokenFile != "":
	case f.tokenFile == "", f.tokenFile == "-":
		cfg.Token, err = a.ReadToken(f.tokenFile)
	default:
		cfg.TokenFile = f.tokenFile
	}
	return err
}

func (a *app) runOverlord(ctx context.Context, cfg settings.Config) error {
	cfg.Level = new(slog.LevelVar)
	ctx, stop := cli.DaemonContext(ctx)
	defer stop()
	log := a.DaemonLog(cfg.Level, cfg.LogFormat)
	reloads, stopReloads := watchReloads(ctx, log)
	defer stopReloads()
	cfg.Reload = reloads
	if err := tuning.UseBatchScheduling(); err != nil {
		log.Warn("batch scheduling not available", "error", err)
	}
	go tuning.RareCollections(ctx)
	go tuning.ReturnIdleMemory(ctx)
	return overlord.Run(ctx, cfg, log)
}

func (a *app) checkOverlordConfig(ctx context.Context, file string) error {
	cfg, err := settings.LoadConfig(file)
	if err != nil {
		return cli.BadConfig(err)
	}
	cfg.Root = a.Program.Root
	if err := cmp.Or(cfg.Check(), cli.CheckLoginFile("parent_proxy_login_file", cfg.ParentProxyLoginFile)); err != nil {
		return cli.BadConfig(config.Locate(file, err))
	}
	for _, w := range cfg.Checks.Warnings(ctx) {
		a.Note("%s: warning: %s", file, w)
	}
	if err := a.checkOverlordPolicy(ctx, file, cfg); err != nil {
		return err
	}
	return a.checkStoreUpgrade(ctx, cfg)
}

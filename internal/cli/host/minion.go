package host

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/minion"
	"dominion/internal/sys/await"
)

// MinionFlags are the flags of dominion minion. They override the configuration file.
type MinionFlags struct {
	Config, Name, pin, tokenFile, listen, logLevel string
	overlords                                      []string
	proxy                                          cli.ProxyFlags
	newIdentity                                    bool   // only for setup
	roster                                         string // Only setup has it.
}

func (a *app) minionCmd() *cobra.Command {
	var f MinionFlags
	cmd := &cobra.Command{
		Use:   "minion --overlord ADDR... --pin PIN",
		Short: "Run the agent in the foreground",
		Long: `Minion is the agent. It creates this machine's key, gets a certificate, keeps a
session with each overlord, and carries out signed orders. To run it as a
service, see: dominion setup minion

With a join token it enrols at once. Without one it waits for dominion cert
sign. Flags override /etc/dominion/minion.yaml.

dominion reload or SIGHUP reloads the policy, Func's access lists and the log
level, and retries disabled custom modules. SIGTERM gives running calls 30 s to
finish; a second SIGTERM stops the agent at once.`,
		Example: `  # Enrol with a token
  dominion minion --overlord dc1 --pin sha256:… --token-file /run/token
  # Connect to two overlords
  dominion minion --overlord dc1 --overlord dc2 --pin sha256:… --name web1
  # Also let the overlord connect to this machine
  dominion minion --listen :51234 --overlord dc1 --pin sha256:…`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error { return StartMinion(ctx, a.App, &f) })
	f.Register(a.App, cmd)
	return cmd
}

// Register adds the flags and the subcommand reset to cmd.
func (f *MinionFlags) Register(a *cli.App, cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringArrayVar(&f.overlords, "overlord", nil, "`ADDR` of an overlord; may be repeated")
	fl.StringVar(&f.pin, "pin", "",
		"`PIN` (fingerprint) of the fleet's root key; dominion pin prints it on the overlord")
	fl.StringVar(&f.Name, "name", "", "`NAME` of this machine (default: its host name)")
	fl.StringVar(&f.tokenFile, "token-file", "", "read the join token from `FILE`; - is standard input (or DOMINION_TOKEN)")
	f.proxy.Register(fl, "through which the agent connects")
	fl.StringVar(&f.listen, "listen", "", "accept connections from overlords on `ADDR`, such as :51234 (default: no port)")
	fl.StringVar(&f.Config, "config", "", "configuration `FILE` (default /etc/dominion/minion.yaml, if it exists)")
	cmd.AddCommand((&app{a}).minionResetCmd())
	fl.StringVar(&f.logLevel, "log-level", "", "minimum `LEVEL` to log: debug, info, warn or error (default info)")
	fl.StringVar(&a.State, "state", "", "state `DIR` (or DOMINION_STATE; default /var/lib/dominion/minion)")
}

// StartMinion runs the agent with its configuration until it is told to end.
func StartMinion(ctx context.Context, a *cli.App, f *MinionFlags) error {
	if os.Getpid() == 1 {
		return runAsInit()
	}
	load := func(locate func(string) string) (minion.Config, error) {
		usual := a.HostPath(minion.DefaultConfig)
		cfg, path, err := cli.LoadConfig(f.Config, usual, func(path string) (minion.Config, error) {
			return minion.LoadConfig(locate(path))
		})
		if cfg.File = absolute(path); err != nil {
			return cfg, err
		}
		if err := MinionConfig(a, &cfg, f); err != nil {
			return cfg, err
		}
		if f.tokenFile == "-" {
			f.tokenFile = "" // a reload or a failed upgrade reads the configuration again
		}
		if err := cfg.Check(); err != nil {
			return cfg, cli.Usagef("%v", err)
		}
		return cfg, nil
	}
	return runAgent(ctx, a, func() (minion.Config, error) {
		cfg, err := load(func(path string) string { return path })
		cfg.Load = load
		return cfg, err
	})
}

// runAsInit runs the command again below process 1, and ends with its exit status.
func runAsInit() error {
	status, err := minion.RunAsInit()
	if err != nil || status == 0 {
		return err
	}
	return cli.QuietExit(status)
}

// MinionConfig applies the flags to cfg.
func MinionConfig(a *cli.App, cfg *minion.Config, f *MinionFlags) error {
	set := func(to *string, v string) {
		if v != "" {
			*to = v
		}
	}
	cfg.Root = a.Program.Root
	set(&cfg.State, a.DaemonState())
	set(&cfg.Name, f.Name)
	set(&cfg.Pin, f.pin)
	set(&cfg.Listen, f.listen)
	set(&cfg.LogLevel, f.logLevel)
	if err := f.proxy.Check(); err != nil {
		return err
	}
	set(&cfg.Proxy, f.proxy.URL)
	set(&cfg.ProxyLoginFile, f.proxy.LoginFile)
	if len(f.overlords) > 0 {
		cfg.Overlords = f.overlords
	}
	switch f.tokenFile {
	case "", "-":
		token, err := a.ReadToken(f.tokenFile)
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

func runMinion(ctx context.Context, a *cli.App, cfg minion.Config, reread func() (minion.Config, error)) error {
	level := new(slog.LevelVar)
	l, err := cfg.Level()
	if err != nil {
		return cli.Usagef("%v", err)
	}
	level.Set(l)
	log := a.DaemonLog(level, cfg.LogFormat)
	ctx, stop := cli.DaemonContext(ctx)
	defer stop()
	reloads, stopReloads := watchReloads(ctx, log)
	defer stopReloads()
	cfg.Reload, cfg.Reread = reloads, func() (minion.Config, error) {
		again, err := reread()
		if l, bad := again.Level(); err == nil && bad == nil {
			level.Set(l)
		}
		return again, err
	}
	cfg.Status = func(text string) { setup.Notify(a.Getenv("NOTIFY_SOCKET"), text) }
	if err := setup.ExemptRunningAgent(); err != nil {
		log.Warn("needrestart may restart the agent, and kill its jobs", "error", err)
	}
	var background sync.WaitGroup
	defer background.Wait()
	defer stop() // also ends the background goroutine
	background.Go(func() { releaseStartupMemory(ctx) })
	return minion.Run(ctx, cfg, log)
}

// Most memory that an agent has allocated by these times is not needed again.
const (
	startTime     = 3 * time.Second
	inventoryTime = 65 * time.Second // It has then taken its first inventory too.
)

// releaseStartupMemory returns the garbage of the agent's start to the system. It returns early if ctx ends.
func releaseStartupMemory(ctx context.Context) {
	for _, pause := range []time.Duration{startTime, inventoryTime - startTime} {
		if await.Sleep(ctx, pause) != nil {
			return
		}
		debug.FreeOSMemory()
	}
}

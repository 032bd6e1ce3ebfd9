package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/client"
	"dominion/internal/cli"
)

const (
	demoStart = 3 * time.Minute  // timeout for the start of all processes, and the tour
	demoGrace = 10 * time.Second // time between asking a process to end and killing it
)

func (a *app) demoCmd() *cobra.Command {
	var (
		minions int
		once    bool
		pages   bool
	)
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Try a whole fleet on this machine",
		Long: `Demo starts an overlord, three sub-overlords and their agents in a temporary
directory, on free loopback ports. You need not be root. It then runs a tour of
the four parts of Dominion:

  Func        sign the certificate of a new machine, and call the machine
  delegation  build the map, and call a machine through two sub-overlords
  confd       get a quorum answer from three confd servers while one is down
  Perceus     run a node's boot script through provisiond

After the tour, the fleet keeps running, and the demo suggests commands to try
in another terminal. Ctrl-C stops all processes and removes the directory.

--console adds sample data: labels, a job with steps, a schedule, a rollout, an
event and an offline machine. It then opens the web console. As with
"dominion console --confirm page", you confirm actions in the browser.`,
		Example: `  # Take the tour, and keep the fleet running
  dominion demo
  # Take only the tour, with fewer machines
  dominion demo --once --minions 3
  # See a fleet in the browser
  dominion demo --console`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if minions < 1 || minions > 500 {
			return cli.Usagef("--minions %d: expected a number from 1 to 500", minions)
		}
		if once && pages {
			return cli.Usagef("--once and --console cannot be used together")
		}
		// A closed pipe or terminal must not leave the directory behind.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
		if !signal.Ignored(syscall.SIGHUP) {
			signals = append(signals, syscall.SIGHUP)
		}
		ctx, stop := signal.NotifyContext(ctx, signals...)
		defer stop()
		return a.demo(ctx, minions, once, pages)
	})
	cmd.Flags().IntVar(&minions, "minions", 12, "start `N` web and db machines, at most 500")
	cmd.Flags().BoolVar(&once, "once", false, "exit after the tour")
	cmd.Flags().BoolVar(&pages, "console", false, "open the console after the tour")
	return cmd
}

// demo is a fleet of child processes.
type demo struct {
	a    *app
	exe  string
	dir  string
	env  []string // of the daemons
	kids []*child // in start order
	died chan *child

	minions   []string     // minions are the web and db machines.
	top       *client.Conn // top leads to the top overlord, whose address is server.
	server    string
	pin       string
	confdPort string
	confdIPs  map[string]string // confdIPs has the loopback address of each daemon, by name.
}

func (a *app) demo(ctx context.Context, minions int, once, pages bool) (err error) {
	// DieWithParent kills the children when the thread that started them ends, so that they do not outlive a
	// killed demo. That thread must therefore stay alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the path of this executable: %w", err)
	}
	dir, err := os.MkdirTemp(chooseDemoParent(), "dominion-demo-")
	if err != nil {
		return fmt.Errorf("create the demo's directory: %w", err)
	}
	d := &demo{
		a: a, exe: exe, dir: dir, env: demoEnv(dir), died: make(chan *child, 1),
		minions: demoNames(minions), confdIPs: make(map[string]string),
	}
	defer func() {
		d.stop()
		if rerr := os.RemoveAll(dir); err == nil && rerr != nil {
			err = fmt.Errorf("remove the demo's directory: %w", rerr)
		}
	}()
	if d.top, err = client.Dial(ctx, client.Endpoint{State: d.state()}); err != nil {
		return err
	}
	defer d.top.Close()

	stages := []func(context.Context) error{
		d.writeFiles, d.startOverlord, d.showFunc, d.showDelegation, d.showConfd, d.showNodeScript, d.showOrders,
	}
	if pages {
		stages = append(stages, d.addScenery)
	}
	if !once {
		stages = append(stages, d.suggestCommands)
	}
	if err := d.runStages(ctx, stages); err != nil || once {
		return err
	}
	return d.serve(ctx, pages)
}

func (d *demo) runStages(ctx context.Context, stages []func(context.Context) error) error {
	start, cancel := context.WithTimeoutCause(ctx, demoStart, fmt.Errorf("the demo did not start within %s", demoStart))
	defer cancel()
	for _, stage := range stages {
		err := stage(start)
		if err != nil && ctx.Err() != nil {
			return cli.ErrInterrupted
		}
		if errors.Is(err, syscall.EPIPE) {
			return err
		}
		if err != nil {
			return d.explain(err)
		}
	}
	return nil
}

// serve keeps the fleet running, with pages also the console, until ctx is done or a daemon exits.
func (d *demo) serve(ctx context.Context, pages bool) error {
	g, ctx := errgroup.WithContext(ctx)
	if pages {
		g.Go(func() error { return d.serveConsole(ctx) })
	}
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case c := <-d.died:
			return d.explain(&childError{c})
		}
	})
	return g.Wait()
}

// chooseDemoParent returns the temporary folder, or /tmp if its path is too long for a socket or cannot be in PATH.
func chooseDemoParent() string {
	const longest = 107 - len("/dominion-demo-4294967295/overlord/"+client.Socket)
	dir, err := filepath.Abs(os.TempDir()) // The children work in another directory.
	if err != nil || len(dir) > longest || strings.Contains(dir, ":") {
		return "/tmp"
	}
	return dir
}

// demoEnv returns the environment without the variables that point commands at another overlord.
// Whatever they write goes to dir.
func demoEnv(dir string) []string {
	var env []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "DOMINION_") {
			env = append(env, kv)
		}
	}
	return append(env, "XDG_CONFIG_HOME="+filepath.Join(dir, "config"), "TMPDIR="+dir, "RUNTIME_DIRECTORY="+dir)
}

func (d *demo) state() string { return filepath.Join(d.dir, "overlord") }

func (d *demo) say(format string, args ...any) error {
	if err := d.a.Text(format, args...); err != nil {
		return err
	}
	return d.a.Flush()
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/install"
	"dominion/internal/linux"
	"dominion/internal/phrase"
	"dominion/target"
)

const (
	demoStart = 60 * time.Second // timeout for the start of all processes
	demoGrace = 10 * time.Second // time between asking a process to end and killing it
)

func (a *App) demoCmd() *cobra.Command {
	var (
		minions int
		once    bool
		pages   bool
	)
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Try a whole fleet on this machine",
		Long: `Demo starts an overlord and minions in a temporary directory, on free loopback
ports. It runs a few commands, and suggests more for another terminal. Ctrl-C
stops all processes and removes the directory.

--console adds two sub-overlords, a machine that is away, an event and a
rollout. It then opens the console, with --confirm page.`,
		Example: `  # Start twelve minions
  dominion demo
  # Start only three
  dominion demo --minions 3
  # See a fleet in the browser
  dominion demo --console`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if minions < 1 || minions > 500 {
			return Usagef("--minions %d: give 1 to 500", minions)
		}
		if once && pages {
			return Usagef("--once and --console exclude each other")
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		return a.demo(ctx, minions, once, pages)
	})
	cmd.Flags().IntVar(&minions, "minions", 12, "start `N` minions, at most 500")
	cmd.Flags().BoolVar(&once, "once", false, "exit after the tour")
	cmd.Flags().BoolVar(&pages, "console", false, "open the console after the tour")
	return cmd
}

// demo is a fleet of child processes.
type demo struct {
	a    *App
	exe  string
	dir  string
	env  []string // of the daemons
	kids []*child // in start order
	died chan *child
}

// child is one daemon of the demo.
type child struct {
	name string
	cmd  *exec.Cmd
	log  string // path of its standard error
	done chan struct{}
}

func (a *App) demo(ctx context.Context, minions int, once, pages bool) (err error) {
	// DieWithParent kills the children when the thread that started them ends, so that they do not outlive a
	// killed demo. That thread must therefore stay alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	dir, err := os.MkdirTemp("", "dominion-demo-")
	if err != nil {
		return fmt.Errorf("make the demo's directory: %w", err)
	}
	daemons := 1 + minions + len(demoSites)*(1+demoSiteSize)
	d := &demo{a: a, exe: exe, dir: dir, env: demoEnv(), died: make(chan *child, daemons)}
	defer func() {
		d.stop()
		if rerr := os.RemoveAll(dir); err == nil && rerr != nil {
			err = fmt.Errorf("remove the demo's directory: %w", rerr)
		}
	}()
	start, cancel := context.WithTimeoutCause(ctx, demoStart, fmt.Errorf("the demo did not start within %s", demoStart))
	defer cancel()
	switch err := d.start(start, minions); {
	case ctx.Err() != nil:
		return errInterrupted
	case err != nil:
		return d.explain(err)
	}
	if err := d.tour(ctx); err != nil || once {
		return err
	}
	if pages {
		if err := d.addScenery(ctx); ctx.Err() != nil {
			return errInterrupted
		} else if err != nil {
			return d.explain(err)
		}
	}
	if err := a.Text(demoHints, d.pathHint(), install.Quote(d.state())); err != nil {
		return err
	}
	if err := a.Flush(); err != nil {
		return err
	}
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

const demoHints = `
The fleet runs until you press Ctrl-C here. In another terminal:

%s  export DOMINION_STATE=%s
  dominion minions
  dominion modules
  dominion call 'web*' test.add 1 2
  dominion run '@web' -- uptime
  dominion call web01 facts.all
  dominion audit list
`

// pathHint returns a shell line that makes "dominion" run this program, or "" if it already does.
func (d *demo) pathHint() string {
	if found, err := exec.LookPath("dominion"); err == nil && SameFile(found, d.exe) {
		return ""
	}
	if filepath.Base(d.exe) != "dominion" {
		return "  dominion() { " + install.Quote(d.exe) + " \"$@\"; }\n"
	}
	return "  export PATH=" + install.Quote(filepath.Dir(d.exe)) + ":\"$PATH\"\n"
}

// demoEnv returns the environment without the variables that point commands at another overlord.
func demoEnv() []string {
	var env []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "DOMINION_") && !strings.HasPrefix(kv, "XDG_CONFIG_HOME=") {
			env = append(env, kv)
		}
	}
	return env
}

func (d *demo) state() string { return filepath.Join(d.dir, "overlord") }

// demoNames returns n names, a quarter of them databases.
func demoNames(n int) []string {
	var names []string
	for i := range n {
		if i < n-n/4 {
			names = append(names, fmt.Sprintf("web%02d", i+1))
		} else {
			names = append(names, fmt.Sprintf("db%02d", i-(n-n/4)+1))
		}
	}
	return names
}

// start brings the fleet up and returns when every minion is connected.
func (d *demo) start(ctx context.Context, minions int) error {
	empty := filepath.Join(d.dir, "empty.yaml") // keeps the daemons from reading this machine's configuration
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		return fmt.Errorf("write the demo's configuration: %w", err)
	}
	if err := d.say("starting an overlord and %s in %s\n", phrase.Plural(minions, "minion"), d.dir); err != nil {
		return err
	}
	if err := d.spawn("overlord", "overlord", "--state", d.state(), "--name", "demo", "--listen", "127.0.0.1:0", "--config", empty); err != nil {
		return err
	}
	conn, err := client.Dial(ctx, client.Endpoint{State: d.state()})
	if err != nil {
		return err
	}
	defer conn.Close()
	names := demoNames(minions)
	if err := d.enrol(ctx, conn, d.state(), names); err != nil {
		return err
	}
	var web []string
	for _, n := range names {
		if strings.HasPrefix(n, "web") {
			web = append(web, n)
		}
	}
	if _, err := conn.Fleet.SetGroup(ctx, connect.NewRequest(&apipb.SetGroupRequest{Name: "web", Members: target.Fold(web)})); err != nil {
		return fmt.Errorf("make a group: %w", err)
	}
	return nil
}

// enrol starts the minions of the overlord with this state directory, and returns when all are connected.
func (d *demo) enrol(ctx context.Context, conn *client.Conn, state string, names []string) error {
	ask := &apipb.CreateTokenRequest{Name: target.Fold(names), Uses: uint64(len(names))}
	joining, err := d.invite(ctx, conn, state, ask)
	if err != nil {
		return err
	}
	for _, n := range names {
		config, err := d.minionConfig(n, len(d.kids)-1)
		if err != nil {
			return err
		}
		args := []string{"minion", "--state", filepath.Join(d.dir, n), "--name", n, "--config", config, "--overlord"}
		if err := d.spawn(n, append(args, joining...)...); err != nil {
			return err
		}
	}
	_, err = d.status(ctx, conn, func(s *apipb.StatusResponse) bool { return s.GetConnected() == uint64(len(names)) })
	return err
}

// invite makes a token. It returns the overlord's address, and the flags with which a daemon joins it.
func (d *demo) invite(
	ctx context.Context, conn *client.Conn, state string, ask *apipb.CreateTokenRequest,
) ([]string, error) {
	addr, err := d.address(ctx, state)
	if err != nil {
		return nil, err
	}
	status, err := d.status(ctx, conn, func(*apipb.StatusResponse) bool { return true })
	if err != nil {
		return nil, err
	}
	token, err := conn.Admin.CreateToken(ctx, connect.NewRequest(ask))
	if err != nil {
		return nil, fmt.Errorf("make a token: %w", err)
	}
	file := filepath.Join(d.dir, "token-"+token.Msg.GetInfo().GetId())
	if err := os.WriteFile(file, []byte(token.Msg.GetToken()+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("write the token: %w", err)
	}
	return []string{addr, "--pin", status.GetPin(), "--token-file", file}, nil
}

// minionConfig writes one minion's configuration. All minions share this machine, so each gets its own
// loopback address for the confd queries that it answers as a candidate.
func (d *demo) minionConfig(name string, i int) (path string, err error) {
	path = filepath.Join(d.dir, name+".yaml")
	text := fmt.Sprintf("confd: {listen: 127.0.%d.%d}\n", 1+i/250, 1+i%250)
	text += "inventory_skip: [updates]\n" // All would ask this computer's package manager.
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return "", fmt.Errorf("write the configuration of %s: %w", name, err)
	}
	return path, nil
}

func (d *demo) say(format string, args ...any) error {
	if err := d.a.Text(format, args...); err != nil {
		return err
	}
	return d.a.Flush()
}

// spawn starts a daemon that logs to the file name.log.
func (d *demo) spawn(name string, args ...string) error {
	c := &child{name: name, log: filepath.Join(d.dir, name+".log"), done: make(chan struct{})}
	log, err := os.OpenFile(c.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	defer log.Close()                    // the child has its own descriptor
	c.cmd = exec.Command(d.exe, args...) //nolint:gosec,noctx // this very program; stop ends it, in order
	c.cmd.Env, c.cmd.Stderr, c.cmd.Dir = d.env, log, d.dir
	// A separate process group keeps Ctrl-C from the children, so that stop can end them in order.
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	linux.DieWithParent(c.cmd.SysProcAttr)
	if err := c.cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	d.kids = append(d.kids, c)
	go func() { // ends with the child; stop waits for that
		_ = c.cmd.Wait() // the exit status does not matter
		close(c.done)
		d.died <- c
	}()
	return nil
}

// address waits for the overlord to write its listen address, and returns it.
func (d *demo) address(ctx context.Context, state string) (string, error) {
	var addr string
	err := d.poll(ctx, "the overlord's address", func() (bool, error) {
		b, err := os.ReadFile(filepath.Join(state, "address"))
		addr = strings.TrimSpace(string(b))
		return err == nil && addr != "", nil
	})
	return addr, err
}

func (d *demo) status(ctx context.Context, conn *client.Conn, enough func(*apipb.StatusResponse) bool) (*apipb.StatusResponse, error) {
	var s *apipb.StatusResponse
	err := d.poll(ctx, "the fleet", func() (bool, error) {
		resp, err := conn.Fleet.Status(ctx, connect.NewRequest(&apipb.StatusRequest{}))
		if err != nil {
			return false, err
		}
		s = resp.Msg
		return enough(s), nil
	})
	return s, err
}

// poll calls so every 50 ms until it succeeds. It fails if a child exits, or with the last error if ctx
// ends.
func (d *demo) poll(ctx context.Context, what string, so func() (bool, error)) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		ok, err := so()
		if ok && err == nil {
			return nil
		}
		select {
		case c := <-d.died:
			return &childError{c}
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", what, errors.Join(context.Cause(ctx), err))
		case <-tick.C:
		}
	}
}

// childError reports that a daemon of the demo has exited.
type childError struct{ c *child }

func (e *childError) Error() string { return e.c.name + " exited unexpectedly" }

// explain adds the tail of the log of the child that err concerns; by default that is the overlord.
func (d *demo) explain(err error) error {
	c := d.kids
	name := "overlord"
	if ce, ok := errors.AsType[*childError](err); ok {
		name = ce.c.name
	}
	for _, k := range c {
		if k.name != name {
			continue
		}
		b, rerr := os.ReadFile(k.log)
		if rerr == nil && len(b) > 0 {
			return fmt.Errorf("%w; the end of its log:\n%s", err, b[max(0, len(b)-2000):])
		}
	}
	return err
}

// stop ends the minions, then the overlord, and waits for each.
func (d *demo) stop() {
	end := func(kids []*child) {
		for _, c := range kids {
			_ = c.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		}
		late := time.NewTimer(demoGrace)
		defer late.Stop()
		for _, c := range kids {
			select {
			case <-c.done:
				continue
			case <-late.C:
				late.Reset(0) // the others are late as well
			}
			_ = c.cmd.Process.Kill() // it may have ended
			<-c.done
		}
	}
	if len(d.kids) > 0 {
		end(d.kids[1:])
		end(d.kids[:1])
	}
}

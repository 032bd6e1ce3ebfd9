package webconsole

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/console"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

// Flags are the flags of dominion console.
type Flags struct {
	readOnly, noBrowser bool
	Confirm             string
	port                int
	idle                time.Duration
	Checkpoints         string // The demo sets it, so that it leaves nothing behind.
}

func (a *app) consoleCmd() *cobra.Command {
	var f Flags
	cmd := &cobra.Command{
		Use: "console", Short: "Open the fleet in a browser",
		Long: `Console runs a web interface on this computer. Its live pages show machines,
orders, jobs, the map, the audit log, and the machines that are waiting to
enrol. This command signs orders with your key; the browser never gets the key.

You confirm each action, and each order that is not read-only, by pressing a key
in this terminal. A malicious script in the page therefore cannot act in your
name. With --confirm page you confirm in the browser instead, and lose that
protection.

The command prints a link that works only once; press Enter to get another. If
it opens no browser, as on a server, it also prints the ssh command that
forwards the console to your own computer.`,
		Example: `  # Open the console
  dominion console
  # Run a read-only dashboard, as for a screen on the wall
  dominion console --read-only
  # Serve on a port that ssh -L forwards already
  dominion console --no-browser --port 8800`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		switch {
		case f.Confirm != "terminal" && f.Confirm != "page":
			return cli.Usagef("--confirm %q: expected terminal or page", f.Confirm)
		case f.port < 0 || f.port > 65535:
			return cli.Usagef("--port %d: expected a number from 1 to 65535", f.port)
		case f.idle != 0 && f.idle < time.Second:
			return cli.Usagef("--idle %s: the minimum is 1s; use 0 for no limit", f.idle)
		case f.Confirm == "terminal" && !f.readOnly && (!a.InTerm || !a.ErrTerm):
			return cli.Usagef("there is no terminal in which to confirm actions; use --read-only or --confirm page")
		}
		time.Local = time.UTC // The pages have one zone, also in the sentences that they share with commands.
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		defer stop()
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		return Serve(ctx, a.App, conn, f)
	})
	fl := cmd.Flags()
	fl.BoolVar(&f.readOnly, "read-only", false, "only show information; refuse orders and actions")
	fl.StringVar(&f.Confirm, "confirm", "terminal", "confirm actions in this `PLACE`: terminal or page")
	fl.BoolVar(&f.noBrowser, "no-browser", false, "only print the link")
	fl.IntVar(&f.port, "port", 0, "listen on this `PORT` on localhost (default: any free port)")
	fl.DurationVar(&f.idle, "idle", time.Hour,
		"exit when no page of the console has been visible in a browser for `DURATION`; 0 means never")
	places := cobra.FixedCompletions([]string{"terminal", "page"}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("confirm", places); err != nil {
		panic(err) // The flag was added above.
	}
	return cmd
}

// Serve runs a console until ctx ends, or until it is idle.
func Serve(ctx context.Context, a *cli.App, conn *client.Conn, f Flags) error {
	if cli.IsLimited(conn) {
		return call.Errorf(call.Denied, "an operator who is restricted to one method cannot use the console")
	}
	if _, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true}); err != nil {
		if call.CodeOf(err) != call.Unavailable || !f.readOnly { // A screen on the wall may start first.
			return err
		}
	}
	t := &consoleTerminal{a: a, questions: make(chan consoleQuestion)}
	opt := console.Options{Conn: conn, Port: f.port, Program: a.ProgramWords(), ReadOnly: f.readOnly, Idle: f.idle}
	if opt.Checkpoints = f.Checkpoints; f.Confirm == "terminal" {
		opt.Confirm = t.confirm
	}
	c, err := console.Listen(opt)
	if err != nil {
		return fmt.Errorf("%w; choose another port with --port", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.Run(ctx) })
	g.Go(func() error {
		browser := a.FindBrowser()
		if f.noBrowser {
			browser = ""
		}
		if err := printLink(a, c, browser == ""); err != nil || browser == "" {
			return err
		}
		if err := openBrowser(ctx, browser, c.NewLink()); err != nil {
			a.Note("dominion console: %v; open the link yourself", err)
		}
		return nil
	})
	if a.InTerm {
		g.Go(func() error { return t.serve(ctx, func() error { return printLink(a, c, false) }) })
	}
	if err := g.Wait(); !errors.Is(err, console.ErrIdle) {
		return err
	}
	a.Note("dominion console: exited, because no page was visible for %s", phrase.Duration(f.idle))
	return nil
}

// printLink prints a new link. With remote it also says how to reach the console from another computer.
func printLink(a *cli.App, c *console.Console, remote bool) (err error) {
	if a.Output != cli.OutText {
		return cmp.Or(a.JSONLine(map[string]any{"link": c.NewLink(), "port": c.Port()}), a.Flush())
	}
	text := "The console runs until you press Ctrl-C. This link works once"
	if a.InTerm {
		text += "; press Enter for a new one"
	}
	if text += ":\n\n  " + c.NewLink() + "\n\n"; remote {
		host, _ := os.Hostname() // The operator knows the name in any case.
		text += fmt.Sprintf("If your browser is on another computer, run this there first:\n\n"+
			"  ssh -N -L %d:127.0.0.1:%[1]d %s\n\n", c.Port(), cmp.Or(host, "HOST"))
	}
	return cmp.Or(a.Text("%s", text), a.Flush())
}

// openBrowser hands a link over in a private file, because other users can read the arguments of a process. It
// returns when the browser has had time to read the file.
func openBrowser(ctx context.Context, browser, link string) error {
	dir, err := os.MkdirTemp("", "dominion-console-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // Only the user can read what stays.
	file := filepath.Join(dir, "console.html")
	if err := os.WriteFile(file, []byte(console.ForwardingPage(link)), 0o600); err != nil {
		return err
	}
	cmd := exec.Command(browser, file) //nolint:gosec,noctx // The user has chosen it, and it outlives the console.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go cmd.Wait()                     //nolint:errcheck // It only reaps the process. The link was printed too.
	_ = await.Sleep(ctx, time.Minute) // The end of the console is no error.
	return nil
}

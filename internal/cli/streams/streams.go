package streams

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
)

// streamFlags are the flags of the commands that open a stream.
type streamFlags struct {
	delegate cli.DelegateFlags
	comment  string
}

func (f *streamFlags) register(cmd *cobra.Command) {
	f.delegate.Register(cmd)
	cmd.Flags().StringVar(&f.comment, "comment", "", "record `TEXT` with the order, such as a ticket number")
}

func (f *streamFlags) order(cmd *cobra.Command, machine, method string) (o Order, err error) {
	o = Order{Target: machine, Method: method, Options: client.Options{Comment: f.comment}}
	err = f.delegate.Set(cmd, &o.Options)
	return o, err
}

// Order says where a stream leads.
type Order struct {
	Target, Method string
	Options        client.Options
}

// streamDialer opens streams to one machine. It is safe for concurrent use.
type streamDialer struct {
	client *client.Client
	method string
	note   func(text string)
}

// notes returns a function that prints messages on standard error. Any goroutine may call it.
func notes(a *cli.App, cmd *cobra.Command) func(text string) {
	var mu sync.Mutex
	prefix := cmd.CommandPath()
	return func(text string) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(a.Stderr, "%s: %s\n", prefix, ui.EscapeLine(a.AddressHints(text)))
	}
}

func (o Order) dialer(ctx context.Context, conn *client.Conn, note func(string)) (*streamDialer, error) {
	o.Options.Limit = 1
	o.Options.OnResolve = func(r client.Resolved) {
		for _, hint := range r.Hints {
			note(hint)
		}
		if undecided := order.ListUndecided(r); len(undecided) > 0 {
			note(order.DescribeUndecided(undecided, r.Silent))
		}
	}
	c, err := order.NewClient(ctx, conn, o.Target, o.Method, &o.Options)
	return &streamDialer{client: c, method: o.Method, note: note}, err
}

// open opens a stream.
func (d *streamDialer) open(ctx context.Context, args any, opt client.StreamOptions) (*client.Stream, error) {
	opt.OnNewKey = d.note
	return d.client.OpenStream(ctx, d.method, args, opt)
}

// openStream opens the only stream of a command.
func openStream(
	ctx context.Context, a *cli.App, cmd *cobra.Command, conn *client.Conn, o Order, args any, opt client.StreamOptions,
) (*client.Stream, error) {
	d, err := o.dialer(ctx, conn, notes(a, cmd))
	if err != nil {
		return nil, err
	}
	return d.open(ctx, args, opt)
}

// textOnly refuses -o for a command whose output is not a document.
func textOnly(a *cli.App, cmd *cobra.Command) error {
	if a.Output != cli.OutText {
		return cli.Usagef("%s has only one output format; omit -o", cmd.CommandPath())
	}
	return nil
}

// parseMachine reads the name of one machine.
func parseMachine(word string) (string, error) {
	name, err := input.Name(word)
	switch {
	case err == nil:
		return name, nil
	case strings.Contains(word, "@") && !strings.HasPrefix(word, "@"):
		return "", cli.Usagef("%q: specify only the machine name", word)
	}
	return "", cli.Usagef("specify a single machine by name: %v", err)
}

func parsePort(word string, least int64) (int, error) {
	n, err := input.Whole(word)
	if err != nil || n < least || n > 65535 {
		return 0, cli.Usagef("port %q: expected a number from %d to 65535", word, least)
	}
	return int(n), nil
}

// flushWriter writes to standard output at once.
type flushWriter struct{ app *cli.App }

func (w flushWriter) Write(p []byte) (int, error) {
	if err := w.app.Write(p); err != nil {
		return 0, err
	}
	return len(p), w.app.Flush()
}

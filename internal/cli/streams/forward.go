package streams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/sys/await"
	"dominion/internal/sys/linux"
	"dominion/internal/text/input"
	"dominion/internal/wire/batch"
	"dominion/internal/wire/stream"
)

// deliveryTime is how long a client may leave the last output unread before it gets the reset that follows.
const deliveryTime = 30 * time.Second

// forwarding is one argument of dominion forward, and its JSON form.
type forwarding struct {
	Listen  string `json:"listen"`
	Machine string `json:"machine"`
	Port    int    `json:"port"`

	isLocalhost bool // isLocalhost reports whether both loopback addresses are meant.
	isForAll    bool // isForAll reports whether other users of this computer may connect.
	listeners   []net.Listener
	dialer      *streamDialer
	args        map[string]any
}

func (a *app) forwardCmd() *cobra.Command {
	var flags tunnelFlags
	var isForAll bool
	cmd := &cobra.Command{
		Use: "forward [ADDRESS:]LOCAL:MACHINE:PORT...", Short: "Forward local TCP ports to ports of machines",
		Long: `Forward listens on the local port LOCAL, and forwards each connection to PORT of
MACHINE, as ssh -L does. It runs until you press Ctrl-C. The overlord cannot
read the data.

The command listens on 127.0.0.1 and ::1, unless you give an ADDRESS. If LOCAL
is 0, the kernel chooses a free port. On Linux, only you and root can use a
loopback address, with a client that waits for an answer. Otherwise, and with
--all-users, anyone who connects has your rights on that port.

Each connection is an order with the method tunnel.connect, and is recorded in
the audit log.`,
		Example: `  # The database of db1 on localhost:15432
  dominion forward 15432:db1:5432
  # Two ports at once
  dominion forward 8080:web1:80 9090:mon1:9090`,
		Args:              cli.Args(1, -1, "LOCAL:MACHINE:PORT"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		var all []*forwarding
		for _, word := range words {
			f, err := parseForwarding(word)
			if err != nil {
				return err
			}
			f.isForAll = isForAll
			all = append(all, f)
		}
		return a.forward(ctx, cmd, &flags, all)
	})
	flags.register(cmd)
	cmd.Flags().BoolVar(&isForAll, "all-users", false, "let every user of this computer connect")
	return cmd
}

func parseForwarding(word string) (*forwarding, error) {
	parts := strings.Split(word, ":")
	n := len(parts)
	if n < 3 {
		return nil, cli.Usagef("%q: expected LOCAL:MACHINE:PORT, such as 8080:web1:80", word)
	}
	local, err := parsePort(parts[n-3], 0)
	if err != nil {
		return nil, err
	}
	f, host := new(forwarding), strings.Join(parts[:n-3], ":")
	f.isLocalhost = host == "" || strings.EqualFold(host, "localhost")
	if f.isLocalhost { // never all addresses by accident
		host = "127.0.0.1"
	}
	if f.Listen, err = input.Listen(host+":"+strconv.Itoa(local), ""); err != nil {
		return nil, cli.Usagef("%q: %v", word, err)
	}
	f.Machine, f.Port, err = parseRemote(strings.Join(parts[n-2:], ":"))
	return f, err
}

func (a *app) forward(ctx context.Context, cmd *cobra.Command, flags *tunnelFlags, all []*forwarding) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	note := notes(a.App, cmd)
	for _, f := range all {
		f.args = flags.arguments(f.Port)
		o, err := flags.order(cmd, f.Machine, stream.MethodTunnel)
		if err == nil {
			err = f.listen(ctx, conn, o, note)
		}
		if err != nil {
			return err
		}
		for _, ln := range f.listeners {
			defer ln.Close()
		}
	}
	err = cli.List(a.App, "forwards", all, []string{"LISTEN", "MACHINE", "PORT"}, func(f *forwarding) []string {
		return []string{f.Listen, f.Machine, strconv.Itoa(f.Port)}
	})
	if err == nil {
		err = a.Flush()
	}
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, f := range all {
		for _, ln := range f.listeners {
			g.Go(func() error { return f.serve(ctx, ln) })
		}
	}
	return g.Wait()
}

// listen checks that the machine is known, and opens the local port.
func (f *forwarding) listen(ctx context.Context, conn *client.Conn, o Order, note func(string)) (err error) {
	if f.dialer, err = o.dialer(ctx, conn, note); err != nil {
		return err
	}
	r, err := f.dialer.client.Resolve(ctx)
	if err != nil {
		return err
	}
	if len(r.Names) == 0 {
		return call.Errorf(call.NoMatch, "no machine is named %q", f.Machine)
	}

	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", f.Listen)
	if err != nil {
		return err
	}
	f.listeners = []net.Listener{ln}
	f.Listen = ln.Addr().String()
	f.isForAll = f.isForAll || runtime.GOOS != "linux" || !ln.Addr().(*net.TCPAddr).IP.IsLoopback()
	if f.isLocalhost {
		f.listenOnIPv6(ctx, ln.Addr().(*net.TCPAddr).Port, note)
	}
	return nil
}

// listenOnIPv6 adds ::1, where many programs look for localhost first. A computer may lack that address.
func (f *forwarding) listenOnIPv6(ctx context.Context, port int, note func(string)) {
	address := net.JoinHostPort("::1", strconv.Itoa(port))
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	switch {
	case err == nil:
		f.listeners = append(f.listeners, ln)
	case errors.Is(err, syscall.EADDRINUSE):
		note(fmt.Sprintf("another program is listening on %s, so connections to localhost may reach that program; "+
			"use %s", address, f.Listen))
	}
}

// serve forwards connections until ctx ends. It reports a connection that fails, and goes on.
func (f *forwarding) serve(ctx context.Context, ln net.Listener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { ln.Close() })
	for {
		local, err := ln.Accept()
		if err != nil {
			return err
		}
		wg.Go(func() {
			defer local.Close()
			tcp := local.(*net.TCPConn)
			_ = tcp.SetLinger(0) // A reset tells the client that data may be missing, even if this process is killed.
			if err := f.join(ctx, tcp); err == nil {
				_ = tcp.SetLinger(-1)
			} else if ctx.Err() == nil {
				f.dialer.note(fmt.Sprintf("%s:%d: %s", f.Machine, f.Port, call.DetailOf(err)))
				awaitDelivery(ctx, tcp)
			}
		})
	}
}

// awaitDelivery waits until the client's socket has all output, because a reset drops the rest. It gives up on a
// client that has left, or takes nothing for deliveryTime.
func awaitDelivery(ctx context.Context, local *net.TCPConn) {
	raw, err := local.SyscallConn()
	for before, moved := 0, time.Now(); err == nil && time.Since(moved) < deliveryTime; {
		left := 0
		_ = raw.Control(func(fd uintptr) { // After any error nothing is left to wait for.
			if _, err := syscall.Getpeername(int(fd)); err == nil {
				left, _ = linux.Unacknowledged(int(fd))
			}
		})
		if left == 0 {
			return
		}
		if left != before {
			before, moved = left, time.Now()
		}
		err = await.Sleep(ctx, 10*time.Millisecond)
	}
}

// checkUser refuses a client of another user, who would reach the machine with this operator's rights. It returns
// io.EOF for a client that has only tested the port.
func checkUser(local *net.TCPConn) error {
	uid, err := linux.FindSocketOwner(local.RemoteAddr().(*net.TCPAddr).AddrPort(),
		local.LocalAddr().(*net.TCPAddr).AddrPort())
	if err == nil && (uid == 0 || int(uid) == os.Geteuid()) {
		return nil
	}

	const advice = "to let every user of this computer connect, add --all-users"
	switch {
	case err == nil:
		return fmt.Errorf("refused a connection of the user with the id %d; %s", uid, advice)
	case !errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("refused a connection, because its user cannot be determined: %w; %s", err, advice)
	}
	_ = local.SetReadDeadline(time.Now().Add(quietInput))
	if n, _ := local.Read(make([]byte, 1)); n == 0 {
		return io.EOF
	}
	return fmt.Errorf("refused the data of a client that left before its user was known; %s", advice)
}

func (f *forwarding) join(ctx context.Context, local *net.TCPConn) error {
	if !f.isForAll {
		if err := checkUser(local); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}

	s, err := f.dialer.open(ctx, f.args, client.StreamOptions{WriteEarly: true, KeepSpare: true})
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { _ = local.SetWriteDeadline(time.Now()); s.Close() })()
	data := batch.Direct(local)
	ctx, over := context.WithCancel(ctx)
	defer over()
	go func() { // A client that keeps a dead connection in its pool must not hold a place on the machine.
		select {
		case <-s.PortClosed():
			_ = local.SetReadDeadline(time.Now().Add(quietInput))
		case <-ctx.Done():
		}
	}()
	return joinTunnel(s, untilDeadline{data}, data, func() { _ = local.CloseWrite() }) // The client may have left.
}

// untilDeadline is a reader that ends at its deadline.
type untilDeadline struct{ from io.Reader }

func (u untilDeadline) Read(p []byte) (int, error) {
	n, err := u.from.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = io.EOF
	}
	return n, err
}

package streams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/wire/stream"
)

// quietInput is how long a tunnel waits for more input after the server has closed the connection.
const quietInput = 500 * time.Millisecond

// tunnelFlags are the flags of connect and forward.
type tunnelFlags struct {
	streamFlags
	address addressValue
}

// addressValue is a flag's IP address. One of IPv6 may stand in brackets.
type addressValue string

func (v *addressValue) String() string { return string(*v) }
func (v *addressValue) Type() string   { return "ip" }

func (v *addressValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	ip := net.ParseIP(text)
	if ip == nil {
		return errors.New("expected an IP address without a port, such as 10.0.0.5 or fd00::1")
	}
	*v = addressValue(ip.String())
	return nil
}

func (f *tunnelFlags) register(cmd *cobra.Command) {
	f.streamFlags.register(cmd)
	cmd.Flags().Var(&f.address, "address",
		"reach the port on this `IP` address of the machine (default: loopback, or the only address on which the "+
			"port listens)")
}

// arguments returns the arguments of tunnel.connect.
func (f *tunnelFlags) arguments(port int) map[string]any {
	args := map[string]any{"port": port}
	if f.address != "" {
		args["address"] = f.address.String()
	}
	return args
}

func (a *app) connectCmd() *cobra.Command {
	var flags tunnelFlags
	cmd := &cobra.Command{
		Use: "connect MACHINE[:PORT]", Short: "Connect standard input and output to a TCP port on a machine",
		Long: `Connect joins standard input and output to a TCP port of MACHINE, like netcat.
The default port is 22. The tunnel goes through the overlord, so the port need
not be reachable from the network. The overlord cannot read the data.

The command exits when both directions have reached the end of their data, or
when the server on the machine closes the connection. If the command has read
input that did not reach the server, the exit status is 1.

The command is meant as a ProxyCommand for ssh; see "dominion ssh-config". The
policy must allow you the method tunnel.connect.

Exit status 0 does not prove that the server has read the input. A server that
is bound to a network device needs --address.`,
		Example: `  # Log in with ssh, without a configuration file
  ssh -o ProxyCommand='dominion connect %h:%p' web1
  # Ask a service that listens only on localhost
  printf 'PING\r\n' | dominion connect cache1:6379`,
		Args:              cli.Args(1, 1, "MACHINE or MACHINE:PORT"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if !strings.Contains(words[0], ":") {
			words[0] += ":22"
		}
		machine, port, err := parseRemote(words[0])
		if err != nil {
			return err
		}
		o, err := flags.order(cmd, machine, stream.MethodTunnel)
		if err != nil {
			return err
		}
		return a.connect(ctx, cmd, o, flags.arguments(port))
	})
	flags.register(cmd)
	return cmd
}

// parseRemote reads MACHINE:PORT.
func parseRemote(word string) (machine string, port int, err error) {
	machine, number, _ := strings.Cut(word, ":")
	if machine, err = parseMachine(machine); err == nil {
		port, err = parsePort(number, 1)
	}
	return machine, port, err
}

func (a *app) connect(ctx context.Context, cmd *cobra.Command, o Order, args map[string]any) error {
	if err := textOnly(a.App, cmd); err != nil {
		return err
	}
	// One tunnel needs one processor. With more, each small message wakes idle threads, which doubles its cost.
	runtime.GOMAXPROCS(1)
	// ssh ends its ProxyCommand with SIGHUP, and closes the pipes.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer stop()
	defer jobview.SurviveBrokenPipes()()
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	s, err := openStream(ctx, a.App, cmd, conn, o, args, client.StreamOptions{WriteEarly: true})
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	err = joinTunnel(s, &untilQuiet{from: pollable(a.Stdin), after: s.PortClosed()}, flushWriter{a.App}, a.endOutput)
	if ctx.Err() != nil || errors.Is(err, syscall.EPIPE) {
		a.Stdout.Reset(io.Discard) // nobody reads any more
		return cli.QuietExit(cli.ExitFailed)
	}
	return err
}

// endOutput lets the reader of standard output see its end, as ssh must when sshd has ended the connection.
func (a *app) endOutput() {
	if null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0); err == nil {
		_ = unix.Dup2(int(null.Fd()), int(a.OutFile.Fd())) // Otherwise the output ends with the program.
		null.Close()
	}
}

// pollable opens a pipe again, so that a read waits in Go's poller and does not hold the only processor. The
// original must stay blocking, because other programs may share it. Anything else is returned unchanged.
func pollable(f *os.File) *os.File {
	if info, err := f.Stat(); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return f
	}
	again, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", f.Fd()), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil { // for example on macOS
		return f
	}
	return again // the end of the program closes it
}

// joinTunnel copies in to a tunnel and its output to out, and returns when both have ended. It calls
// outputOver if the output ends in order. The goroutine that reads in may outlive it; close in to end that.
func joinTunnel(s *client.Stream, in io.Reader, out io.Writer, outputOver func()) error {
	inputFailed := make(chan error, 1)
	go func() {
		err := copyInput(s, in)
		if err == nil {
			_ = s.CloseWrite() // if the stream is broken, Read or Wait says why
			return
		}
		inputFailed <- err
		s.Close()
	}()
	_, err := io.CopyBuffer(struct{ io.Writer }{out}, s, make([]byte, stream.MaxData)) // a net.Conn would choose a smaller buffer
	status := 0
	if err == nil {
		if !s.WasReset() {
			outputOver()
		}
		status, err = s.Wait()
	}
	if len(inputFailed) > 0 {
		return fmt.Errorf("read the input: %w", <-inputFailed)
	}
	if status != 0 {
		return fmt.Errorf("the server on %s has reset the connection; data may be missing", s.Machine)
	}
	return err
}

// copyInput copies in to the stream. It returns only errors of in: the stream's reader reports the others.
func copyInput(s *client.Stream, in io.Reader) error {
	buf := make([]byte, stream.MaxData)
	for {
		n, err := in.Read(buf)
		if _, broken := s.Write(buf[:n]); broken != nil || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// untilQuiet is a reader that also ends when after is closed and no input has come for quietInput. Standard
// input has no deadlines, so a goroutine reads it.
type untilQuiet struct {
	from  io.Reader
	after <-chan struct{}
	buf   []byte
}

func (u *untilQuiet) Read(p []byte) (int, error) {
	if len(u.buf) < len(p) {
		u.buf = make([]byte, len(p))
	}
	var n int
	buf, done := u.buf[:len(p)], make(chan error, 1)
	go func() { // if it is abandoned, it ends with the program
		var err error
		n, err = u.from.Read(buf)
		done <- err
	}()
	var quiet <-chan time.Time
	for after := u.after; ; after = nil {
		select {
		case err := <-done:
			return copy(p, buf[:n]), err
		case <-after:
			quiet = time.After(quietInput)
		case <-quiet:
			return 0, io.EOF
		}
	}
}

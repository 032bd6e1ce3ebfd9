package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/confd"
	"dominion/internal/cli"
	"dominion/internal/text/input"
)

func (a *app) confdCmd() *cobra.Command {
	return cli.ParentCommand("confd", "Serve and query cluster facts",
		`Confd is Ganeti's protocol for facts about a cluster. A query and its answer are
each one signed UDP datagram. The client asks several master candidates and
accepts the answer of a quorum. Anyone with the key can ask, and forge answers.`,
		`  # Serve Ganeti's own file
  dominion confd serve --config-data config.data --key hmac.key
  # Ask three candidates for the master
  dominion confd query master --peers mc1,mc2,mc3 --key hmac.key`,
		a.confdServeCmd(), a.confdQueryCmd())
}

// serveFlags are the flags of dominion confd serve.
type serveFlags struct {
	data, key, listen, level string
	limit                    int
}

func (a *app) confdServeCmd() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve --config-data FILE --key FILE",
		Short: "Answer confd queries from a Ganeti cluster's file",
		Long: `Serve answers queries from a config.data of Ganeti 3.0, and reloads the file
when it changes. If the new version is broken, it logs that and keeps the old
data. Without data, it answers each query with an error.

The key file is read once, at the start. The whole file is the key, including a
final newline.`,
		Example: `  # Serve Ganeti's own file
  dominion confd serve --config-data /var/lib/ganeti/config.data --key hmac.key
  # Listen on one address
  dominion confd serve --config-data config.data --key key --listen 192.0.2.1`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if f.data == "" || f.key == "" {
			return cli.Usagef("--config-data FILE and --key FILE are required")
		}
		var level slog.LevelVar
		if err := level.UnmarshalText([]byte(f.level)); err != nil {
			return cli.Usagef("--log-level %q: use debug, info, warn or error", f.level)
		}
		ctx, stop := cli.DaemonContext(ctx)
		defer stop()
		signal.Ignore(syscall.SIGHUP) // the data file is reloaded without a signal
		if os.Getenv("GOGC") == "" {
			// A reload holds two versions and the file, and Go's default would double that.
			// Most answers make no garbage, so only reloads pay for the extra collections.
			debug.SetGCPercent(20)
		}
		return serveConfd(ctx, &f, a.DaemonLog(&level, ""))
	})
	fl := cmd.Flags()
	fl.StringVar(&f.data, "config-data", "", "`FILE` with the cluster data")
	fl.StringVar(&f.key, "key", "", "`FILE` with the HMAC key")
	fl.StringVar(&f.listen, "listen", fmt.Sprintf(":%d", confd.DefaultPort), "listen on the UDP address `ADDR`")
	fl.IntVar(&f.limit, "rate", 0, "limit the replies to each source address to `BYTES` per second more than it sends; -1: no limit (default 4 MiB; no limit for loopback)")
	fl.StringVar(&f.level, "log-level", "info", "minimum log `LEVEL`: debug, info, warn or error")
	return cmd
}

func serveConfd(ctx context.Context, f *serveFlags, log *slog.Logger) error {
	key, err := readKey(f.key)
	if err != nil {
		return err
	}
	if addr, err := input.Listen(f.listen, strconv.Itoa(confd.DefaultPort)); err == nil { // it does not know UDP's service names
		f.listen = addr
	}
	if _, err := net.ResolveUDPAddr("udp", f.listen); err != nil {
		return cli.Usagef("--listen %q: %v", f.listen, err)
	}
	conn, err := confd.Listen(ctx, f.listen)
	if err != nil {
		return err
	}
	srv := confd.NewServer(confd.ServerConfig{Key: key, Log: log, Limit: f.limit})
	file := srv.Load(f.data)
	log.Info("serving confd", "addr", conn.LocalAddr().String(), "file", f.data)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { file.Follow(ctx); return nil })
	g.Go(func() error { return srv.Serve(ctx, conn) })
	return g.Wait()
}

// maxKey is the largest key file that is read, in bytes.
const maxKey = 64 << 10

// readKey reads an HMAC key. Every byte of the file counts.
func readKey(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxKey+1))
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	if len(b) > maxKey {
		return nil, fmt.Errorf("read the key: %s is larger than %d bytes", path, maxKey)
	}
	return b, nil
}

var errNoAnswer = errors.New("no peer answered; check --peers, --port and --key, and that the clocks differ by less " +
	"than 5 minutes")

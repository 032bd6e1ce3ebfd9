package funccmd

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/fetch"
	"dominion/internal/front/funccall"
	"dominion/internal/modules/copy"
	"dominion/internal/work/callargs"
)

func (l *funcLine) copyfileCmd() *cobra.Command {
	var file, remote string
	cmd := &cobra.Command{
		Use: "copyfile -f FILE --remotepath PATH", Short: "Copy a file to machines",
		Long: `Copyfile writes FILE to PATH on all machines, with its permissions and owner. It
reports only failures, on standard error. A machine is skipped if its file has
the same content.`,
		Example: `  # Copy a file to the web servers
  func 'web*' copyfile -f nginx.conf --remotepath /etc/nginx/nginx.conf`,
		Args: cli.Args(0, 0, "options only"),
	}
	cmd.RunE = l.order(func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, _ []string) error {
		if file == "" || !path.IsAbs(remote) {
			return cli.Usagef("-f FILE and --remotepath PATH are required, and PATH must be absolute")
		}
		opt, err := l.options(ctx, conn, false)
		if err != nil {
			return err
		}
		info, err := os.Stat(file)
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() {
			return cli.Usagef("%s is not a regular file; to copy a directory, use dominion copy", file)
		}
		sent, err := conn.Send(ctx, file, client.SendOptions{Owner: true, Reconnect: l.a.Reconnect})
		if err != nil {
			return err
		}
		job, err := l.follow(ctx, conn, in, funccall.Options{Options: opt}, callargs.MethodPut, map[string]any{
			"path": path.Clean(remote), "manifest": sent.Manifest.String(), "manifest_size": int(sent.ManifestSize),
		})
		if err != nil {
			return err
		}
		defer job.Close()
		values, err := job.Values()
		failed := funcErrors(values)
		slices.Sort(failed)
		for _, name := range failed {
			_, why := funccall.ErrorText(values[name])
			l.tell("%s: %s", name, why)
		}
		if err != nil {
			return err
		}
		return funcVerdict(failed, len(values))
	})
	fl := cmd.Flags()
	fl.StringVarP(&file, "file", "f", "", "the `FILE` to copy")
	fl.StringVar(&remote, "remotepath", "", "destination `PATH` on the machines")
	fl.Bool("force", false, "accepted; files are always compared by content")
	fl.BoolP("verbose", "v", false, "accepted")
	l.mayDelegate(cmd)
	return cmd
}

func (l *funcLine) getfileCmd() *cobra.Command {
	var dir, remote string
	cmd := &cobra.Command{
		Use: "getfile -l DIR -r PATH", Short: "Fetch a file from machines",
		Long: `Getfile copies the file PATH of each machine into DIR/MACHINE. It reports only
failures, on standard error.`,
		Example: `  # Collect a log file
  func 'web*' getfile -l logs -r /var/log/nginx/error.log`,
		Args: cli.Args(0, 0, "options only"),
	}
	cmd.RunE = l.order(func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, _ []string) error {
		if dir == "" || !path.IsAbs(remote) || path.Clean(remote) == "/" {
			return cli.Usagef("-l DIR and -r PATH are required, and PATH must be absolute")
		}
		if err := writable(dir); err != nil {
			return err
		}
		f := fetch.NewWriter(dir, path.Clean(remote))
		f.As = path.Base(f.Path)
		defer f.Close()
		return l.fetch(ctx, conn, in, f)
	})
	fl := cmd.Flags()
	fl.StringVarP(&dir, "localdir", "l", "", "local `DIR` for the files; it is created if needed")
	fl.StringVarP(&remote, "remotesource", "r", "", "the file's `PATH` on the machines")
	fl.BoolP("verbose", "v", false, "accepted")
	l.mayDelegate(cmd)
	return cmd
}

// mayDelegate adds --delegate and --map to cmd.
func (l *funcLine) mayDelegate(cmd *cobra.Command) {
	l.way.Register(cmd)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) (err error) {
		err = l.way.Set(cmd, &l.reach)
		return err
	}
}

// writable creates a directory and checks that it is writable.
func writable(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // the user's umask applies
		return fmt.Errorf("create the local directory: %w", err)
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("write to %s: %w", dir, err)
	}
	return nil
}

func (l *funcLine) fetch(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, f *fetch.Writer) error {
	opt, err := l.options(ctx, conn, false)
	if err != nil {
		return err
	}
	opt.Stream = true
	doc, err := f.Arguments()
	if err != nil {
		return err
	}
	var fields map[string]any
	if err := json.Unmarshal(doc, &fields); err != nil {
		return fmt.Errorf("decode the method's arguments: %w", err)
	}
	job, err := l.follow(ctx, conn, in, funccall.Options{Options: opt}, copy.MethodGet, fields)
	if err != nil {
		return err
	}
	defer job.Close()
	job.Other = func(e client.Event) {
		if o, ok := e.(*client.Output); ok {
			_ = f.Take(o) // Take keeps errors for the end
		}
	}
	values, err := job.Values()
	if err != nil {
		return err
	}
	var failed []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v, why := values[name], ""
		if funccall.IsError(v) {
			_, why = funccall.ErrorText(v)
		} else {
			f.Answered([]string{name})
			why = f.ProblemOf(name)
		}
		if why != "" {
			failed = append(failed, name)
			l.tell("%s: %s", name, why)
		}
	}
	return funcVerdict(failed, len(values))
}

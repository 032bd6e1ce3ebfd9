package orders

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/fetch"
	"dominion/internal/front/order"
	"dominion/internal/modules/copy"
)

const fetchLong = `Fetch copies a file or a directory from machines to the local path
DIR/MACHINE/PATH. A file appears under its final name only after its SHA-256 has
been verified. If you repeat an interrupted fetch, files of 1 MiB and more
resume where they stopped. Files are not transferred again if the local copies
have the same content, modification time and mode. Small files are compared in
groups, so a change to one also transfers its neighbours.

PATH may contain the wildcards of a shell: *, ?, [a-z], and ** for any number of
directories. Quote PATH, so that each machine expands the wildcards and your
shell does not. --exclude-files takes patterns as rsync does. Do not confuse it
with --exclude, which leaves out machines.

A file that keeps growing, such as a log, is fetched up to the size that it had
when its transfer began. A file that is truncated or overwritten during the
transfer is read again. Files in /proc and /sys are read to their end. If a file
cannot be read, it is reported, and the other files are still fetched.

Permissions, modification times and holes in sparse files are preserved; owners
are not. Symbolic links and devices are skipped and reported.

A replaced local file keeps its ACL. For a new file, its directory's default ACL
applies instead of your umask. You always get full permissions on new
directories. If two fetches write the same file at once, the later one fails for
that file.`

func (a *app) fetchCmd() *cobra.Command {
	var (
		flags   jobview.JobFlags
		how     jobview.OrderFlags
		exclude []string
	)
	cmd := &cobra.Command{
		Use:   "fetch TARGET:PATH DIR",
		Short: "Fetch a file or a directory from machines",
		Long:  fetchLong,
		Example: `  # Collect one file from every machine
  dominion fetch '*:/etc/os-release' releases
  # Collect a directory
  dominion fetch 'db[1-3]:/var/log/postgresql' logs
  # Collect the files that match
  dominion fetch 'web*:/var/log/nginx/*.log' logs
  # Leave out the compressed ones
  dominion fetch 'web*:/var/log/nginx' logs --exclude-files '*.gz'
  # Include machines below sub-overlords
  dominion fetch --delegate 'hv*:/etc/libvirt/qemu' backup`,
		Args: cli.Args(2, 2, "TARGET:PATH and a directory"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err == nil {
			err = how.Set(cmd, &opt)
		}
		if err != nil {
			return err
		}
		if how.Async || how.DryRun {
			return cli.Usagef("fetch does not support --async or --dry-run, because it must keep running to receive " +
				"the files")
		}
		where, from, err := targetPath(words[0])
		if err != nil {
			return err
		}
		if err := checkExcludeFiles(exclude); err != nil {
			return err
		}
		opt.Stream = true
		opt.Timeout = cmp.Or(opt.Timeout, -1)
		f := &fetching{from: from, dir: words[1], exclude: exclude, newOrdering: func() *jobview.Ordering {
			request := order.Request{Target: where, Method: copy.MethodGet, Options: opt}
			return jobview.NewOrdering(a.App, cmd.CommandPath(), &how, request)
		}}
		return f.run(ctx)
	})
	registerExcludeFiles(cmd, &exclude)
	flags.Register(cmd, "give up on a machine after `DURATION` (default: no limit)")
	how.Register(cmd)
	cmd.Flags().Lookup("async").Hidden, cmd.Flags().Lookup("dry-run").Hidden = true, true // they are refused
	return cmd
}

// judgeFetch adds the incomplete transfers to the job's outcome.
func judgeFetch(v *jobview.View, f *fetch.Writer, err error) error {
	if err != nil { // the job's error comes first; these reasons are extra
		problems, _ := f.Problems()
		for _, problem := range problems {
			v.Tell("%s", problem)
		}
		return err
	}

	if err := f.Err(); err != nil {
		return cli.ExitWith(cli.ExitIncomplete, err.Error()+"; repeat the command to resume")
	}
	return nil
}

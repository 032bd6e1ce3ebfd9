package orders

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

// maxLogLines is the most lines that the log methods accept.
const maxLogLines = 100_000

// logFlags choose the lines of dominion logs.
type logFlags struct {
	lines                              int
	unit, since, until, grep, priority string
	boot                               bool
}

func (a *app) logsCmd() *cobra.Command {
	var own logFlags
	var f callFlags
	cmd := &cobra.Command{
		Use: "logs TARGET [UNIT | /PATH]", Aliases: []string{"log"},
		Short: "Show or follow the journal, or a log file, of machines",
		Long: `Show the newest lines of the systemd journal on machines, either of the whole
journal or of one UNIT. With an absolute path, show the last lines of that file
instead.

This is a short form of "dominion call" with the method log.journal or log.tail,
so you need the right to call that method.

` + cli.TargetHelp,
		Example: `  # Show the last lines of a service
  dominion logs web1 nginx
  # Show today's errors on a group
  dominion logs '@web' --since today --priority err
  # Show what happened around an outage
  dominion logs web1 --since 03:55 --until 04:10
  # Follow a file on several machines until Ctrl-C
  dominion logs 'web*' /var/log/nginx/error.log --follow`,
		Args:              cli.Args(1, 2, "a target, and at most one unit or path"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if own.unit != "" && len(words) > 1 {
			return cli.Usagef("specify either --unit or %q, not both", words[1])
		}
		if own.until != "" && f.follow {
			return cli.Usagef("specify either --until or --follow, not both")
		}
		method, err := own.buildCall(cmd, append(words, own.unit)[1], time.Now())
		if err != nil {
			return err
		}
		return a.callMethod(ctx, cmd, &f, append([]string{words[0]}, method...))
	})

	f.flags.Register(cmd, "give up on a machine after `DURATION` (default: no limit)")
	f.how.RegisterForReading(cmd)
	fl := cmd.Flags()
	fl.IntVarP(&own.lines, "lines", "n", 100,
		"show the newest `N` lines of each machine, at most 100000, which is the default with --since")
	fl.BoolVarP(&f.follow, "follow", "f", false, "print new lines as they come, until Ctrl-C or for at most 24h")
	fl.StringVarP(&own.unit, "unit", "u", "", "only journal entries of `UNIT`, as in journalctl")
	fl.StringVar(&own.since, "since", "", "only journal entries since `TIME`: 2h, today, 04:00 (default: any time)")
	fl.StringVar(&own.until, "until", "", "only journal entries until `TIME`: 1h, 04:30 (default: now)")
	fl.StringVar(&own.grep, "grep", "", "only journal entries that match `REGEXP`")
	fl.StringVarP(&own.priority, "priority", "p", "", "only journal entries of `LEVEL` or worse: err, warning, info")
	fl.BoolVarP(&own.boot, "boot", "b", false, "only journal entries since the last boot")
	return cmd
}

// buildCall returns the method and the arguments that read a unit, a file, or with "" the whole journal.
func (f *logFlags) buildCall(cmd *cobra.Command, source string, now time.Time) ([]string, error) {
	if f.since != "" && !cmd.Flags().Changed("lines") {
		f.lines = maxLogLines
	}
	lines := "lines=" + strconv.Itoa(f.lines)
	if strings.HasPrefix(source, "/") {
		for _, name := range []string{"unit", "since", "until", "grep", "priority", "boot"} {
			if cmd.Flags().Changed(name) {
				return nil, cli.Usagef("--%s applies only to the journal; omit it, or specify a unit instead of "+
					"a file", name)
			}
		}
		return []string{"log.tail", "path=" + source, lines}, nil
	}
	if strings.Contains(source, "/") || strings.HasSuffix(source, ".log") {
		return nil, cli.Usagef("%q looks like a file; specify its absolute path", source)
	}

	words := []string{"log.journal", lines}
	for _, field := range [][2]string{{"unit", source}, {"grep", f.grep}, {"priority", f.priority}} {
		if field[1] != "" {
			words = append(words, field[0]+"="+field[1])
		}
	}
	if f.boot {
		words = append(words, "boot=true")
	}
	ages, err := f.buildAges(now)
	return append(words, ages...), err
}

// buildAges returns the arguments for --since and --until.
func (f *logFlags) buildAges(now time.Time) (words []string, err error) {
	var since time.Time
	if f.since != "" {
		if since, err = cli.ParseSince(f.since, now); err != nil {
			return nil, err
		}
		age := max(now.Sub(since).Round(time.Second), time.Second) // The method reads 0 as no limit.
		words = append(words, "since="+age.String())
	}
	if f.until == "" {
		return words, nil
	}

	until, err := cli.ParseUntil(f.until, since, now)
	if err != nil {
		return nil, err
	}
	if age := now.Sub(until).Truncate(time.Second); age > 0 {
		words = append(words, "until="+age.String())
	}
	return words, nil
}

package funccmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/funccall"
	"dominion/internal/front/ui"
	"dominion/internal/machine/label"
)

// toolRoot makes cmd the root command of a program with an old name.
func (a *app) toolRoot(cmd *cobra.Command) *cobra.Command {
	cmd.Version = a.Program.Version
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.SetIn(a.Stdin)
	cmd.SetOut(a.Stdout)
	cmd.SetErr(a.Stderr)
	a.Output = cli.OutText
	return cmd
}

// funcTool is one run of a small program that came with Func. It calls methods by their Func names, and
// prints lines that sites' scripts parse.
type funcTool struct {
	a    *app
	name string // of the program
	conn *client.Conn

	hosts        []string
	hostsFrom    string
	timeout      int // seconds; 0: none; ownTimeout: the method's own
	forks        int
	delegate, no bool
	yesCount     int // the confirmed number of machines
	upTo         int
	exclude      exclusions
	down         hostsDown
	mapFile      string
	facts        any // a query, in the form of funccall.Options.Facts

	reads  bool // the tool changes nothing, whatever method it calls
	failed bool // a machine returned an error

	refusalsAreValues, plain bool // as in funccall.Options
}

const ownTimeout = -1

// toolHelp is appended to the help of these programs.
const toolHelp = `

Machines that do not answer are named on standard error, and the exit status is
then 3.`

// funcToolRoot builds the root command of such a program, with the options that they all share and the
// endpoint flags. timeout is the default of --timeout, in seconds.
func (a *app) funcToolRoot(cmd *cobra.Command, timeout int, run func(ctx context.Context, t *funcTool, words []string) error) (*cobra.Command, *funcTool) {
	t := &funcTool{a: a, name: cmd.Name()}
	a.toolRoot(cmd)
	a.EndpointFlags(cmd)
	fl := cmd.Flags()
	fl.StringArrayVar(&t.hosts, "host", nil, "query the machines that match `TARGET`; may be repeated (default: all)")
	fl.StringVar(&t.hostsFrom, "hosts-from-file", "", "query the machines listed in `FILE`, one TARGET on each line; - is standard input")
	markSelectors(fl, "hosts-from-file")
	fl.IntVar(&t.timeout, "timeout", timeout, "give up after `SECONDS`; 0: no limit")
	fl.IntVar(&t.forks, "forks", 40, "`N` is ignored: all machines are called at once")
	fl.String("outputpath", "", "ignored: nothing is written to `DIR`")
	fl.BoolVarP(&t.delegate, "delegate", "d", false,
		"also reach machines below sub-overlords, using the delegation map (default: delegate in overlord.yaml)")
	fl.BoolVar(&t.no, "no-delegate", false, "only machines directly below the overlord")
	cmd.MarkFlagsMutuallyExclusive("delegate", "no-delegate")
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if t.timeout < 0 {
			return cli.Usagef("--timeout %d: expected a number of seconds", t.timeout)
		}
		var err error
		if t.conn, err = a.Dial(ctx); err != nil {
			return err
		}
		defer t.conn.Close()
		if err := run(ctx, t, words); err != nil {
			return err
		}
		if t.failed {
			return cli.QuietExit(cli.ExitIncomplete)
		}
		return nil
	})
	return cmd, t
}

// confirms adds the flags that confirm a guarded order.
func (t *funcTool) confirms(cmd *cobra.Command) {
	cmd.Flags().IntVar(&t.yesCount, "yes-count", 0, "do not ask for confirmation if exactly `N` machines match")
	cmd.Flags().IntVar(&t.upTo, "up-to", 0,
		"do not ask for confirmation if at most `N` machines match (or "+funcUpTo+")")
}

// target joins --host and --hosts-from-file into one target. The default is "*".
func (t *funcTool) target(ctx context.Context) (string, error) {
	hosts := slices.Clone(t.hosts)
	if t.hostsFrom != "" {
		b, err := cli.ReadText(t.a.Stdin, t.hostsFrom, cli.MaxHosts)
		known := cli.NewKnownMachines(ctx, t.conn)
		if err == nil {
			err = label.CheckList(string(b), known.Has)
		}
		if known.Err != nil {
			return "", known.Err
		}
		if err != nil {
			return "", cli.Usagef("--hosts-from-file %s: %v", t.hostsFrom, err)
		}
		for line := range strings.Lines(string(b)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				hosts = append(hosts, line)
			}
		}
		if len(hosts) == 0 {
			return "", cli.Usagef("--hosts-from-file %s: the file lists no machines", t.hostsFrom)
		}
	}
	if len(hosts) == 0 {
		return "*", nil
	}
	joined, err := joinTargets(hosts)
	if err != nil {
		return "", cli.Usagef("--host: %v", err)
	}
	return joined, nil
}

// options returns the options for a call to target.
func (t *funcTool) options(ctx context.Context, target string) (funccall.Options, error) {
	o := funccall.Options{Options: client.Options{Confirmed: t.yesCount, Delegate: t.delegate, Exclude: t.exclude.String(), MapFile: t.mapFile}, Facts: t.facts}
	o.RefusalsAreValues, o.Plain = t.refusalsAreValues, t.plain
	switch t.timeout {
	case 0:
		o.Timeout = -1
	case ownTimeout:
	default:
		o.Timeout = time.Duration(t.timeout) * time.Second
	}
	o.Confirm = func(ctx context.Context, g client.Guarded) (int, error) {
		if t.reads { // the guard cannot know that this command only reads
			return len(g.Names), nil
		}
		return t.a.funcConfirm(ctx, t.name, target, t.upTo, g)
	}
	o.Direct = t.no && !t.delegate
	if err := t.conn.DecideReach(ctx, &o.Options); err != nil {
		return o, err
	}
	o.OnResolve = func(r client.Resolved) {
		for _, hint := range t.a.selectNewHints(r) {
			t.tell("%s", hint)
		}
	}
	err := t.down.exclude(ctx, t.conn, target, &o.Options, t.tell)
	return o, err
}

func (t *funcTool) tell(format string, words ...any) {
	t.a.Note(t.name+": "+format, words...)
}

// call calls a method on the selected machines, prints their errors, and returns the other answers.
func (t *funcTool) call(ctx context.Context, method string, args ...any) (map[string]any, error) {
	target, err := t.target(ctx)
	if err != nil {
		return nil, err
	}
	values, err := t.ask(ctx, target, method, args...)
	if err != nil {
		return nil, err
	}
	t.dropErrors(values)
	return values, nil
}

// dropErrors prints the machines' errors and removes them from values.
func (t *funcTool) dropErrors(values map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if v := values[name]; funccall.IsError(v) {
			kind, message := funccall.ErrorText(v)
			t.wrong(name, kind, message)
			delete(values, name)
		}
	}
}

// ask is call for a given target, and leaves errors among the values. An interrupt cancels the calls that
// have not started.
func (t *funcTool) ask(ctx context.Context, target, method string, args ...any) (map[string]any, error) {
	opt, err := t.options(ctx, target)
	if err != nil {
		return nil, err
	}
	return t.await(ctx, target, opt, method, args...)
}

// await is ask with the caller's options.
func (t *funcTool) await(ctx context.Context, target string, opt funccall.Options, method string, args ...any) (map[string]any, error) {
	job, err := funccall.Start(ctx, t.conn, target, opt, method, args...)
	if err != nil {
		return nil, err
	}
	defer job.Close()
	values, err := job.Values()
	if ctx.Err() != nil && job.Job != nil && !job.ID.IsZero() {
		last, stop := context.WithTimeout(context.WithoutCancel(ctx), withdrawTime)
		defer stop()
		if _, cerr := t.conn.CancelJob(last, job.ID); cerr != nil {
			err = errors.Join(err, fmt.Errorf("cannot cancel job %s, so it continues: %w", job.ID, cerr))
		}
	}
	return values, err
}

// withdrawTime is the timeout for cancelling a job.
const withdrawTime = 5 * time.Second

// wrong reports a machine's failure, in the words of Func's programs.
func (t *funcTool) wrong(machine, kind, message string) {
	t.failed = true
	text := strings.TrimSpace(kind + " " + strings.TrimSpace(message))
	t.a.Note("Error: %s:  %s", machine, strings.ReplaceAll(text, "\n", "; "))
}

// line prints exactly one line. It escapes any line ends in the arguments.
func (t *funcTool) line(format string, args ...any) error {
	return t.a.Write([]byte(ui.EscapeLine(fmt.Sprintf(format, args...)) + "\n"))
}

// textOf returns a value of an answer as text.
func textOf(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	case nil:
		return ""
	}
	return fmt.Sprint(v)
}

// commandResult is the answer of command.run.
type commandResult struct {
	code        int
	out, errors string
}

func commandOf(v any) commandResult {
	list, _ := v.([]any)
	list = append(slices.Clone(list), nil, nil, nil)
	code, ok := list[0].(int)
	if !ok {
		code = -1
	}
	return commandResult{code, textOf(list[1]), textOf(list[2])}
}

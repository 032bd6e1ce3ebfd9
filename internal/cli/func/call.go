package funccmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/funccall"
	"dominion/internal/func/funcd/modules"
	"dominion/internal/func/python"
	"dominion/internal/text/phrase"
)

// funcCall holds the options of func call.
type funcCall struct {
	*funcLine

	raw, basic, json, xml, pickle bool
	verbose, sort                 bool
	forks                         int
	async, noPoll, status         bool
	logs, delegate                bool
	logOne, progress              string
	filter, filterOr              string
	forced                        string // file that lists the methods to call as with -a

	format funccall.Format
	single bool // print each answer separately
	late   bool // but only at the end
}

// funcForced is Func's list of the methods that are always called as with -a. A site whose scripts parse
// that output still has the file.
const funcForced = "/etc/func/async_methods.conf"

func (l *funcLine) callCmd() *cobra.Command {
	c := &funcCall{funcLine: l}
	cmd := &cobra.Command{
		Use:   "call [options] MODULE METHOD [ARG...]",
		Short: "Call a method",
		Long: `Call runs a method on all machines at once. It prints their answers by name, as
a Python literal unless you choose another format. Every ARG is a string. A
machine that failed or did not answer gives ['REMOTE_ERROR', TYPE, MESSAGE,
TRACE].

-a prints each answer as it comes, as ('HOST', ANSWER); -a -d prints all at the
end. -a -n prints only the job's id. -s ID prints (CODE, ANSWERS), where CODE is
1 if the job is done, 3 if it is still running, and 2 if it is unknown.

-a is implied for the methods that force_async lists in ` + funcForced + `.

--filter runs the method only where facts match. Separate terms by commas. A
term is NAME=VALUE (also < > <= >=), 'TEXT in NAME', or 'TEXT ini NAME' to
ignore case. All terms must match; with --filteror one is enough. Machines that
do not match are not in the answer.`,
		Example: `  # Run a command
  func '*' call command run 'df -h /'
  # Get JSON
  func 'web*' call -j service status nginx
  # Start a job in the background
  func '*' call -a -n command run 'apt-get -y upgrade'
  # Ask for its state
  func '*' call -s 01939d0e-7bb1-7c7e-a353-6c1e1d1b2c3d
  # Call only Debian machines
  func '*' call --filter 'debian ini os' command run uptime`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: l.completeCall,
	}
	cmd.RunE = l.order(func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, words []string) error {
		c.force(words)
		if err := c.settle(words); err != nil {
			return err
		}
		return c.run(ctx, conn, in, words)
	})
	fl := cmd.Flags()
	fl.BoolVarP(&c.verbose, "verbose", "v", false, "print more details")
	fl.BoolVarP(&c.xml, "xmlrpc", "x", false, "print XML-RPC")
	fl.BoolVar(&c.raw, "raw", false, "print a Python literal on one line")
	fl.BoolVarP(&c.basic, "basic", "b", false, "the same as --raw")
	fl.BoolVarP(&c.json, "json", "j", false, "print JSON")
	fl.BoolVarP(&c.pickle, "pickle", "p", false, "not supported, because reading a pickle can run code")
	fl.IntVarP(&c.forks, "forks", "f", 1, "`N` is ignored: all machines are called at once")
	fl.BoolVarP(&c.async, "async", "a", false, "print each answer as it comes")
	fl.BoolVarP(&c.noPoll, "nopoll", "n", false, "with -a: print the job's id and exit")
	fl.BoolVar(&c.sort, "sort", false, "with -a: wait for all answers, and print them sorted by machine")
	fl.BoolVarP(&c.status, "jobstatus", "s", false, "show the state of the job whose id is the only argument")
	fl.BoolVarP(&c.delegate, "delegate", "d", false,
		"also reach machines below sub-overlords, using the delegation map")
	fl.BoolVarP(&c.logs, "logpoll", "l", false, "with -a: show the method's output while it runs, then the answers")
	fl.StringVarP(&c.logOne, "logone", "o", "", "not supported; to see the output on `HOST`, use -a -l")
	fl.StringVarP(&c.progress, "progress", "r", "", "wait until `HOST` has finished the job whose id is the only argument")
	fl.StringVar(&c.filter, "filter", "", "call only machines whose facts match all terms of `EXPR`")
	fl.StringVar(&c.filterOr, "filteror", "", "call only machines whose facts match at least one term of `EXPR`")
	markSelectors(fl, "filter", "filteror")
	fl.StringVar(&c.forced, "async-methods", c.a.HostPath(funcForced), "read force_async from `FILE`")
	if err := fl.MarkHidden("async-methods"); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	return cmd
}

// completeCall completes a module, and then its method.
func (l *funcLine) completeCall(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 1 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return l.a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		schemas, err := conn.Schemas(ctx)
		if err != nil {
			return nil, err
		}
		var out []string
		add := func(module, method, doc string) {
			if len(words) == 0 {
				out = append(out, module)
			} else if words[0] == module {
				out = append(out, method+"\t"+doc)
			}
		}
		for _, m := range modules.All(nil) {
			for i := range m.Methods {
				add(m.Name, m.Methods[i].Name, m.Methods[i].Doc)
			}
		}
		for _, s := range schemas {
			if module, method, _ := strings.Cut(s.Name, "."); module != "func" {
				add(module, method, s.Doc)
			}
		}
		slices.Sort(out)
		return slices.CompactFunc(out, func(a, b string) bool {
			x, _, _ := strings.Cut(a, "\t")
			y, _, _ := strings.Cut(b, "\t")
			return x == y
		}), nil
	})
}

// force sets -a if the site's Func configuration lists the method in force_async.
func (c *funcCall) force(words []string) {
	b, err := cli.ReadText(c.a.Stdin, c.forced, maxOldFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.tell("cannot read force_async, so -a is not implied for any method: %v", err)
	}
	options, _ := readINI(b) // malformed lines are ignored
	for _, o := range options {
		if len(words) > 1 && o.Section == "main" && o.Key == "force_async" {
			c.async = c.async || slices.Contains(strings.FieldsFunc(o.Value, isListSeparator), words[0]+"."+words[1])
		}
	}
}

// isListSeparator reports whether r separates list elements in Func's files.
func isListSeparator(r rune) bool { return r == ',' || unicode.IsSpace(r) }

// settle validates the options and arguments, and chooses the output format.
func (c *funcCall) settle(words []string) error {
	switch {
	case c.pickle:
		return cli.Usagef("pickles are not supported, because reading one can run code; use --json")
	case c.logOne != "":
		return cli.Usagef("-o %s: a method's output is not kept; to see it while the method runs, use call -a -l", c.logOne)
	case c.filter != "" && c.filterOr != "":
		return cli.Usagef("specify either --filter or --filteror, not both")
	case (c.status || c.progress != "") && len(words) != 1:
		return cli.Usagef("expected exactly one job id; see: func --help")
	case !c.status && c.progress == "" && len(words) < 2:
		return cli.Usagef("specify a module and a method, such as: call command run uptime")
	case c.noPoll && !c.async, c.logs && !c.async:
		return cli.Usagef("-n and -l require -a")
	}
	c.single, c.late = c.async && !c.delegate, c.sort || c.logs
	switch {
	case c.xml:
		c.format = funccall.XML
	case c.json:
		c.format = funccall.JSON
	case c.raw, c.basic:
		c.format = funccall.Raw
	}
	return nil
}

func (c *funcCall) run(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, words []string) error {
	switch {
	case c.status:
		return c.jobStatus(ctx, conn, words[0])
	case c.progress != "":
		return c.awaitHost(ctx, conn, words[0])
	}
	opt, err := c.options(ctx, conn, c.delegate)
	if err != nil {
		return err
	}
	opt.Stream = c.logs
	facts, err := factQuery(c.filter, c.filterOr)
	if err != nil {
		return err
	}
	args := make([]any, 0, len(words))
	for _, w := range words[2:] {
		args = append(args, w)
	}
	job, err := c.follow(ctx, conn, in, funccall.Options{Options: opt, Facts: facts}, words[0]+"."+words[1], args...)
	if err != nil {
		return err
	}
	defer job.Close()
	if c.noPoll {
		return c.printJobID(ctx, conn, job)
	}
	if c.verbose && job.Ordered() {
		c.tell("job %s on %s", job.ID, phrase.Plural(len(job.Names), "machine"))
	}
	return c.show(job)
}

// printJobID prints the job's id as soon as the overlord has the job. If no order was sent, the command fails at
// once with the reason.
func (c *funcCall) printJobID(ctx context.Context, conn *client.Conn, job *funccall.Job) error {
	ticket, err := job.Ticket()
	if err != nil {
		return err
	}
	if err := c.a.Text("JOB_ID: %s\n", python.Repr(ticket)); err != nil || job.Ordered() {
		return err
	}
	_, values, err := funccall.Status(ctx, conn, ticket)
	if err != nil {
		return err
	}
	failed := slices.Sorted(maps.Keys(values))
	if len(failed) > 0 {
		_, message := funccall.ErrorText(values[failed[0]])
		c.tell("nothing was sent: %s", message)
	}
	return funcVerdict(failed, len(values))
}

// show prints the answers: each as it comes, or all at the end.
func (c *funcCall) show(job *funccall.Job) error {
	host := ""
	job.Other = func(e client.Event) {
		switch e := e.(type) {
		case *client.Output:
			if e.Machine != host {
				host = e.Machine
				_ = c.a.Text("------HOST : %s -------\n", host) // the last flush reports any error
			}
			_ = c.a.Text("%s", e.Data)
			_ = c.a.Flush()
		case *client.Reconnecting:
			c.tell("connection to the overlord lost; the job continues there; trying again …")
		}
	}
	values := make(map[string]any)
	var failed []string
	for r, err := range job.Results() {
		if err != nil {
			return errors.Join(err, c.end(values))
		}
		values[r.Machine] = r.Value
		if funccall.IsError(r.Value) {
			failed = append(failed, r.Machine)
		}
		if c.single && !c.late {
			if err := c.print(c.format, python.Tuple{r.Machine, r.Value}); err != nil {
				return err
			}
		}
	}
	if err := c.end(values); err != nil {
		return err
	}
	return funcVerdict(failed, len(values))
}

// end prints the answers that were held back.
func (c *funcCall) end(values map[string]any) error {
	switch {
	case !c.single:
		return c.print(c.format, values)
	case !c.late:
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := c.print(c.format, python.Tuple{name, values[name]}); err != nil {
			return err
		}
	}
	return nil
}

// jobStatus prints a job's status code and its answers so far.
func (c *funcCall) jobStatus(ctx context.Context, conn *client.Conn, word string) error {
	code, values, err := funccall.Status(ctx, conn, word)
	if err != nil {
		return err
	}
	if code == funccall.Lost {
		if err := c.print(c.format, python.Tuple{code, 0}); err != nil {
			return err
		}
		return cli.ExitWith(cli.ExitFailed, fmt.Sprintf("job %s not found; list jobs with: dominion job list", word))
	}
	if err := c.print(c.format, python.Tuple{code, values}); err != nil {
		return err
	}
	if code == funccall.Partial {
		return cli.ExitWith(cli.ExitIncomplete, "some machines have not answered yet")
	}
	return funcVerdict(funcErrors(values), len(values))
}

// awaitHost waits for one machine's result in a job.
func (c *funcCall) awaitHost(ctx context.Context, conn *client.Conn, word string) error {
	info, err := conn.FindJob(ctx, funccall.JobOf(word))
	if err != nil {
		return err
	}
	job, err := funccall.Watch(ctx, conn, info.ID, client.WatchOptions{})
	if err != nil {
		return err
	}
	defer job.Close()
	host := strings.ToLower(c.progress)
	if !slices.Contains(job.Names, host) {
		return cli.Usagef("-r %s: the job does not include this machine; it targets %s", c.progress, info.Names)
	}
	bar := c.a.Bar()
	defer bar.Clear()
	for r, err := range job.Results() {
		if err != nil {
			return err
		}
		if r.Machine == host {
			bar.Clear()
			if err := c.a.Text("JOB FINISHED :  %s\n", info.ID); err != nil || !funccall.IsError(r.Value) {
				return err
			}
			return funcVerdict([]string{host}, 1)
		}
		bar.Show(job.Counts(), "")
	}
	return c.a.Text("JOB FINISHED :  %s\n", info.ID) // the machine's facts did not match
}

package orders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/cli/guess"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

const callLong = `Call runs a method on machines. If several machines give the same answer, it is
shown once, with their names. An answer that is a list of objects is shown as a
table.

Give arguments as name=value, or as plain values in the order of the method's
fields. --name value works too, unless call itself has that flag. "dominion
modules" lists the methods, and "dominion modules METHOD" lists the fields of a
method.

A field of type bytes and a secret field can also be read from a local file with
name=@FILE, or from standard input with name=@-. To give such a field a value
that begins with @, double the sign: name=@@x means @x.

` + cli.TargetHelp + `

` + confirmHelp + `

` + jobview.RolloutHelp + `

Ctrl-C cancels the job, stops the running calls, and waits until they have
stopped; a second Ctrl-C exits at once. If the connection to the overlord
breaks, the job continues and this command reconnects.

-o jsonl prints {"machine", "status", "reason", "result"} for each machine.
A successful result may also have "warning". Any other has "code", such as
"no session": test that in scripts, because "reason" may be reworded. It also
has "ran", which is no, failed, yes or unknown.
-o json prints one document, {"job", "method", "counts", "results"}.
For the statuses, see: dominion help statuses`

const confirmHelp = `You must confirm the number of machines if the method is destructive, or if it
changes something on more than 100 machines. (The key guard in overlord.yaml
sets that limit.) Type the number when asked, or give --max-machines N. On a
terminal, a destructive method asks even then. A script needs no confirmation
for one machine that it names in full, except with process.match.`

// callFlags are the flags of dominion call.
type callFlags struct {
	flags        jobview.JobFlags
	how          jobview.OrderFlags
	view         jobview.ViewFlags
	raw          string
	fields       fieldFlags
	live, follow bool
}

func (a *app) callCmd() *cobra.Command {
	var f callFlags
	cmd := &cobra.Command{
		Use:   "call TARGET MODULE.METHOD [VALUE | name=value]...",
		Short: "Call a method on machines, such as service.restart",
		Long:  callLong,
		Example: `  # Check that all machines take orders
  dominion call '*' test.ping
  # Show a service's state
  dominion call 'web[01-20]' service.status nginx
  # Find file systems that are over 90% full
  dominion call '*' disk.usage over=90
  # Restart a tenth of a group at a time
  dominion call '@web' service.restart nginx --batch 10% --comment 'ticket 123'
  # Include offline machines that come back within a day
  dominion call '*' package.upgrade openssl --wait-for 24h --async
  # Get JSON from the Debian machines
  dominion call '*' facts.all --where 'facts.os == "debian"' -o jsonl
  # Follow a log until Ctrl-C
  dominion call 'web*' log.tail /var/log/nginx/error.log --follow
  # Read the arguments from a file
  dominion call web1 test.echo --args @args.json`,
		Args:              cli.Args(2, -1, "a target and a method"),
		ValidArgsFunction: a.CompleteCall,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		return a.callMethod(ctx, cmd, &f, words)
	})
	f.flags.Register(cmd, "stop the method after `DURATION`; 0: no limit (default: the method's own)")
	f.how.Register(cmd)
	f.how.Stages.Register(cmd)
	f.view.Register(cmd)
	cmd.Flags().BoolVar(&f.live, "live", false, "show the method's output on standard error while it runs")
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false,
		"print the lines of a log or a command as they come; stop when the output pipe or terminal is closed; a log "+
			"is followed for at most 24h")
	cmd.Flags().StringVar(&f.raw, "args", "", "pass all arguments as `JSON`, as @FILE, or as - for standard input")
	a.refuseHelpInCommand(cmd, 2)
	f.fields.register(cmd.Flags(), a.Words)
	return cmd
}

// callMethod gives the order. words are the target, the method and its arguments.
func (a *app) callMethod(ctx context.Context, cmd *cobra.Command, f *callFlags, words []string) error {
	opt, err := f.flags.Options(cmd)
	if err = cmp.Or(err, f.how.Set(cmd, &opt), f.view.Check(a.App, cmd)); err != nil {
		return err
	}
	values := slices.Concat(words[2:], f.fields.words)
	if f.raw != "" && len(values) > 0 {
		return cli.Usagef("unexpected argument %q: --args cannot be combined with other arguments", values[0])
	}
	r := order.Request{Target: words[0], Method: input.Lower(words[1]), Options: opt}
	o := jobview.NewOrdering(a.App, cmd.CommandPath(), &f.how, r)
	o.View.Flags = f.view
	o.View.SetMethod(r.Method)
	if f.live && !f.how.Async {
		o.View.Aside, o.View.Seen = jobview.NewLiveWriter(a.Stderr, a.Stderr, false), jobview.LiveBytes{}
		o.Request.Options.Stream, o.Request.Options.OnScreen = true, a.ErrTerm
	}
	if o.Request.Method == "command.run" && len(words) > 2 && !strings.Contains(words[2], "=") {
		if err := a.checkCommandFlags(ctx, cmd, 2); err != nil {
			return err
		}
	}
	if f.follow {
		if err := o.PrepareFollow(cmd); err != nil {
			return err
		}
	}
	o.InputFlag = "stdin=@-"
	var noMethod error
	var versions []module.Schema
	err = o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
		read := func(schema module.Schema) ([]byte, error) {
			if f.raw != "" {
				return a.readArgs(f.raw)
			}
			if err := cli.RefuseFalseDryRun(schema, words, cmd.ArgsLenAtDash()); err != nil {
				return nil, err
			}
			var err error
			versions, err = o.Sender.Conn.Versions(ctx, r.Method)
			if err != nil {
				return nil, err
			}
			if err := f.fields.check(versions); err != nil {
				return nil, err
			}
			return cli.ParseWords(ctx, a.Stdin, versions, values)
		}
		o.Request.Arguments = func(schema module.Schema) ([]byte, error) {
			args, err := read(schema)
			if err != nil {
				return nil, err
			}
			return o.AddFollowField(args)
		}
		outcome, err := o.Send(ctx)
		if err != nil && guess.Method(words, true) != "" {
			_, noMethod = o.Sender.Conn.Schema(ctx, r.Method) // A site's own module may have such a name.
		}
		return outcome, err
	})
	if code := call.CodeOf(noMethod); code == call.NotFound || code == call.Invalid {
		return adviseOnMethod(cmd, words, err)
	}
	return adviseOnWords(cmd, words, versions, err)
}

var (
	methodName = lazyregexp.New(`^[a-z_]+\.[a-z_]+$`)
	namedValue = lazyregexp.New(`^([a-z_]+)=\S*$`)
)

// adviseOnWords adds to the error of a call what is likely to be wrong with its words. Its exit status stays.
func adviseOnWords(cmd *cobra.Command, words []string, versions []module.Schema, err error) error {
	if err == nil {
		return nil
	}
	status, text := cli.Verdict(cli.Ran(err))
	if len(versions) == 0 && methodName().MatchString(words[0]) && !methodName().MatchString(words[1]) {
		return cli.ExitWith(status, text+"; the target comes first: dominion call TARGET MODULE.METHOD")
	}

	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		words = words[:max(dash, 2)]
	}
	advice := describeFalseField(versions, words[2:])
	if advice == "" || text == "" || status != cli.ExitIncomplete {
		return err
	}
	return cli.ExitWith(status, text+"; "+advice)
}

// describeFalseField describes the first word name=VALUE that was taken as a plain value, or returns "".
func describeFalseField(versions []module.Schema, words []string) string {
	var names []string
	for _, schema := range versions {
		for _, f := range schema.Fields {
			if f.Secret && f.Type == "string" {
				return "" // The word may be the secret.
			}
			if !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}

	for _, word := range words {
		if m := namedValue().FindStringSubmatch(word); m != nil && len(names) > 0 && !slices.Contains(names, m[1]) {
			return fmt.Sprintf("%s is not a field of the method, so the word was taken as a plain value; the fields "+
				"are %s", m[1], strings.Join(names, ", "))
		}
	}
	return ""
}

// adviseOnMethod replaces the error about an unknown method if that is one of Salt or Ansible. Its exit status stays.
func adviseOnMethod(cmd *cobra.Command, words []string, err error) error {
	hasFlags := false
	cmd.Flags().Visit(func(f *pflag.Flag) { hasFlags = hasFlags || cmd.Root().PersistentFlags().Lookup(f.Name) == nil })
	advice := guess.Method(words, hasFlags)
	status, _ := cli.Verdict(cli.Ran(err))
	return cli.ExitWith(status, fmt.Sprintf("method %q not found; %s", words[1], advice))
}

// readArgs reads the value of --args: JSON, @FILE, or - for standard input.
func (a *app) readArgs(s string) ([]byte, error) {
	b := []byte(s)
	if file, named := strings.CutPrefix(s, "@"); named || s == "-" {
		var err error
		if b, err = cli.ReadText(a.Stdin, file, call.MaxArgs); err != nil {
			return nil, cli.Usagef("--args %s: %v", s, err)
		}
	}
	if err := input.CheckJSON(b); err != nil {
		return nil, cli.Usagef("--args: not a JSON object: %v", err)
	}
	return b, nil
}

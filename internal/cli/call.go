package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/input"
	"dominion/module"
)

const callLong = `Call orders one method of every machine that TARGET names, and shows equal
answers once, with all machines that gave them.

A word is the value of the method's next field, unless it begins with the name
of one of its fields and "=". The arguments are checked before anything is sent;
dominion modules MODULE.METHOD shows what a method takes.

` + fieldFilesHelp + `

` + targetHelp + `

` + viewHelp + `

Ctrl-C cancels what has not started and waits for the rest; twice leaves at once.
When the connection to the overlord breaks the job goes on there, and so does
this command as soon as it can; dominion job watch shows a job again.

A method that destroys, or changes many machines (more than 100 unless the
overlord is configured otherwise), wants the number of machines typed on a
terminal, and --yes-count N elsewhere.

` + rolloutHelp + `

With --delegate TARGET names machines of the map (dominion map), below any number of
sub-overlords, and no others; groups are those of all overlords in it.

With -o jsonl each machine is one line, {"machine", "status", "reason",
"result"}, and the counts go to standard error; with -o json all is one
document, {"job", "method", "counts", "results"}.`

func (a *App) callCmd() *cobra.Command {
	var (
		flags jobFlags
		how   orderFlags
		view  viewFlags
		raw   string
		live  bool
	)
	cmd := &cobra.Command{
		Use:   "call TARGET MODULE.METHOD [VALUE | name=value]...",
		Short: "Call a method on machines",
		Long:  callLong,
		Example: `  dominion call '*' test.ping
  dominion call 'web[01-20]' test.echo 'hello there'
  dominion call '@db' test.add a=1 b=2 -o jsonl
  dominion call 'web*' -x web07 test.sleep 10 --timeout 5s
  dominion call web1 backups.prune dir=/srv/backup keep=7 --live
  dominion call '*' disk.usage over=90
  dominion call '@web' service.restart nginx --batch 10% --max-failures 1 --comment 'ticket 123'
  dominion call '*' test.ping --wait-for 24h --async
  dominion call --delegate 'web*' test.ping
  dominion call '*' facts.all --where 'facts.os == "debian" && facts.memory_gb >= 64'
  dominion call '*' test.ping --sample 10% --seed 7
  dominion call '*' test.ping --rerun 0c52a1
  echo '{"text": "from a file"}' | dominion call web1 test.echo --args -`,
		Args:              Args(2, -1, "a target and a method"),
		ValidArgsFunction: a.completeCall,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.options(cmd)
		if err = cmp.Or(err, how.set(cmd, &opt), view.check(a, cmd)); err != nil {
			return err
		}
		if raw != "" && len(words) > 2 {
			return Usagef("--args gives all arguments; leave out %q", words[2])
		}
		v := &JobView{App: a, Name: cmd.CommandPath(), target: words[0], async: how.async, dry: how.dryRun, way: how.way, view: view}
		v.setMethod(input.Lower(words[1]))
		if live && !how.async {
			v.aside, v.seen, opt.Stream = newLiveWriter(a.Stderr, a.Stderr, false), liveBytes{}, true
		}
		return v.follow(ctx, func(ctx context.Context) (*client.Job, error) {
			return v.order(ctx, opt, func(schema module.Schema) ([]byte, error) {
				if raw != "" {
					return a.readArgs(raw)
				}
				if err := refuseFalseDryRun(schema, words, cmd.ArgsLenAtDash()); err != nil {
					return nil, err
				}
				return v.parseWords(ctx, words[2:])
			})
		})
	})
	flags.register(cmd, "how long the method may run, a `DURATION`; 0: no limit (default: the method's own)")
	how.register(cmd)
	how.stages.register(cmd)
	view.register(cmd)
	cmd.Flags().BoolVar(&live, "live", false, "show on standard error what the method writes while it runs")
	cmd.Flags().StringVar(&raw, "args", "", "all arguments at once: `JSON`, @FILE, or - for standard input")
	return cmd
}

// bodyOf returns the function that renders a method's results as text.
func bodyOf(method string) func([]byte) []string {
	if strings.HasPrefix(method, "command.") {
		return runLines
	}
	return resultLines
}

// setMethod sets the view up for the results of a method.
func (v *JobView) setMethod(method string) {
	v.method, v.body, v.tabular = method, bodyOf(method), !strings.HasPrefix(method, "command.")
}

// order builds and sends the order. It calls arguments once the method's schema is known. The job is nil
// if there was nothing to send.
func (v *JobView) order(ctx context.Context, opt client.Options, arguments func(module.Schema) ([]byte, error)) (*client.Job, error) {
	if v.conn == nil {
		conn, err := v.App.Dial(ctx)
		if err != nil {
			return nil, err
		}
		v.conn = conn
	}
	c, err := v.conn.Target(v.target, opt)
	if err == nil {
		err = c.Prefetch(ctx, v.method)
	}
	if err != nil {
		return nil, err
	}
	if err := v.way.Decide(ctx, v.conn, &opt); err != nil {
		return nil, err
	}
	opt.Confirm, opt.Reconnect, v.mapped = v.Confirm, v.App.Reconnect, opt.Delegate
	v.at = opt.At
	opt.OnResolve = func(r client.Resolved) {
		v.resolved(r)
		tellResolved(v.tell, &opt, r)
	}
	if c, err = v.conn.Target(v.target, opt); err != nil {
		return nil, err
	}
	schema, err := v.conn.Schema(ctx, v.method)
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NotFound {
		return nil, Usagef("%s", e.Detail)
	}
	if err != nil {
		return nil, err
	}
	raw, err := arguments(schema)
	if err != nil {
		return nil, err
	}
	if v.dry {
		if !hasDryRun(schema) {
			return nil, v.unmatched(v.preview(ctx, c, schema, raw))
		}
		if raw, err = withDryRun(raw); err != nil {
			return nil, err
		}
	}
	job, err := c.Call(ctx, v.method, json.RawMessage(raw))
	return job, v.unmatched(err)
}

// readArgs reads the value of --args: JSON, @FILE, or - for standard input.
func (a *App) readArgs(s string) ([]byte, error) {
	b := []byte(s)
	if file, named := strings.CutPrefix(s, "@"); named || s == "-" {
		var err error
		if b, err = ReadText(a.Stdin, file, call.MaxArgs); err != nil {
			return nil, Usagef("--args %s: %v", s, err)
		}
	}
	if err := input.CheckJSON(b); err != nil {
		return nil, Usagef("--args: not a JSON object: %v", err)
	}
	return b, nil
}

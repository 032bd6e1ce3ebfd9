package funccmd

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/fleet"
	"dominion/internal/front/funccall"
	"dominion/internal/func/python"
)

const funcTransmit = "func-transmit"

func (a *app) transmitRoot() *cobra.Command {
	var (
		json, yaml bool
		t          = &funcTool{a: a, name: funcTransmit, timeout: ownTimeout, refusalsAreValues: true}
	)
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcTransmit,
		Short: "Call a method that a JSON or YAML document describes",
		Long: `Read one JSON or YAML document from standard input, and call the method that it
names. Write one document with the answer of each machine. The keys are:

  clients     a TARGET, or a list of them; without this key, all machines
  module      the method's module
  method      the method's name
  parameters  a list of arguments, or a single argument
  async       true: do not wait, and answer with the job's id
  nforks      ignored: all machines are called at once

Any other key is refused, and so is an empty value for clients.

Without module, method names a method of Func's client itself. job_status takes
a job's id and returns [CODE, ANSWERS], where CODE is 1 if the job is done, 3 if
it is still running, and 2 if it is unknown. open_job_ids returns these codes
for the jobs of the last hour. list_minions returns the machines' names.

If the call fails on a machine, that machine's answer is ["REMOTE_ERROR", TYPE,
MESSAGE, TRACE], also with async. Unknown methods, wrong arguments and denied
calls are reported in this way. If the call fails as a whole, the document is
{"error": 1, "name": …, "message": …, "info": {}}. The exit statuses are those
of dominion; 3 means that the call failed on some machines.

` + funcGuardHelp,
		Example: `  # Run a command
  echo '{module: command, method: run, parameters: uptime}' | func-transmit --yaml
  # Ask for the state of a job
  echo '{method: job_status, parameters: 0c52a1}' | func-transmit --yaml`,
		Args: cli.Args(0, 0, "options only"),
	})
	a.EndpointFlags(cmd)
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		format := funccall.JSON
		if yaml {
			format = funccall.YAML
		}
		value, err := t.transmit(ctx, format)
		if err != nil && ctx.Err() == nil {
			return t.refuse(format, err)
		}
		if err != nil {
			return err
		}
		if err := t.document(format, value); err != nil {
			return err
		}
		if t.failed {
			return cli.QuietExit(cli.ExitIncomplete)
		}
		return nil
	})
	cmd.Flags().BoolVarP(&json, "json", "j", false, "read and write JSON, which is the default")
	cmd.Flags().BoolVarP(&yaml, "yaml", "y", false, "YAML")
	t.confirms(cmd)
	t.addClientFlags(cmd)
	return cmd
}

// addClientFlags adds flags for the arguments of Func's Python client. They are not keys of the document, because
// an older program would ignore such keys and call too many machines.
func (t *funcTool) addClientFlags(cmd *cobra.Command) {
	var way cli.DelegateFlags
	way.Register(cmd)
	fl := cmd.Flags()
	fl.Var(&t.exclude, "exclude", "exclude the machines that match `TARGET`; may be repeated")
	fl.Func("timeout",
		"how many `SECONDS` a machine may take (default: the method's own timeout)", func(text string) error {
			var s fleet.Seconds
			err := s.Set(text)
			t.timeout = int(math.Ceil(time.Duration(s).Seconds()))
			return err
		})
	fl.Func("facts", `call only machines whose facts match a JSON query, such as ["AND", [["os__icontains", "debian"]]]`, func(text string) (err error) {
		if t.facts, err = python.ReadJSON([]byte(text)); err == nil && t.facts == nil {
			return errEmptySelector
		}
		return err
	})
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		var reach client.Options
		err := way.Set(cmd, &reach)
		t.delegate, t.no, t.mapFile = reach.Delegate, reach.Direct, reach.MapFile
		return err
	}
}

// document writes the answer.
func (t *funcTool) document(f funccall.Format, v any) error {
	text, err := f.Text(v)
	if err != nil {
		return err
	}
	return t.a.Write([]byte(text + "\n"))
}

// refuse writes an error document that explains why nothing was called.
func (t *funcTool) refuse(f funccall.Format, err error) error {
	code, text := cli.Verdict(cli.Ran(err))
	if werr := t.document(f, map[string]any{"error": 1, "name": "Func Client Exception", "message": text, "info": map[string]any{}}); werr != nil {
		return werr
	}
	return cli.QuietExit(code)
}

// transmit reads the document, makes the call and returns the answer.
func (t *funcTool) transmit(ctx context.Context, format funccall.Format) (any, error) {
	b, err := cli.ReadText(t.a.Stdin, "-", python.MaxDocument)
	if err != nil {
		return nil, cli.Usagef("standard input: %v", err)
	}
	r, err := parseTransmission(b, format)
	if err != nil {
		return nil, cli.Usagef("standard input: %v", err)
	}
	if t.conn, err = t.a.Dial(ctx); err != nil {
		return nil, err
	}
	defer t.conn.Close()
	value, err := t.answer(ctx, r)
	if err != nil && call.CodeOf(err) == call.NoMatch {
		return nil, cli.ExitWith(cli.ExitNoMatch, fmt.Sprintf("Can't find any minions matching \"%s\".", r.clients))
	}
	return value, err
}

func (t *funcTool) answer(ctx context.Context, r transmission) (any, error) {
	switch {
	case r.module == "" || r.module == "local":
		return t.local(ctx, r)
	case r.async:
		return t.begin(ctx, r)
	}
	values, err := t.ask(ctx, r.clients, r.module+"."+r.method, r.args...)
	for _, v := range values {
		t.failed = t.failed || funccall.IsError(v)
	}
	return values, err
}

// begin orders the call and returns the job's id.
func (t *funcTool) begin(ctx context.Context, r transmission) (any, error) {
	opt, err := t.options(ctx, r.clients)
	if err != nil {
		return nil, err
	}
	job, err := funccall.Start(ctx, t.conn, r.clients, opt, r.module+"."+r.method, r.args...)
	if err != nil {
		return nil, err
	}
	defer job.Close() // the job goes on
	return job.Ticket()
}

// local implements the methods of Func's client.
func (t *funcTool) local(ctx context.Context, r transmission) (any, error) {
	name := r.method
	if r.module != "" {
		name = r.module + "." + name
	}
	switch name {
	case "job_status":
		if len(r.args) == 0 {
			return nil, cli.Usagef("parameters: job_status requires a job id")
		}
		code, values, err := funccall.Status(ctx, t.conn, textOf(r.args[0]))
		if code == funccall.Lost {
			return []any{code, 0}, err
		}
		return []any{code, values}, err
	case "open_job_ids":
		return t.openJobs(ctx)
	case "list_minions", "local.utils.list_minions":
		t.down.ignore = true
		opt, err := t.options(ctx, r.clients)
		if err != nil {
			return nil, err
		}
		c, err := t.conn.Target(r.clients, opt.Options)
		if err != nil {
			return nil, err
		}
		found, err := c.Resolve(ctx)
		if err != nil {
			return nil, err
		}
		names := make([]any, len(found.Names))
		for i, n := range found.Names {
			if names[i] = n; r.module != "" {
				names[i] = "https://" + n + ":51234"
			}
		}
		return names, nil
	}
	return nil, cli.Usagef("No such local method: %s", name)
}

// openJobs returns status codes by job id, for open jobs and for those created in the last hour.
func (t *funcTool) openJobs(ctx context.Context) (any, error) {
	lastHour := &apipb.Search{SinceMs: time.Now().Add(-time.Hour).UnixMilli()}
	out := make(map[string]any)
	for _, filter := range []client.JobFilter{{Open: true}, {Search: lastHour}} {
		jobs, err := t.conn.Jobs(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, j := range jobs {
			out[j.ID.String()] = funccall.Finished
			if j.Open() {
				out[j.ID.String()] = funccall.Partial
			}
		}
	}
	return out, nil
}

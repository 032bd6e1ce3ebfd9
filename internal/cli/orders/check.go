package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/modules/check"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// pluginUnknown is the exit status of a Nagios plugin that could not do its check.
const pluginUnknown = 3

func (a *app) checkCmd() *cobra.Command {
	var opt client.Options
	var way cli.DelegateFlags
	cmd := &cobra.Command{
		Use:   "check [FLAGS] MACHINE PLUGIN [ARGUMENT]...",
		Short: "Run a Nagios plugin on a machine",
		Long: `Check runs a Nagios plugin on one machine, and passes on the plugin's text and
exit status: 0 ok, 1 warning, 2 critical, 3 unknown. If the machine does not
answer, the command prints UNKNOWN and the reason. Nagios or Icinga can call
this command in place of check_nrpe.

All words after PLUGIN are passed to the plugin. A usage error of this command
also gives exit status 3.

Plugins run as the user nobody, unless checks.user in minion.yaml names another.
Some plugins, such as negate, can run any program. To prevent that, set
checks.plugins or checks.commands; see docs/operate/monitoring.md. Then give the
monitoring server a key that may only run checks:
  dominion operator add nagios --only check.run
A line in the policy can also limit that key to fixed commands; see
docs/security/policy.md.`,
		Example: `  # Check the load
  dominion check web1 check_load -w 4 -c 8
  # Check the disks, with a shorter timeout
  dominion check --timeout 20s db1 check_disk -w 10% -c 5%`,

		Args:              cobra.ArbitraryArgs, // a mistake is UNKNOWN; exit status 2 would mean critical
		ValidArgsFunction: a.CompleteTarget,
	}
	unknown := func(_ *cobra.Command, err error) error {
		_, text := cli.Verdict(cli.Ran(err))
		return cmp.Or(a.Text("UNKNOWN: %s\n", strings.ReplaceAll(ui.EscapeLine(text), "|", "/")), cli.QuietExit(pluginUnknown))
	}
	cmd.SetFlagErrorFunc(unknown)
	run := a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		err := way.Set(cmd, &opt)
		if err != nil {
			return unknown(cmd, err)
		}
		answer, err := a.runPlugin(ctx, opt, words)
		if err != nil {
			return unknown(cmd, err)
		}
		if a.Output != cli.OutText {
			if err := a.Document(answer); err != nil {
				return unknown(cmd, err)
			}
		} else {
			err = a.Text("%s\n", strings.TrimSuffix(cmp.Or(string(answer.Stdout), answer.Text), "\n"))
		}
		return cmp.Or(err, cli.QuietExit(int(min(uint(answer.Exit), pluginUnknown))))
	})
	cmd.RunE = func(cmd *cobra.Command, words []string) error {
		if err := cmp.Or(a.CheckQuiet(cmd), a.CheckOutput()); err != nil {
			return unknown(cmd, err)
		}
		return run(cmd, words)
	}
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().DurationVarP(&opt.Timeout, "timeout", "t", 30*time.Second, "stop the plugin after `DURATION`")
	cmd.Flags().BoolVar(&opt.Private, "private", false, "keep the plugin's arguments out of jobs and logs")
	way.Register(cmd)
	return cmd
}

func (a *app) runPlugin(ctx context.Context, opt client.Options, words []string) (answer check.Answer, err error) {
	if at := slices.Index(words, "--"); at == 1 || at == 2 {
		words = slices.Delete(words, at, at+1)
	}
	if len(words) < 2 {
		return answer, errors.New("specify a machine and a plugin; see: dominion check --help")
	}
	machine, err := input.Name(words[0])
	if err != nil {
		return answer, err
	}
	a.Reconnect = -1 // the monitoring server retries
	o := jobview.NewOrdering(a.App, "dominion check", new(jobview.OrderFlags), order.Request{
		Target: machine, Method: "check.run", Options: opt,
		Arguments: func(module.Schema) ([]byte, error) {
			return callargs.Encode(map[string]any{"plugin": words[1], "args": words[2:]})
		},
	})
	if err := o.Connect(ctx); err != nil {
		return answer, err
	}
	defer o.Sender.Conn.Close()
	out, err := o.Send(ctx)
	if err != nil {
		return answer, err
	}
	defer out.Job.Close()
	results, err := out.Job.ByMachine()
	if err != nil {
		return answer, err
	}
	if r := results[machine]; r.Code != call.OK {
		return answer, fmt.Errorf("%s: %s", machine, phrase.Reason(r.Code, r.Detail))
	}
	err = json.Unmarshal(results[machine].Output, &answer)
	return answer, err
}

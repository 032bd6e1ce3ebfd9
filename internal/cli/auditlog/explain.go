package auditlog

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/logcompare"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/minion"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/work/callargs"
	"dominion/module"
)

const maxSuggestions = 10

// explainFlags are the flags of audit explain.
type explainFlags struct {
	since, comment string
	answers        int
}

func (a *app) auditExplainCmd() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain MACHINE",
		Short: "Accept that a machine was reverted to a snapshot",
		Long: `A machine that was reverted to a snapshot has lost the newest part of its own
log, so "dominion audit verify --fleet" reports differences. Explain lists the
results that are in the overlord's log but missing from the machine's, and asks
whether the revert explains them. Check that all of them are from the time
between the snapshot and the revert, because a forged result would look the
same.

If you agree, the command sends the order agent.explain, which is recorded in
the overlord's log and in the machine's. From then on,
"dominion audit verify --fleet" shows these results as explained, with your
name. The explanation does not cover other machines, later records, or a job
whose order is missing from the overlord's log.`,
		Example: `  # Accept that some results are missing from the log of web1
  dominion audit explain web1 --comment 'reverted after the failed update'
  # Cover only the time since the snapshot
  dominion audit explain web1 --since '2027-01-05 02:00'`,
		Args: cli.Args(1, 1, "a machine's name"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		machine, err := call.ParseName(words[0])
		if err != nil {
			return cli.Usagef("specify the name of a single machine: %v", err)
		}
		var since time.Time
		if f.since != "" {
			if since, err = cli.ParseSince(f.since, time.Now()); err != nil {
				return err
			}
		}

		r := order.Request{Target: machine, Method: minion.MethodExplain, SkipHints: true}
		r.Options.Comment, r.Options.Confirmed, r.Options.DuringMaintenance = f.comment, 1, true
		r.Options.Direct = true
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), new(jobview.OrderFlags), r)
		check := cli.SiteCheck{Command: cmd, Subject: "the history", Target: machine, Words: cli.ReplaceWord(words, 0)}
		return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
			err := a.RunOwnPart(ctx, o.Sender.Conn, check, func(string) error {
				return a.prepareExplanation(ctx, o, since, f.answers)
			})
			if err != nil {
				return order.Outcome{}, err
			}
			return o.Send(ctx)
		})
	})

	fl := cmd.Flags()
	fl.StringVar(&f.since, "since", "", "only results since `TIME`: 2h, 7d, 04:00, 2027-01-05 (default: any time)")
	fl.StringVar(&f.comment, "comment", "", "record `TEXT` with the order, such as a ticket number")
	fl.IntVar(&f.answers, "answers", 0, "do not ask for confirmation if exactly `N` results are missing from the machine's log")
	return cmd
}

// prepareExplanation finds the machine's gap, and makes it the order's arguments if the operator agrees.
func (a *app) prepareExplanation(ctx context.Context, o *jobview.Ordering, since time.Time, confirmed int) error {
	conn, machine := o.Sender.Conn, o.Request.Target
	checked, head, err := order.VerifyLog(ctx, conn, "", func(_, _ uint64) {})
	if err != nil {
		return err
	}
	if !checked.OK {
		return cli.ExitWith(cli.ExitFailed, checked.Verdict())
	}

	gap, err := logcompare.FindGap(ctx, conn, head, machine, since)
	if err != nil {
		return err
	}
	if gap.Count == 0 {
		return fmt.Errorf("the log of %s has no missing results to explain; nothing was done", machine)
	}

	o.Request.Arguments = func(module.Schema) ([]byte, error) { return callargs.Encode(gap.Explanation) }
	if gap.Count == confirmed {
		return nil
	}

	for _, line := range gap.Lines {
		a.Note("%s", ui.EscapeLine(line))
	}
	if more := gap.Count - len(gap.Lines); more > 0 {
		a.Note("and %d more results", more)
	}
	question := fmt.Sprintf("Has %s lost %s because it was reverted to a snapshot?",
		machine, phrase.Plural(gap.Count, "result"))
	return a.AskYes(ctx, question, fmt.Sprintf("if a revert explains them all, add --answers %d", gap.Count))
}

// suggestExplaining names the command for each machine that lacks answers.
func (a *app) suggestExplaining(machines []string) {
	for _, name := range machines[:min(len(machines), maxSuggestions)] {
		a.Note("if %s was reverted to a snapshot, run: dominion audit explain %[1]s", shellword.Quote(name))
	}
}

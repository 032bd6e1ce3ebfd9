package auditlog

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

func (a *app) auditRedactCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "redact INDEX | JOB | schedule/NAME",
		Short: "Remove a leaked secret from an order's record",
		Long: `Redact removes a secret that was recorded with an order. On this overlord it
removes:

  - the order's recorded command line, and its comment
  - the errors and outputs of its results
  - its stored arguments and files
  - stored outputs of the method agent.log that mention the order

The redaction is itself recorded, and the audit log still passes verification.
If the job is still running, it continues, but a restart of the overlord then
cancels it.

With schedule/NAME, the command redacts all runs of all versions of that
schedule, and hides the schedule's arguments. Future runs keep no output until
you set the schedule again with different steps.

Machines, sub-overlords and backups keep their copies, so change the secret too.`,
		Example: `  # Remove a secret from the order in record 17, and from its results
  dominion audit redact 17
  # Remove a secret from a schedule and all its runs
  dominion audit redact schedule/dump`,
		Args: cli.Args(1, 1, "a record index, a job id or schedule/NAME"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			if name, ok := strings.CutPrefix(words[0], "schedule/"); ok {
				return a.redactSchedule(ctx, conn, name)
			}
			index, err := strconv.ParseUint(words[0], 10, 63)
			if err != nil {
				info, err := conn.FindJob(ctx, words[0])
				if err != nil {
					return err
				}
				index = info.Record
			}
			resp, err := conn.History.Redact(ctx, &apipb.RedactRequest{Record: index})
			if err != nil {
				return err
			}
			return a.showRedaction(index, resp)
		}),
	}
}

func (a *app) redactSchedule(ctx context.Context, conn *client.Conn, name string) error {
	resp, err := conn.ScheduleControl.RedactSchedule(ctx, &apipb.RedactScheduleRequest{Name: name})
	if err != nil {
		return err
	}

	m, runs := resp.GetRemoved(), resp.GetRuns()
	if a.Output != cli.OutText {
		return a.Document(document.ScheduleRedaction{
			Schedule: name, Runs: runs, Details: m.GetDetails(), OutputBytes: m.GetOutputBytes(), Open: m.GetOpen(),
			NotReached: m.GetNotReached(),
		})
	}
	head := fmt.Sprintf("removed the lines of the schedule %s and of %s; scheduled runs now keep no output\n",
		name, phrase.Plural(int(runs), "run"))
	return a.showRemoved(head, document.Redaction{
		Details: m.GetDetails(), OutputBytes: m.GetOutputBytes(), Open: m.GetOpen(), NotReached: m.GetNotReached(),
	})
}

func (a *app) showRedaction(index uint64, m *apipb.RedactResponse) error {
	doc := document.Redaction{
		Record: index, Details: m.GetDetails(), OutputBytes: m.GetOutputBytes(),
		Files: m.GetFiles(), Open: m.GetOpen(), NotReached: m.GetNotReached(),
	}
	if a.Output != cli.OutText {
		return a.Document(doc)
	}
	text := ""
	if m.GetLine() {
		text = fmt.Sprintf("removed the line of record %d\n", index)
	}
	return a.showRemoved(text, doc)
}

// showRemoved prints a redaction after the first lines of its text.
func (a *app) showRemoved(text string, doc document.Redaction) error {
	if doc.Details+doc.OutputBytes > 0 {
		text += fmt.Sprintf("removed %s and %s of output\n", phrase.Plural(int(doc.Details), "error"),
			phrase.BytesText(int64(doc.OutputBytes)))
	}
	if doc.Files > 0 {
		text += fmt.Sprintf("removed %s\n", phrase.Plural(int(doc.Files), "cached file"))
	}
	if doc.Open {
		text += "removed the stored arguments: the job is still running, and restarting the overlord will cancel it\n"
	}
	for _, place := range doc.NotReached {
		text += "not reached: " + ui.EscapeLine(a.AddressHints(place)) + "\n"
	}
	return a.Text("%s", text)
}

package monitor

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
)

func (a *app) eventsCloseCmd() *cobra.Command {
	var req apipb.CloseEventsRequest
	cmd := &cobra.Command{
		Use: "close TARGET [NAME]", Short: "Close events about skipped cleanup or a repeated scheduled run",
		Long: `Most events close by themselves when their cause is gone. Close is for two kinds
that you may have to close by hand: a machine has skipped a cleanup step (a step
with "always"), or it has repeated a scheduled run. Use the command after you
have checked or fixed the machine. It changes nothing on the machine. With NAME,
only that event is closed.

You need the right overlord.events on the machines. The audit log records that
you closed the events.`,
		Example: `  # Close the events of a machine that you have undrained by hand
  dominion events close web1 --reason 'undrained by hand'
  # Close one event on all machines
  dominion events close '*' dominion.cleanup-3fa9c1`,
		Args: cli.Args(1, 2, "a target, and optionally an event name"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		req.Target = words[0]
		if len(words) == 2 {
			req.Name = words[1]
		}
		if slices.Contains(words, "") {
			return cli.Usagef("the target and the event name must not be empty")
		}
		return a.closeEvents(ctx, conn, &req)
	})
	cmd.Flags().StringVar(&req.Reason, "reason", "", "record `TEXT` in the audit log")
	return cmd
}

func (a *app) closeEvents(ctx context.Context, conn *client.Conn, req *apipb.CloseEventsRequest) error {
	resp, err := conn.Cleanup.CloseEvents(ctx, req)
	if err != nil {
		return err
	}
	closed, ways := []document.Event{}, make(map[string]bool)
	for _, e := range resp.GetClosed() {
		closed = append(closed, document.EventOf(e))
		if way := e.GetWay(); way != "" && !ways[way] {
			ways[way] = true
			a.Note("dominion events close: the sub-overlord %s has its own copy of the event, which is still open; "+
				"run this command there too", way)
		}
	}

	if len(closed) == 0 && req.Name != "" {
		return call.Errorf(call.NotFound, "%s has no open event %q; see: dominion events --open", req.Target, req.Name)
	}
	if len(closed) == 0 && a.Output == cli.OutText {
		return a.Text("there was no event to close\n")
	}
	return cli.List(a.App, "closed", closed, []string{"MACHINE", "CLOSED"}, func(e document.Event) []string {
		return []string{e.Machine, e.Name}
	})
}

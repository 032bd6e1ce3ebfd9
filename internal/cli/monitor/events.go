package monitor

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/machine/event"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

func (a *app) eventsCmd() *cobra.Command {
	var (
		req   apipb.EventsRequest
		level string
		since string
	)
	cmd := &cobra.Command{
		Use: "events [TARGET]", Aliases: []string{"event"},
		Short: "Show problems and open alerts, such as offline machines",
		Long: `Events shows the newest events, in order of time. A machine raises an event when
one of its monitoring rules changes to another state: ok, warning, unknown or
critical. The overlord raises an event when a machine is offline. To create
rules, see: dominion rule

Machines below sub-overlords appear as SUB-OVERLORD/MACHINE.`,
		Example: `  # Show what is wrong now
  dominion events --open
  # Show the last hour's critical events
  dominion events 'web*' --since 1h --level critical
  # Follow new events
  dominion events --follow -o jsonl`,
		Args:              cli.Args(0, 1, "at most one target"),
		ValidArgsFunction: a.CompleteTarget,
	}
	limit := a.NewListLimit(cmd, "event", 100)
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if len(words) == 1 {
			req.Target = words[0]
		}
		if level != "" {
			l, err := event.ParseLevel(level)
			if err != nil {
				return cli.Usagef("--level: %v", err)
			}
			req.Level = uint32(l)
		}
		if d, err := input.DurationWithUnit(since); err != nil || d > 0 {
			t, err := cli.ParseSince(since, time.Now())
			if err != nil {
				return err
			}
			req.SinceMs = t.UnixMilli()
		}
		if a.Output == cli.OutJSON && req.Follow {
			return cli.Usagef("--follow cannot be used with -o json; use -o jsonl")
		}
		req.Limit = uint64(limit.RowsToAsk())
		return a.events(ctx, &req, limit)
	})
	f := cmd.Flags()
	f.StringVar(&level, "level", "", "only events of at least this `LEVEL`: warning, unknown or critical")
	f.StringVar(&since, "since", "0", "only events since `TIME`: 2h, 7d, 04:00, 2027-01-05 (default: all that are kept)")
	f.BoolVar(&req.Open, "open", false, "only problems that still exist")
	f.BoolVarP(&req.Follow, "follow", "f", false, "print new events as they come, until Ctrl-C")
	cli.ExcludeFlag(f, &req.Exclude, "machines")
	if err := cmd.RegisterFlagCompletionFunc("level", cobra.FixedCompletions(event.Levels()[1:], cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	cmd.AddCommand(a.eventsCloseCmd())
	return cmd
}

// eventCells returns the event as a table row.
func eventCells(d document.Event, w phrase.Wording) []string {
	where := cmp.Or(cli.ShortTarget(d.Machines), d.Machine)
	if d.Way != "" {
		where = d.Way + "/" + where
	}
	name, text := w.Event(d.Name, d.Text)
	if told := strings.Contains(text, d.Value) || strings.Contains(text, " % full") && strings.HasPrefix(d.Value, "disk["); !told {
		text += " (" + d.Value + ")"
	}
	return []string{phrase.StampOf(d.Time), d.Level.String(), where, name, text}
}

// events lists the events. With --follow it goes on, and reconnects if the overlord goes away.
func (a *app) events(ctx context.Context, req *apipb.EventsRequest, limit *cli.ListLimit) error {
	v := eventView{Follower: a.NewFollower("dominion events"), a: a, req: req, limit: limit}
	if !req.Follow {
		return v.read(ctx)
	}
	return v.Follow(ctx, v.read)
}

// eventView shows events as they come.
type eventView struct {
	order.Follower
	a     *app
	req   *apipb.EventsRequest
	limit *cli.ListLimit
	docs  []document.Event // buffered until the initial list is complete
}

func (v *eventView) read(ctx context.Context) error {
	conn, err := v.a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := conn.Events.Events(ctx, v.req)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	for stream.Receive() {
		v.TellBack()
		if err := v.take(stream.Msg()); err != nil {
			return err
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("list events: %w", err)
	}
	if v.req.Follow {
		return call.Errorf(call.Unavailable, "the overlord closed the stream")
	}
	return nil
}

func (v *eventView) take(m *apipb.EventsResponse) error {
	for _, e := range m.GetEvents() {
		v.req.After = max(v.req.After, e.GetId())
		d := document.EventOf(e)
		if !v.Listed {
			v.docs = append(v.docs, d)
			continue
		}
		if err := v.show(d); err != nil {
			return err
		}
	}
	if m.GetUnknown() != "" && !v.Listed {
		v.a.Note("dominion events: no machine is named %s", m.GetUnknown())
	}
	if m.GetListed() && !v.Listed {
		v.Listed = true
		v.req.SinceMs, v.req.Open, v.req.Limit = 0, false, 0 // after a reconnect, ask for all missed events
		docs := v.docs
		v.docs = nil
		if v.limit.Cuts(len(docs)) {
			docs = docs[len(docs)-v.limit.Rows():]
			defer v.limit.NoteCut()
		}
		if !v.req.Follow {
			if len(docs) == 0 && v.a.Output == cli.OutText {
				v.a.Note("no events")
				return nil
			}
			return cli.List(v.a.App, "events", docs, []string{"TIME", "LEVEL", "MACHINE", "RULE", "WHAT"}, v.formatCells)
		}
		for _, d := range docs {
			if err := v.show(d); err != nil {
				return err
			}
		}
	}
	return v.a.Flush()
}

// formatCells returns an event's row. Its last cell may suggest a command.
func (v *eventView) formatCells(d document.Event) []string {
	cells := eventCells(d, v.a.Wording())
	cells[len(cells)-1] = v.a.AddressHints(cells[len(cells)-1])
	return cells
}

func (v *eventView) show(d document.Event) error {
	if v.a.Output != cli.OutText {
		return v.a.JSONLine(d)
	}
	cells := v.formatCells(d)
	for i := range cells {
		cells[i] = ui.EscapeLine(cells[i])
	}
	how := map[event.Level]string{event.OK: ui.Green, event.Warning: ui.Yellow, event.Unknown: ui.Yellow, event.Critical: ui.Red}[d.Level]
	cells[1] = v.a.Painter().Paint(how, fmt.Sprintf("%-8s", cells[1]))
	return v.a.Write([]byte(strings.Join(cells, "  ") + "\n"))
}

package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

func (a *app) pingCmd() *cobra.Command {
	var flags jobview.JobFlags
	cmd := &cobra.Command{
		Use:   "ping TARGET",
		Short: "Check which machines respond",
		Long: `Ping checks the connection between the overlord and each machine, and shows its
round-trip time. It signs no order and creates no job. To test that a machine
also accepts orders, call the method test.ping.

Each sub-overlord pings its own machines. If a sub-overlord does not answer, its
machines count as unreachable.

-o jsonl prints {"machine", "status", "reason", "result": {"rtt_ms"}} for each
machine. A machine below a sub-overlord also has the key "via".`,
		Example: `  # Check all machines
  dominion ping '*'
  # Leave out the machines below sub-overlords
  dominion ping --delegate=false '*'
  # Wait only a second
  dominion ping 'web[01-20]' -t 1s
  # Print only those that do not answer
  dominion ping '@db' -q
  # Check the Debian machines of a group
  dominion ping '*' --where '"web" in groups && facts.os == "debian"'`,
		Args:              cli.Args(1, 1, "one target, such as web1,web2"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err != nil {
			return err
		}
		if opt.Timeout < 0 {
			return cli.Usagef("--timeout 0: a ping needs a timeout; specify a duration such as 5s")
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		if err := a.ping(ctx, cmd, words[0], opt); err != nil {
			return cli.InterruptedOr(ctx, err)
		}
		return nil
	})
	flags.Register(cmd, "wait `DURATION` for responses (default 5s)")
	registerTreeFlag(cmd)
	cli.QuietFlag(cmd)
	return cmd
}

// pong is the JSON result of a ping.
type pong struct {
	RTT float64 `json:"rtt_ms"`
}

func (a *app) ping(ctx context.Context, cmd *cobra.Command, expr string, opt client.Options) error {
	name := cmd.CommandPath()
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	tree, err := askTreeView(ctx, cmd, conn)
	if err != nil {
		return err
	}
	opt.SetDelegate(tree.whole)
	opt.OnResolve = func(r client.Resolved) {
		order.TellFiltered(func(format string, args ...any) { a.Note(name+": "+format, args...) }, &opt, r)
	}
	c, err := conn.Target(expr, opt)
	if err != nil {
		return err
	}
	pings, err := c.Ping(ctx)
	if err != nil {
		return err
	}
	defer pings.Close()
	v := pingView{a: a, bar: a.Bar(), alive: make(map[string]*aliveMachines)}
	defer v.bar.Clear()
	tellRest := func() {
		for _, hint := range pings.Hints() {
			a.Note("%s: %s", name, hint)
		}
		a.tellFurtherDown(ctx, name, expr, tree)
	}
	for r, err := range pings.Results() {
		if err == nil {
			err = v.result(r, pings.Via(), pings.Counts())
		}
		if call.CodeOf(err) == call.NoMatch {
			tellRest()
		}
		if err != nil {
			return err
		}
	}
	v.bar.Clear()
	defer tellRest()
	return v.end(name, pings.Counts())
}

// pingView shows a ping while it runs.
type pingView struct {
	a       *app
	bar     *ui.Progress
	folder  client.Folder
	alive   map[string]*aliveMachines // The key is the route.
	results []document.Result
}

type aliveMachines struct {
	names []string
	took  []time.Duration
}

func (v *pingView) result(r call.Result, via string, c call.Counts) error {
	status := r.Status()
	if status == call.Answered {
		m := cmp.Or(v.alive[via], &aliveMachines{})
		v.alive[via], m.names, m.took = m, append(m.names, r.Machine), append(m.took, r.Took)
		b, err := json.Marshal(pong{RTT: float64(r.Took.Microseconds()) / 1000})
		if err != nil {
			return err
		}
		r.Output = b
	} else {
		v.folder.Add(&client.Group{Names: []string{r.Machine}, Status: status, Code: r.Code, Detail: r.Detail})
	}
	doc := document.ResultOf(r, status)
	doc.Ran = "" // A ping is no call.
	doc.Via = via
	switch v.a.Output {
	case cli.OutJSON:
		v.results = append(v.results, doc)
	case cli.OutJSONL:
		if err := v.a.JSONLine(doc); err != nil {
			return err
		}
		return v.a.Flush()
	default:
		v.bar.Show(c, "")
	}
	return nil
}

func (v *pingView) end(name string, c call.Counts) error {
	switch v.a.Output {
	case cli.OutJSON:
		slices.SortFunc(v.results, func(x, y document.Result) int { return cmp.Compare(x.Machine, y.Machine) })
		if err := v.a.Document(document.JobResults{Counts: document.CountsOf(c), Results: v.results}); err != nil {
			return err
		}
	case cli.OutJSONL:
		v.a.Note("%s: %s", name, phrase.Counts(c))
	default:
		if v.a.Quiet {
			break
		}
		for _, via := range slices.Sorted(maps.Keys(v.alive)) {
			m := v.alive[via]
			line := pingLine(m.names, m.took, via, v.a.Wording())
			if err := v.a.Text("%s", v.a.Refold(line, m.names)); err != nil {
				return err
			}
		}
	}
	if err := v.a.Flush(); err != nil {
		return err
	}
	return jobview.ExplainIncomplete(c, v.folder.Groups())
}

// pingLine returns "web[01-12] (12): online, 0.2 to 1.4 ms, median 0.3 ms".
func pingLine(names []string, took []time.Duration, via string, w phrase.Wording) string {
	slices.Sort(took)
	ms := func(d time.Duration) string { return fmt.Sprintf("%.3g", float64(d.Microseconds())/1000) }
	who, times := names[0], ms(took[0])+" ms"
	if len(names) > 1 {
		who = fmt.Sprintf("%s (%d)", target.Fold(names), len(names))
		times = fmt.Sprintf("%s to %s ms, median %s ms", ms(took[0]), ms(took[len(took)-1]), ms(took[len(took)/2]))
	}
	if via != "" {
		return fmt.Sprintf("%s: %s via %s, %s\n", who, w.State("alive"), ui.EscapeLine(via), times)
	}
	return fmt.Sprintf("%s: %s, %s\n", who, w.State("alive"), times)
}

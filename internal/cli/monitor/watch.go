package monitor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/gauge"
	"dominion/internal/front/order"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// watchLife is how long machines keep sampling unless they are cancelled. A longer watch orders again.
const watchLife = time.Hour

// watchRetry is the least time between two orders, for when every machine ends its call at once.
const watchRetry = 30 * time.Second

const cancelLimit = 5 * time.Second // timeout for cancelling the job at exit

type watchFlags struct {
	cli.TargetFlags
	interval time.Duration
	count    int
	sort     string
	warn     float64
	critical float64
	delegate cli.DelegateFlags
}

func (a *app) watchCmd() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use: "watch TARGET [METRIC]...", Short: "Show CPU, memory and disk use live",
		Long: `Watch shows metrics of machines until you press Ctrl-C. On a terminal it shows
one row for each machine, and keeps updating it. If the output is not a
terminal, or with -o jsonl or -o csv, it prints one line for each sample of each
machine.

A METRIC is cpu, load, memory, swap, disk, network, processes or uptime. The
default is cpu, memory, load and disk. To select one file system or interface,
add it after a colon, as in disk:/srv. To select one field of a metric, add it
after a dot, as in cpu.iowait, disk:/.free_bytes or network:eth0.sent_bytes.
Without a colon, disk and network show the highest value among all file systems
or interfaces. To list the fields, run: dominion modules metric.read`,
		Example: `  # Watch the web servers
  dominion watch 'web*'
  # Choose the metrics, and sort by one
  dominion watch '@db' cpu.iowait load disk:/srv --sort disk:/srv
  # Take one sample as JSON lines
  dominion watch '*' memory --count 1 -o jsonl`,
		Args:              cli.Args(1, -1, "a target, and metrics"),
		ValidArgsFunction: a.completeWatch,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		v, err := a.newWatchView(cmd, &f, words)
		if err != nil {
			return err
		}
		return v.run(ctx)
	})
	f.TargetFlags.Register(cmd)
	f.delegate.Register(cmd)
	fl := cmd.Flags()
	fl.DurationVar(&f.interval, "interval", 2*time.Second, "take a sample every `DURATION`")
	fl.IntVar(&f.count, "count", 0, "stop after `N` samples (default: at Ctrl-C)")
	fl.StringVar(&f.sort, "sort", "", "sort by `METRIC`, highest first; -METRIC reverses the order (default name)")
	fl.Float64Var(&f.warn, "warn", 80, "show values of `PERCENT` or more in yellow")
	fl.Float64Var(&f.critical, "critical", 90, "show values of `PERCENT` or more in red")
	return cmd
}

// newWatchView validates the flags and figures, and returns their view.
func (a *app) newWatchView(cmd *cobra.Command, f *watchFlags, words []string) (*watchView, error) {
	switch {
	case a.Output == cli.OutJSON && !a.CSV:
		return nil, cli.Usagef("watch does not support -o json; use -o jsonl or -o csv")
	case f.interval < 200*time.Millisecond || f.interval > time.Hour:
		return nil, cli.Usagef("--interval %s: expected a duration from 200ms to 1h", f.interval)
	case f.count < 0 || f.count == 0 && cmd.Flags().Changed("count"):
		return nil, cli.Usagef("--count %d: the number of samples must be at least 1", f.count)
	}
	figures := words[1:]
	if len(figures) == 0 {
		figures = []string{"cpu", "memory", "load", "disk"}
	}
	v := &watchView{watchFlags: f, a: a, name: cmd.CommandPath(), target: words[0], rows: make(map[string]*watchRow)}
	for _, w := range figures {
		c, err := gauge.Parse(w)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		v.columns = append(v.columns, c)
	}
	if by := strings.TrimPrefix(f.sort, "-"); by != "" && by != "name" {
		c, err := gauge.Parse(by)
		if err != nil {
			return nil, cli.Usagef("--sort: %v", err)
		}
		v.by = &c
	}
	opt := client.Options{Timeout: -1, Stream: true}
	err := f.Set(cmd, &opt)
	if err == nil {
		err = f.delegate.Set(cmd, &opt)
	}
	v.opt = opt
	return v, err
}

// run orders the figures and shows them until the user quits or --count is reached.
func (v *watchView) run(ctx context.Context) error {
	left, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	pipe := make(chan os.Signal, 1) // A closed pipe must fail a write, so that the job is still cancelled.
	signal.Notify(pipe, syscall.SIGPIPE)
	defer signal.Stop(pipe)

	r := order.Request{Target: v.target, Method: "metric.watch", Options: v.opt}
	v.ordering = jobview.NewOrdering(v.a.App, v.name, new(jobview.OrderFlags), r)
	if err := v.ordering.Connect(left); err != nil {
		return cli.InterruptedOr(left, err)
	}
	defer v.ordering.Sender.Conn.Close()
	for done := 0; ; {
		looks := max(int(watchLife/v.interval), 1)
		if v.count > 0 {
			looks = min(looks, v.count-done)
		}
		next := time.Now().Add(watchRetry)
		if err := v.watchJob(ctx, left, looks); err != nil {
			return err
		}
		if done += looks; v.count > 0 && done >= v.count {
			return v.verdict()
		}
		if await.Sleep(left, time.Until(next)) != nil {
			return cli.ErrInterrupted
		}
	}
}

// arguments returns the arguments of metric.watch.
func (v *watchView) arguments(looks int) ([]byte, error) {
	var names []string
	for _, c := range v.columns {
		names = append(names, c.Asked)
	}
	if v.by != nil {
		names = append(names, v.by.Asked)
	}
	return callargs.Encode(map[string]any{
		"names": names, "interval": v.interval.String(), "for": (time.Duration(looks) * v.interval).String(),
	})
}

// watchJob sends one order and shows its job until the job ends or the user quits.
func (v *watchView) watchJob(ctx, left context.Context, looks int) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	ordered := context.AfterFunc(left, leave)
	v.ordering.Request.Arguments = func(module.Schema) ([]byte, error) { return v.arguments(looks) }
	out, err := v.ordering.Send(ctx)
	ordered()
	if e, ok := errors.AsType[*client.JobError](err); ok && e.What == client.Ordering && left.Err() != nil {
		return v.withdraw(ctx, func(last context.Context) (client.Cancelled, error) { return v.cancelInFlight(last, e.ID) })
	}
	if err != nil {
		return cli.InterruptedOr(left, err)
	}
	job := out.Job
	defer job.Close()
	news := make(chan gauge.Update, 64) // buffered, so that reading goes on during a redraw
	go func() {
		defer close(news)
		gauge.Read(job, func(n gauge.Update) bool {
			select {
			case news <- n:
				return true
			case <-ctx.Done():
				return false
			}
		})
	}()
	defer func() {
		leave() // ends the events
		for range news {
		}
	}()
	tick := time.NewTicker(max(v.interval/2, 200*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case n, open := <-news:
			if !open {
				return v.draw(true)
			}
			if n.Err != nil {
				return n.Err
			}
			err = v.take(n)
		case <-tick.C:
			err = v.draw(false)
		case <-left.Done():
			return v.withdraw(ctx, job.Cancel)
		}
		if err != nil {
			_ = v.withdraw(ctx, job.Cancel) // It reports its own failure.
			if errors.Is(err, syscall.EPIPE) {
				return cli.QuietExit(128 + int(syscall.SIGPIPE))
			}
			return err
		}
	}
}

// withdraw stops the sampling on the machines after the user has quit.
func (v *watchView) withdraw(ctx context.Context, cancel func(context.Context) (client.Cancelled, error)) error {
	last, done := context.WithTimeout(context.WithoutCancel(ctx), cancelLimit)
	defer done()
	if _, err := cancel(last); err != nil && call.CodeOf(err) != call.NotFound {
		v.a.Note("%s: cannot stop the sampling, so the machines may continue for up to %s: %v", v.name, watchLife, err)
	}
	return cli.ErrInterrupted
}

// cancelInFlight cancels a job whose order was in flight when the user quit. It retries, because the order may not
// have reached the overlord yet.
func (v *watchView) cancelInFlight(ctx context.Context, id call.JobID) (client.Cancelled, error) {
	for tries := 1; ; tries++ {
		c, err := v.ordering.Sender.Conn.CancelJob(ctx, id)
		if call.CodeOf(err) != call.NotFound || tries == 4 {
			return c, err
		}
		if await.Sleep(ctx, 100*time.Millisecond) != nil {
			return c, err
		}
	}
}

// verdict returns an error if the watch failed on any machine.
func (v *watchView) verdict() error {
	var silent int
	for _, r := range v.rows {
		if r.failed != "" {
			silent++
		}
	}
	if silent == 0 {
		return nil
	}
	return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf("%d of %s sent no samples, or stopped early", silent, phrase.Plural(len(v.rows), "machine")))
}

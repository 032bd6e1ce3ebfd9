package jobview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/modules/logs"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

const (
	readerPoll = 250 * time.Millisecond
	cancelWait = 10 * time.Second
)

var errReaderLeft = errors.New("standard output was closed")

// checkFollow refuses the flags that contradict --follow.
func checkFollow(a *cli.App, cmd *cobra.Command) error {
	if a.Output != cli.OutText {
		return cli.Usagef("--follow cannot be used with -o %s", a.Output)
	}
	for _, name := range []string{"async", "fold", "quiet", "diff", "sort", "live"} {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() != "false" {
			return cli.Usagef("--follow cannot be used with --%s", name)
		}
	}
	return nil
}

// PrepareFollow makes an order print its output as it comes, for as long as somebody reads it.
func (o *Ordering) PrepareFollow(cmd *cobra.Command) error {
	v, a, opt := o.View, o.View.App, &o.Request.Options
	isCommand := strings.HasPrefix(o.Request.Method, "command.")
	if !isCommand && !isLogMethod(o.Request.Method) {
		return cli.Usagef("--follow works only with log.tail, log.journal and commands; for %s, use --live",
			o.Request.Method)
	}
	if isCommand && cmd.Name() != "script" && cmd.ArgsLenAtDash() < 0 { // "rm -f x" must not become "rm x".
		return cli.Usagef("-f or --follow may be meant for the remote command; put -- before the command")
	}

	v.isFollowing, opt.Stream = true, true
	if !v.Raw {
		v.Live = NewLiveWriter(a.Stdout, a.Stderr, a.Painter())
		opt.Recent, opt.OnScreen = isCommand, a.OutTerm
	}
	if opt.Timeout == 0 {
		opt.Timeout = -1
	}
	return checkFollow(a, cmd)
}

// AddFollowField makes a log method follow for as long as it can, unless its arguments have a time.
func (o *Ordering) AddFollowField(args []byte) ([]byte, error) {
	if !o.View.isFollowing || !isLogMethod(o.Request.Method) {
		return args, nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(args, &fields); err != nil || fields == nil {
		return nil, cli.Usagef("the arguments are not a JSON object")
	}
	if fields["follow"] != nil {
		return args, nil
	}

	o.isEndless = true
	fields["follow"] = fmt.Appendf(nil, "%q", logs.LongestFollow)
	return json.Marshal(fields)
}

// watchReader calls leave when the pipe or terminal on standard output is closed. A write would find that out too,
// but a log may be quiet for hours.
func watchReader(ctx context.Context, a *cli.App, leave context.CancelCauseFunc) (stop func()) {
	hangup := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // nohup must keep working.
		signal.Notify(hangup, syscall.SIGHUP)
	}

	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for await.Sleep(ctx, readerPoll) == nil {
			if len(hangup) > 0 || pollFile(a.OutFile, unix.POLLOUT)&(unix.POLLERR|unix.POLLHUP) != 0 {
				leave(errReaderLeft)
				return
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
		signal.Stop(hangup)
	}
}

// pollFile returns the events that a file has now.
func pollFile(f *os.File, events int16) int16 {
	asked := []unix.PollFd{{Fd: int32(f.Fd()), Events: events}}
	if _, err := unix.Poll(asked, 0); err != nil {
		return 0
	}
	return asked[0].Revents
}

// tellFailure names failed machines at once, because the others may be followed for hours.
func (v *View) tellFailure(job *client.Job, g *client.Group) {
	if v.isFollowing && g.Code != call.OK && g.Code != call.Cancelled && job.Counts().Done() < job.Targeted() {
		v.Tell("%s: %s", phrase.ReadableNames(g.Names), g.Detail)
	}
}

// endFollow cancels a followed job that would go on without a reader. err is what ended the reading.
func (o *Ordering) endFollow(ctx context.Context, job *client.Job, err error) error {
	if err == nil && o.isEndless {
		return errors.New("a log can be followed for at most 24 hours; run the command again")
	}
	if err != nil && errors.Is(context.Cause(ctx), errReaderLeft) || isClosedPipe(err) {
		err = cli.QuietExit(cli.ExitClosedPipe)
	} else if err != nil && ctx.Err() != nil {
		err = cli.ExitWith(cli.ExitInterrupted, fmt.Sprintf("interrupted; cancelled job %s", job.ID))
	}
	if job.Counts().Done() == job.Targeted() {
		return err
	}

	last, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelWait)
	defer stop()
	if _, failure := job.Cancel(last); failure != nil {
		return fmt.Errorf("%s; the job may still be running; stop it with: dominion job cancel %s",
			call.DetailOf(failure), job.ID)
	}
	return err
}

// SurviveBrokenPipes makes a write to a closed standard output fail, so that the command can end its stream.
// Otherwise SIGPIPE would kill it.
func SurviveBrokenPipes() (undo func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGPIPE)
	return func() { signal.Stop(ignored) }
}

package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/deploy/install/ssh"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

// installView shows the progress and the results of dominion install.
type installView struct {
	a         *app
	bar       *ui.Progress
	interrupt func() // ends the run, as Ctrl-C does

	screen sync.Mutex // held while the progress line or a prompt is written

	mu    sync.Mutex // guards started and result of the hosts
	hosts []*installHost
}

// update changes a host while the progress line runs.
func (v *installView) update(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change()
}

// showProgress keeps the progress line current until stop is called.
func (v *installView) showProgress(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var ticker sync.WaitGroup
	ticker.Go(func() {
		for range await.Ticks(ctx, 200*time.Millisecond) {
			v.screen.Lock()
			v.bar.ShowText(v.progress())
			v.screen.Unlock()
		}
	})
	return func() {
		cancel()
		ticker.Wait()
		v.bar.Clear()
	}
}

// progress returns "12/50: 11 connected, 1 failed; working on web[13-44]".
func (v *installView) progress() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	var c call.Counts
	var working []string
	for _, h := range v.hosts {
		if c.Add(h.result.Status, 1); h.started && h.result.Status == 0 {
			working = append(working, h.Name)
		}
	}
	return fmt.Sprintf("%d/%d: %d connected, %d failed; working on %s",
		c.Done(), len(v.hosts), c.Answered, c.Done()-c.Answered, phrase.ReadableNames(working))
}

// askPassword reads the sudo password from the terminal, without echo.
func (v *installView) askPassword(ctx context.Context, machine string, again bool) (string, error) {
	v.screen.Lock()
	defer v.screen.Unlock()
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	v.bar.Clear()
	prompt := "sudo password for " + machine + " and the other machines: "
	if again {
		prompt = "Wrong password. Try again: "
	}
	fd := int(v.a.Stdin.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return "", fmt.Errorf("read the sudo password: %w", err)
	}
	defer func() { _ = term.Restore(fd, before) }() // it fails only without a terminal
	screen := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{v.a.Stdin, v.a.Stderr}, "")
	typed := make(chan string, 1)
	go func() { // after a signal it stays blocked until the program ends, because a read cannot be cancelled
		if text, err := screen.ReadPassword(prompt); err == nil {
			typed <- text
		} else { // Ctrl-C or Ctrl-D
			fmt.Fprint(v.a.Stderr, "\r\n")
			v.interrupt()
		}
	}()
	select {
	case text := <-typed:
		return text, nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// installResultDoc is the JSON form of one machine's result.
type installResultDoc struct {
	Machine    string `json:"machine"`
	Status     string `json:"status"` // answered: the agent is connected
	Reason     string `json:"reason"`
	Changed    bool   `json:"changed"`
	NewHostKey bool   `json:"new_host_key"`
}

// show prints the results. groups were updated, and groupErr tells about the others.
func (v *installView) show(groups []string, groupErr error) error {
	counts := call.Counts{Targeted: len(v.hosts)}
	var docs []installResultDoc
	var newKeys []string
	for _, h := range v.hosts {
		r := h.result
		counts.Add(r.Status, 1)
		docs = append(docs, installResultDoc{h.Name, r.Status.String(), r.Reason, r.Changed, r.NewHostKey})
		if r.NewHostKey {
			newKeys = append(newKeys, h.Name)
		}
	}
	folded := v.fold()
	var err error
	switch {
	case v.a.Output == cli.OutText:
		for _, g := range folded {
			text := jobview.RenderGroup(g, installOutput, v.a.Painter(), v.a.Wording())
			err = errors.Join(err, v.a.Write([]byte(v.a.Refold(text, g.Names))))
		}
		if len(groups) > 0 {
			v.a.Note("groups: @%s", strings.Join(groups, " @"))
		}
	case v.a.Output == cli.OutJSON && !v.a.CSV:
		err = v.a.Document(map[string]any{"counts": document.CountsOf(counts), "results": docs, "groups": append([]string{}, groups...)})
	default:
		err = cli.List(v.a.App, "results", docs, nil, nil)
	}
	if len(newKeys) > 0 {
		v.a.Note("dominion install: ssh accepted new host keys for %s", phrase.ReadableNames(newKeys))
	}
	if groupErr != nil {
		v.a.Note("dominion install: %v", groupErr)
	}
	switch {
	case err != nil:
		return err
	case counts.Answered < counts.Targeted:
		return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf("%d of %s did not join the fleet; fix the causes, "+
			"then run this again",
			counts.Targeted-counts.Answered, phrase.Plural(counts.Targeted, "machine")))
	case groupErr != nil:
		return cli.QuietExit(cli.ExitFailed)
	}
	return nil
}

// fold groups the machines with equal results, successes first. The output of a success is plain text.
func (v *installView) fold() []*client.Group {
	var groups []*client.Group
	byResult := map[ssh.Result]*client.Group{}
	for _, h := range v.hosts {
		r := h.result
		r.NewHostKey = false
		if byResult[r] == nil {
			g := &client.Group{Status: r.Status, Code: call.Failed, Detail: r.Reason}
			if r.Status == call.Answered {
				g.Output = []byte(map[bool]string{true: "installed", false: "already installed"}[r.Changed])
			}
			byResult[r], groups = g, append(groups, g)
		}
		byResult[r].Names = append(byResult[r].Names, h.Name)
	}
	slices.SortStableFunc(groups, func(a, b *client.Group) int { return int(a.Status) - int(b.Status) })
	return groups
}

func installOutput(text []byte) []string {
	if len(text) == 0 {
		return nil
	}
	return []string{string(text)}
}

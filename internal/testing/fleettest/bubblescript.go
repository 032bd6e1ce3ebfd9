package fleettest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
	"dominion/internal/sys/turn"
)

// Script is a shell command that the agents of a [Bubble] play without a process, so that time can pass while it runs.
// It records where it ran, and prints "done" at its end.
type Script struct {
	Line string // Line is the shell code for an order or a step. A real shell would fail with it.
	Lock string // Lock names a thing whose lock the script takes before it runs. It may be empty.
	// Work, if set, is called at the start of each run, and may take time. The run fails if it returns false.
	Work func(machine string) bool

	released chan struct{}
	takes    time.Duration // takes is zero unless the script finishes by itself after that time.

	mu          sync.Mutex
	runs, stops []string
	starts      []time.Time
}

// NewScript returns a script that ends at once.
func (b *Bubble) NewScript(name string) *Script {
	s := b.NewHeldScript(name)
	s.Release()
	return s
}

// NewHeldScript returns a script that runs until it is released or stopped.
func (b *Bubble) NewHeldScript(name string) *Script {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &Script{Line: fmt.Sprintf("echo %s %d; exit 97", name, len(b.scripts)), released: make(chan struct{})}
	b.scripts[s.Line] = s
	return s
}

// NewSlowScript returns a script of which each run takes some time.
func (b *Bubble) NewSlowScript(name string, takes time.Duration) *Script {
	s := b.NewHeldScript(name)
	s.takes = takes
	return s
}

// Starts returns the times at which the runs began.
func (s *Script) Starts() []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.starts)
}

// noteStart records a run. The channel is nil unless the script is slow, and then tells when the run is over.
func (s *Script) noteStart(h *Host) (finished <-chan time.Time) {
	s.addEntry(&s.runs, h)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starts = append(s.starts, time.Now())
	if s.takes == 0 {
		return nil
	}
	return time.After(s.takes)
}

// Release lets all present and future runs of a held script finish. Call it once.
func (s *Script) Release() { close(s.released) }

// Runs has an entry for each run that has begun: the last part of the agent's state directory. It is sorted.
func (s *Script) Runs() []string { return s.sortEntries(&s.runs) }

// Stops is Runs for the runs that their agent has stopped.
func (s *Script) Stops() []string { return s.sortEntries(&s.stops) }

func (s *Script) sortEntries(list *[]string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(*list))
}

func (s *Script) addEntry(list *[]string, h *Host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, filepath.Base(h.dir))
}

func (b *Bubble) findScript(c process.Command) *Script {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.scripts[strings.TrimPrefix(c.Args[len(c.Args)-1], "set -e; ")]
}

var errKilled = errors.New("the test has killed this daemon")

// Plays implements process.Simulator. A daemon that was killed starts no real program either.
func (d *hostedDaemon) Plays(c process.Command) bool {
	return await.Closed(d.killed) || d.host.bubble.findScript(c) != nil
}

// Run implements process.Simulator.
func (d *hostedDaemon) Run(ctx context.Context, c process.Command) (*process.Result, error) {
	if await.Closed(d.killed) {
		return nil, errKilled
	}

	s := d.host.bubble.findScript(c)
	if s.Lock != "" {
		unlock, err := turn.Lock(ctx, s.Lock)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}

	finished := s.noteStart(d.host)
	if s.Work != nil && !s.Work(filepath.Base(d.host.dir)) {
		return &process.Result{Exit: 1}, errors.New("exit 1")
	}
	select {
	case <-finished:
	case <-s.released:
	case <-d.killed:
		time.Sleep(time.Millisecond) // The agent stops first, or it would start the next call of its queue.
		return nil, errKilled
	case <-ctx.Done():
		s.addEntry(&s.stops, d.host)
		stopped := &process.Result{Exit: 143, Signal: "SIGTERM"}
		return stopped, fmt.Errorf("stopped, killed by SIGTERM: %w", context.Cause(ctx))
	}

	r := new(process.Result)
	r.Stdout.Max = c.KeepStdout
	io.WriteString(&r.Stdout, "done\n")
	if c.Stdout != nil {
		io.WriteString(c.Stdout, "done\n")
	}
	return r, nil
}

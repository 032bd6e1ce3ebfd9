package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/target"
)

const (
	maxKeptOutput = 32 << 20 // The console keeps this many bytes of one job's outputs.
	maxRecentJob  = 200      // The running commands of a larger job show no output.
	recentBytes   = 2 << 10  // This much of a running command's output is kept.
	catchUpLimit  = 2 * time.Second
)

// jobResults gathers the results of one job.
type jobResults struct {
	conn     *client.Conn
	info     client.JobInfo // It is the job at the time of the first look.
	caughtUp chan struct{}  // It is closed when the results of that time are here, or cannot come.

	mu     sync.Mutex
	folder client.Folder
	kept   map[[sha256.Size]byte]bool // These are the digests of the outputs in folder.
	bytes  int
	recent map[string][]byte
	err    error
}

func (j *jobResults) work(ctx context.Context) error {
	caughtUp := sync.OnceFunc(func() { close(j.caughtUp) })
	defer caughtUp()
	recent := j.info.Open() && strings.HasPrefix(j.info.Method, "command.") && j.info.Counts.Targeted <= maxRecentJob
	recent = recent || j.info.Open() && j.info.Method == client.MethodSteps
	job, err := j.conn.Watch(ctx, j.info.ID, client.WatchOptions{Recent: recent, Reconnect: -1})
	if err == nil {
		defer job.Close()
		if j.info.Counts.Done() == 0 {
			caughtUp()
		}
		_, err = order.Follow(job, func(e client.Event) error {
			if j.take(e); job.Counts().Done() >= j.info.Counts.Done() {
				caughtUp()
			}
			return nil
		})
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.err = err
	return err
}

func (j *jobResults) take(e client.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch e := e.(type) {
	case *client.Recent:
		text := append(j.recent[e.Machine], e.Data...)
		if len(text) > recentBytes {
			text = bytes.Clone(document.FromLineStart(text[len(text)-recentBytes:]))
		}
		j.recent[e.Machine] = text
	case *client.NoRecent:
		if j.info.Method != client.MethodSteps { // A machine that reboots stays at its step.
			j.recent[target.Readable(e.Machines)] = []byte("(" + e.Reason + ")")
		}
	case *client.Group:
		g, digest := *e, sha256.Sum256(e.Output)
		if !j.kept[digest] && j.bytes+len(g.Output) <= maxKeptOutput {
			j.kept[digest], j.bytes = true, j.bytes+len(g.Output)
		}
		if !j.kept[digest] && len(g.Output) > 0 {
			g.Output = fmt.Appendf(nil, `"The job has too much output for one page; use Full output (%x)."`, digest[:4])
		}
		for _, part := range g.SplitUnproven(e.Output) {
			j.folder.Add(part)
		}
		for _, name := range g.Names {
			delete(j.recent, name)
		}
	}
}

// readResults returns the groups of a job's results, and the last output of the commands that still run.
func (c *Console) readResults(ctx context.Context, info *client.JobInfo) ([]client.Group, map[string][]byte, error) {
	if document.IsOpenRun(info) {
		groups, err := c.readOpenRun(ctx, info.ID)
		return groups, nil, err
	}
	j, err := c.jobs.look(c, fmt.Sprint(info.ID, info.Dropped), &jobResults{
		conn: c.conn, info: *info, caughtUp: make(chan struct{}),
		kept: make(map[[sha256.Size]byte]bool), recent: make(map[string][]byte),
	})
	if err != nil {
		return nil, nil, err
	}
	select {
	case <-j.caughtUp:
	case <-time.After(catchUpLimit):
	case <-ctx.Done():
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return copyGroups(j.folder.Groups()), maps.Clone(j.recent), j.err
}

// readOpenRun returns the results that a scheduled run has so far.
func (c *Console) readOpenRun(ctx context.Context, id call.JobID) ([]client.Group, error) {
	job, err := c.conn.Watch(ctx, id, client.WatchOptions{Now: true, Reconnect: -1})
	if err != nil {
		return nil, err
	}
	return gatherGroups(job)
}

// gatherGroups reads a job's events to their end, and closes it.
func gatherGroups(job *client.Job) ([]client.Group, error) {
	defer job.Close()
	results := jobResults{kept: make(map[[sha256.Size]byte]bool)}
	_, err := order.Follow(job, func(e client.Event) error { results.take(e); return nil })
	return copyGroups(results.folder.Groups()), err
}

func copyGroups(groups []*client.Group) []client.Group {
	copies := make([]client.Group, len(groups))
	for i, g := range groups {
		copies[i] = *g
		copies[i].Names = slices.Clone(g.Names)
	}
	return copies
}

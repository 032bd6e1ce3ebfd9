package funcd

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"dominion/internal/func/xmlrpc"
)

// Limits on background calls and their retention.
const (
	jobKeep    = time.Hour // after their end, as Func did
	maxJobs    = 10_000    // including finished ones
	maxOpen    = 1024      // unfinished ones
	maxOwned   = 256       // unfinished ones of one identity
	maxResults = 64 << 20  // bytes of results; the oldest are dropped
)

// States of a job, as jobs.job_status returns them.
const (
	jobRunning  = 0
	jobFinished = 1
	jobLost     = 2 // the job is unknown
)

// jobs holds the background calls in memory. A restart loses them, but the machine's log keeps their
// records.
type jobs struct {
	now func() time.Time

	mu    sync.Mutex
	byID  map[string]*job
	ended []*job // the oldest first
	open  map[string]int
	total int   // of open
	last  int64 // microseconds of the newest id
	held  int   // bytes of results
}

// job is one call in the background.
type job struct {
	id    string
	owner string // the caller's identity; nobody else can see the job
	log   *JobLog

	// Guarded by jobs.mu.
	done  bool
	at    time.Time // of its end
	value any
	size  int
}

// add creates a job. It fails if too many are running.
func (j *jobs) add(owner string) (*job, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := j.now()
	j.forget(now)
	switch {
	case j.total >= maxOpen:
		return nil, Raise("busy: %d background calls are still running on this machine", j.total)
	case j.open[owner] >= maxOwned:
		return nil, Raise("busy: %d background calls from %s are still running on this machine", j.open[owner], owner)
	}
	if j.byID == nil {
		j.byID, j.open = make(map[string]*job), make(map[string]int)
	}
	// Func's form: the time with microseconds, then where it runs. Programs parse the time.
	j.last = max(now.UnixMicro(), j.last+1)
	id := fmt.Sprintf("%d.%06d-minion", j.last/1e6, j.last%1e6)
	n := &job{id: id, owner: owner, log: &JobLog{id: id, now: j.now}}
	j.byID[id] = n
	j.open[owner]++
	j.total++
	return n, nil
}

// end stores a job's value, which takes size bytes.
func (j *jobs) end(n *job, value any, size int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n.done, n.at, n.value, n.size = true, j.now(), value, size
	if j.open[n.owner]--; j.open[n.owner] == 0 {
		delete(j.open, n.owner)
	}
	j.total--
	j.held += size
	j.ended = append(j.ended, n)
	j.forget(n.at)
}

// forget drops expired jobs, and the oldest ones beyond the limits. The caller holds j.mu.
func (j *jobs) forget(now time.Time) {
	for len(j.ended) > 0 {
		oldest := j.ended[0]
		if now.Sub(oldest.at) < jobKeep && j.held <= maxResults && len(j.byID) <= maxJobs {
			return
		}
		j.ended[0] = nil
		j.ended = j.ended[1:]
		j.held -= oldest.size
		delete(j.byID, oldest.id)
	}
}

// find returns the job with this id if it belongs to owner, or else nil.
func (j *jobs) find(owner, id string) *job {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.forget(j.now())
	if n := j.byID[id]; n != nil && n.owner == owner {
		return n
	}
	return nil
}

// status is jobs.job_status.
func (j *jobs) status(owner, id string) []any {
	n := j.find(owner, id)
	if n == nil {
		return []any{jobLost, 0}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !n.done {
		return []any{jobRunning, -1}
	}
	return []any{jobFinished, n.value}
}

// Limits of a JobLog.
const (
	logLines = 50   // that are kept
	logLine  = 1024 // bytes of one
)

// JobLog holds the newest lines and the progress of a background call. A nil JobLog discards everything.
type JobLog struct {
	id  string
	now func() time.Time

	mu           sync.Mutex
	lines        []string
	current, all int
}

// Info adds a line.
func (l *JobLog) Info(format string, args ...any) {
	if l == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if len(text) > logLine {
		text = text[:logLine]
	}
	line := l.now().Format("2006-01-02 15:04:05,000") + " - " + l.id + " - INFO - " + strings.ToValidUTF8(text, "\ufffd")
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lines = append(l.lines, line); len(l.lines) > logLines {
		l.lines = append(l.lines[:0], l.lines[1:]...)
	}
}

// progressLine is Func's report of progress. A site's Func module writes it to its live output.
const progressLine = "Progress report %d/%d completed"

// Progress records that current of all steps are done.
func (l *JobLog) Progress(current, all int) {
	if l == nil {
		return
	}
	l.Info(progressLine, current, all)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current, l.all = current, all
}

// tail is jobs.tail_output: the lines, and an empty error text.
func (l *JobLog) tail() []any {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := ""
	if len(l.lines) > 0 {
		text = strings.Join(l.lines, "\n") + "\n"
	}
	return []any{xmlrpc.Text(text), ""}
}

func (l *JobLog) progress() []any {
	l.mu.Lock()
	defer l.mu.Unlock()
	return []any{l.current, l.all}
}

// writer returns a writer that splits live output into log lines.
func (l *JobLog) writer() *lineWriter { return &lineWriter{log: l} }

type lineWriter struct {
	log *JobLog
	buf []byte // of an unfinished line
}

var _ io.Writer = (*lineWriter)(nil)

// Write implements io.Writer. It never blocks and never fails.
func (w *lineWriter) Write(p []byte) (int, error) {
	n := len(p)
	for {
		line, rest, found := bytes.Cut(p, []byte("\n"))
		if room := logLine - len(w.buf); room > 0 {
			w.buf = append(w.buf, line[:min(len(line), room)]...)
		}
		if !found {
			return n, nil
		}
		w.flush()
		p = rest
	}
}

// flush ends the line.
func (w *lineWriter) flush() {
	var current, all int
	if _, err := fmt.Sscanf(string(w.buf), progressLine, &current, &all); err == nil {
		w.log.Progress(current, all)
	} else if len(w.buf) > 0 {
		w.log.Info("%s", w.buf)
	}
	w.buf = w.buf[:0]
}

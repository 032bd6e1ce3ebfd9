package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/wire/stream"
	"dominion/internal/work/journal"
)

// maxListed is the number of jobs that a message names.
const maxListed = 5

// Patience says how an upgrade treats the other jobs of its machine.
type Patience struct {
	Wait       time.Duration // They have so long to end.
	EndStreams bool          // After Wait, terminals and tunnels are no reason to fail.
}

// OtherJob is a job that keeps a machine busy.
type OtherJob struct {
	ID       call.JobID
	Method   string
	Operator string // It is empty if only the journal knows the job.
}

func (j OtherJob) isStream() bool { return stream.Opens(j.Method) }

// Blocking returns the jobs that stop the upgrade. late says that the wait is over.
func (p Patience) Blocking(jobs []OtherJob, late bool) []OtherJob {
	return slices.DeleteFunc(jobs, func(j OtherJob) bool { return late && p.EndStreams && j.isStream() })
}

// listJobs names the oldest jobs with their kinds and operators.
func listJobs(jobs []OtherJob) string {
	slices.SortFunc(jobs, func(a, b OtherJob) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	var names []string
	for _, j := range jobs[:min(len(jobs), maxListed)] {
		kind := j.Method
		switch j.Method {
		case stream.MethodTerminal:
			kind = "a terminal"
		case stream.MethodTunnel:
			kind = "a tunnel"
		}
		if j.Operator != "" {
			kind += " of operator/" + j.Operator
		}
		names = append(names, fmt.Sprintf("%s (job %s)", kind, j.ID))
	}
	if len(jobs) > maxListed {
		names = append(names, fmt.Sprintf("and %d more", len(jobs)-maxListed))
	}
	return strings.Join(names, ", ")
}

// StillBusy returns the error for an agent whose other jobs have not ended in time.
func (p Patience) StillBusy(jobs []OtherJob) error {
	var advice []string
	if slices.ContainsFunc(jobs, OtherJob.isStream) {
		advice = append(advice, "--end-streams ends terminals and tunnels")
	}
	if slices.ContainsFunc(jobs, func(j OtherJob) bool { return !j.isStream() }) {
		advice = append(advice, "see dominion job list, or raise --wait-idle")
	}
	return fmt.Errorf("other jobs still run after %s: %s; %s", p.Wait, listJobs(jobs), strings.Join(advice, "; "))
}

// ListWork names the running jobs in an agent's state directory, except terminals and tunnels, which may never end.
func ListWork(state string) (string, error) {
	methods, err := journal.Unfinished(filepath.Join(state, "journal"))
	var jobs []OtherJob
	for id, method := range methods {
		if !stream.Opens(method) {
			jobs = append(jobs, OtherJob{ID: id, Method: method})
		}
	}

	// The runs of schedules are not in the journal.
	trails, _ := os.ReadDir(filepath.Join(state, "steps")) // The first list creates it.
	for _, trail := range trails {
		id, err := call.ParseJobID(trail.Name())
		if err == nil && !slices.ContainsFunc(jobs, func(j OtherJob) bool { return j.ID == id }) {
			jobs = append(jobs, OtherJob{ID: id, Method: "a schedule"})
		}
	}
	return listJobs(jobs), err
}

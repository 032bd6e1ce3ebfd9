package document

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/schedules"
	"dominion/rollout"
	"dominion/target"
)

// JobSummary is the JSON form of a job in a list.
type JobSummary struct {
	Job       string     `json:"job"`
	Created   *time.Time `json:"created"`
	Operator  string     `json:"operator"`
	Method    string     `json:"method"`
	Target    string     `json:"target"`
	State     string     `json:"state"` // open, cancelling, done, incomplete, cancelled
	Counts    Counts     `json:"counts"`
	Expires   *time.Time `json:"expires"` // no call starts after it
	Cancelled *time.Time `json:"cancelled,omitempty"`
	Closed    *time.Time `json:"closed,omitempty"`
	Reason    string     `json:"reason,omitempty"`    // why it ended early, or who answered for others
	Waits     bool       `json:"waits,omitempty"`     // machines that are away get the order when they return
	Delegated bool       `json:"delegated,omitempty"` // routed by the map
	Line      string     `json:"line,omitempty"`      // what was ordered, secrets masked
	Comment   string     `json:"comment,omitempty"`
	Digest    string     `json:"args_digest,omitempty"`
	Starts    *time.Time `json:"starts,omitempty"` // of an order with --at
	Late      int        `json:"late,omitempty"`   // results that came after their machines were given up

	// Login is the account from which root gave the order, as with sudo. A list lacks it.
	Login string `json:"login,omitempty" csv:"optional"`

	// Outcome is set only in the list of one machine: ok, failed, unreachable, skipped, pending or unknown.
	Outcome string `json:"outcome,omitempty" csv:"optional"`
}

// JobSummaryOf converts a job for a list.
func JobSummaryOf(i *client.JobInfo) JobSummary {
	return JobSummary{
		Job: i.ID.String(), Created: Time(i.Created), Operator: i.Operator, Method: i.Method, Target: i.Target, State: JobState(i),
		Counts: CountsOf(i.Counts), Expires: Time(i.Expires), Cancelled: Time(i.Cancelled), Closed: Time(i.Closed), Reason: i.Reason, Waits: i.Wait, Delegated: i.Delegate,
		Line: i.Line, Comment: i.Comment, Digest: i.Digest, Starts: Time(i.Starts), Late: i.Late, Outcome: i.Outcome,
		Login: i.Login,
	}
}

// Arguments returns the order's line without the method, or the digest if no arguments were kept.
func (r JobSummary) Arguments() string {
	text := strings.TrimSpace(strings.TrimPrefix(r.Line, r.Method))
	if r.Digest != "" && (r.Line == "" || text == "(private)") {
		return strings.TrimSpace(text + " digest " + r.Digest)
	}
	return text
}

// JobState returns the word for JobSummary.State.
func JobState(i *client.JobInfo) string {
	switch {
	case i.Open() && !i.Cancelled.IsZero():
		return "cancelling"
	case i.Open():
		return "open"
	case !i.Cancelled.IsZero():
		return "cancelled"
	case i.Counts.Answered == i.Counts.Targeted:
		return "done"
	}
	return "incomplete"
}

// DescribeJobState is JobState in a wording. People also learn that a rollout is paused, if i has its stages.
func DescribeJobState(i *client.JobInfo, w phrase.Wording) string {
	isPaused := i.Rollout != nil && i.Rollout.Now.PausedBy != "" && i.Rollout.Now.Stage < i.Rollout.Now.Stages
	if isPaused && w == phrase.ForPeople && JobState(i) == "open" {
		return "paused"
	}
	return w.State(JobState(i))
}

// DescribeRollout says how far the stages of a job are, and which machines a finished one has not reached. until is
// the text for Progress.Until, which ends the result if it is set.
func DescribeRollout(i *client.JobInfo, until string) string {
	now := i.Rollout.Now
	text := phrase.Stage(&now, until)
	if i.Open() {
		isPauseTold := now.Step == rollout.Paused || now.Stage == now.Stages
		if now.PausedBy != "" && !isPauseTold {
			return "paused by " + now.PausedBy + "; " + text
		}
		return text
	}

	switch {
	case !i.Cancelled.IsZero():
		text = fmt.Sprintf("cancelled in stage %d of %d", max(now.Stage, 1), now.Stages)
	case now.Step == rollout.Stopped:
		return text
	case now.Stage < now.Stages:
		text = fmt.Sprintf("stopped after %d of %d stages", now.Stage, now.Stages)
	}
	var skipped []string
	for _, stage := range i.Rollout.Stages {
		names, _ := target.Unfold(stage.Skipped) // The connection has validated them.
		skipped = append(skipped, names...)
	}
	if len(skipped) > 0 {
		text += "; not reached: " + phrase.ReadableNames(nameset.Sort(skipped))
	}
	return text
}

// IsOpenRun reports whether a job is a scheduled run that still waits for machines. It can be read, but neither
// followed nor cancelled.
func IsOpenRun(i *client.JobInfo) bool { return i.Open() && schedules.IsRun(i.ID) }

// IsOKRun reports whether a job is a successful run of a schedule. In one machine's list, only that machine counts.
func IsOKRun(i client.JobInfo) bool {
	return schedules.IsRun(i.ID) && (i.Outcome == "ok" || JobState(&i) == "done")
}

// JobDetail is the full JSON form of a job. Machines, Unknown and Waiting are folded.
type JobDetail struct {
	JobSummary
	Timeout  string   `json:"timeout"` // of each call; 0s: none
	Machines string   `json:"machines"`
	Unknown  string   `json:"unknown,omitempty"`
	Waiting  string   `json:"waiting,omitempty"` // at most 64 of those still awaited
	Dropped  bool     `json:"outputs_removed,omitempty"`
	Bare     bool     `json:"without_arguments,omitempty"`
	Record   uint64   `json:"audit_record"`
	Stages   *Rollout `json:"rollout,omitempty"`
	Next     string   `json:"next"`           // the suggested next command
	Held     string   `json:"held,omitempty"` // machines that get the order only at its start time

	DuringMaintenance bool `json:"during_maintenance,omitempty"`
	// LeftOut has the machines that a maintenance has kept out of the order.
	LeftOut string   `json:"left_out,omitempty"`
	Reruns  []string `json:"reruns,omitempty"`

	// WaitsFor and Warnings have the folded machines of each text.
	WaitsFor map[string]string `json:"waits_for,omitempty"`
	Warnings map[string]string `json:"warnings,omitempty"`
	// Unhealthy has the folded machines of each reason for which the check before a rollout's next stage has failed.
	Unhealthy map[string]string `json:"unhealthy,omitempty"`
	// Offline has the machines that went offline during their calls.
	Offline []Offline `json:"offline,omitempty" csv:"optional"`
}

// Offline says until when a job awaits some offline machines, which are folded.
type Offline struct {
	Machines string    `json:"machines"`
	Until    time.Time `json:"awaited_until"`
}

// ListOffline returns the offline machines of a job's notes, the earliest time first. It leaves out invalid times.
func ListOffline(notes *apipb.JobNotes) (list []Offline) {
	for _, text := range slices.Sorted(maps.Keys(notes.GetOffline())) {
		if until, err := time.Parse(time.RFC3339, text); err == nil {
			list = append(list, Offline{Machines: notes.Offline[text], Until: until.UTC()})
		}
	}
	return list
}

// JobDetailOf converts a job in full.
func JobDetailOf(i *client.JobInfo) JobDetail {
	d := JobDetail{
		JobSummary: JobSummaryOf(i), Timeout: i.Timeout.String(), Machines: i.Names, Unknown: i.Unknown, Waiting: i.Waiting, Dropped: i.Dropped, Bare: i.Bare, Record: i.Record, Held: i.Held, Stages: RolloutOf(i.Rollout),
		DuringMaintenance: i.DuringMaintenance, WaitsFor: i.Notes.GetWaits(), Warnings: i.Notes.GetWarnings(),
		Offline: ListOffline(i.Notes), LeftOut: i.LeftOut, Reruns: i.Reruns,
	}
	d.Unhealthy = make(map[string]string)
	for _, g := range i.ListFailedChecks() {
		earlier, _ := target.Unfold(d.Unhealthy[g.Detail]) // Hidden units share one reason.
		d.Unhealthy[g.Detail] = target.Fold(append(earlier, g.Names...))
	}

	verb := "results"
	switch {
	case i.Rollout != nil && i.Open() && (i.Rollout.Now.Step == rollout.Ask || i.Rollout.Now.Step == rollout.Paused):
		verb = "resume"
	case i.Open():
		verb = "watch"
	case i.Counts.Answered != i.Counts.Targeted, i.LeftOut != "":
		verb = "rerun"
	}
	d.Next = fmt.Sprintf("dominion job %s %s", verb, i.ID)
	return d
}

// Cancellation is the JSON outcome of job cancel.
type Cancellation struct {
	Job     string      `json:"job"`
	Skipped []string    `json:"skipped"` // will never start
	Running []string    `json:"running"` // had started, and were told to end
	Closed  bool        `json:"closed"`
	Counts  *Counts     `json:"counts,omitempty"` // once it is closed
	MayRun  []Unreached `json:"may_run"`          // the machines that the cancellation did not reach at once
}

// Unreached is the JSON form of machines that may still run a stopped job.
type Unreached struct {
	Job      string   `json:"job"`
	Kind     string   `json:"kind"`
	Operator string   `json:"operator"`
	Method   string   `json:"method"`
	Machines []string `json:"machines"`
	Starts   string   `json:"starts,omitempty"` // Only a timed order has it.
	Until    string   `json:"until"`            // No call starts after it.
	Reason   string   `json:"reason,omitempty"`
}

// UnreachedOf converts the machines that a stop did not reach. The list is never nil.
func UnreachedOf(all []*apipb.Unreached) []Unreached {
	docs := []Unreached{}
	for _, u := range all {
		machines, err := target.Unfold(u.GetMachines())
		if err != nil {
			machines = []string{u.GetMachines()}
		}
		doc := Unreached{
			Job: u.GetJob(), Kind: u.GetKind(), Operator: u.GetOperator(), Method: u.GetMethod(), Machines: machines,
			Until: time.UnixMilli(u.GetUntilMs()).UTC().Format(time.RFC3339), Reason: u.GetReason(),
		}
		if u.GetStartsMs() != 0 {
			doc.Starts = time.UnixMilli(u.GetStartsMs()).UTC().Format(time.RFC3339)
		}
		docs = append(docs, doc)
	}
	return docs
}

package document

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/work/schedules"
)

// Schedule is the JSON of dominion schedule. Its names are folded.
type Schedule struct {
	Name     string        `json:"name"`
	State    string        `json:"state"`
	Signer   string        `json:"signer"`
	Comment  string        `json:"comment"`
	Target   string        `json:"target"`
	Exclude  string        `json:"exclude"`
	Cron     string        `json:"cron"`
	Zone     string        `json:"zone"`
	Every    float64       `json:"every_seconds"`
	Spread   float64       `json:"spread_seconds"`
	Within   float64       `json:"within_seconds"`
	When     string        `json:"when"`
	Next     *time.Time    `json:"next"`
	Until    *time.Time    `json:"until"`
	LeaseEnd *time.Time    `json:"lease_end"`
	DryRun   bool          `json:"dry_run"`
	Steps    []string      `json:"steps"`
	Machines string        `json:"machines"`
	Unable   []Unable      `json:"unable"`
	MayRun   string        `json:"may_run"`
	Missed   int           `json:"missed"`
	Runs     []ScheduleRun `json:"runs"`

	Approvals int      `json:"approvals"`
	Approvers []string `json:"approvers"` // Approvers is null if the roster cannot be read.

	Always []int `json:"always"` // Always has the numbers, from 1, of the steps with always.

	Then []*time.Time `json:"then"` // Then has up to three times that follow Next.

	Pause         *SchedulePause `json:"pause"`
	TypedTarget   string         `json:"typed_target"`
	Gains         string         `json:"gains"`
	Loses         string         `json:"loses"`
	Undecided     string         `json:"undecided"`
	TargetProblem string         `json:"target_problem"`
	RenamedOut    string         `json:"renamed_out"`
	Unprotected   []Unable       `json:"unprotected"` // Unprotected may lack a protection.
}

// DescribeSteps returns Steps for people, with a mark on those that have always.
func (d Schedule) DescribeSteps() []string {
	lines := slices.Clone(d.Steps)
	for i := range lines {
		if slices.Contains(d.Always, i+1) {
			lines[i] += " # always"
		}
	}
	return lines
}

// SchedulePause says who has paused a schedule.
type SchedulePause struct {
	By       string     `json:"by"`
	Since    *time.Time `json:"since"`
	Reason   string     `json:"reason"`
	Machines string     `json:"machines"` // Machines run it when it is resumed.
}

// ScheduleRedaction is the JSON of dominion audit redact for a schedule.
type ScheduleRedaction struct {
	Schedule    string   `json:"schedule"`
	Runs        uint64   `json:"runs"`
	Details     uint64   `json:"details"`
	OutputBytes uint64   `json:"output_bytes"`
	Open        bool     `json:"open"`
	NotReached  []string `json:"not_reached"`
}

// Unable says why some machines do not run a schedule.
type Unable struct {
	Machines string `json:"machines"`
	Reason   string `json:"reason"`
}

// ScheduleRun counts the machines of one run.
type ScheduleRun struct {
	Slot    *time.Time `json:"slot"`
	Job     string     `json:"job"` // It is empty while results are awaited.
	OK      int        `json:"ok"`
	Changed int        `json:"changed"`
	Failed  int        `json:"failed"`
	Missed  int        `json:"missed"`
	Skipped int        `json:"skipped"`
	Awaited int        `json:"awaited"`
}

// ScheduleOf converts a schedule.
func ScheduleOf(s client.Schedule) Schedule {
	d := Schedule{
		Name: s.Name, State: s.State, Signer: s.Signer, Comment: s.Comment, Target: s.Target, Exclude: s.Exclude,
		Cron: s.Cron, Zone: s.Zone, Every: s.Every.Seconds(), Spread: s.Spread.Seconds(), Within: s.Within.Seconds(),
		When: s.When, Next: Time(s.Next), Until: Time(s.Until), LeaseEnd: Time(s.LeaseEnd), DryRun: s.DryRun,
		Steps: s.Lines, Machines: s.Machines, Unable: []Unable{}, MayRun: s.MayRun, Missed: s.Missed, Runs: []ScheduleRun{},
		Approvals: s.Approvals, Approvers: s.Approvers, Then: listLaterTimes(s), Always: append([]int{}, s.Always...),
		TypedTarget: s.TypedTarget, Gains: s.Gains, Loses: s.Loses, Undecided: s.Undecided,
		TargetProblem: s.TargetProblem, RenamedOut: s.RenamedOut, Unprotected: []Unable{},
	}
	if s.PausedBy != "" {
		d.Pause = &SchedulePause{By: s.PausedBy, Since: Time(s.PausedAt), Reason: s.PauseReason, Machines: s.PausedOn}
	}
	for _, what := range slices.Sorted(maps.Keys(s.Unprotected)) {
		d.Unprotected = append(d.Unprotected, Unable{s.Unprotected[what], what})
	}
	for _, why := range slices.Sorted(maps.Keys(s.Unable)) {
		d.Unable = append(d.Unable, Unable{s.Unable[why], why})
	}
	for _, r := range s.Runs {
		c := r.Counts
		run := ScheduleRun{Time(r.Slot), "", c.Answered, r.Changed, c.Failed, c.Unreachable, c.Skipped, c.Targeted - c.Done()}
		if !r.Job.IsZero() {
			run.Job = r.Job.String()
		}
		d.Runs = append(d.Runs, run)
	}
	return d
}

// listLaterTimes returns enough times after the next one to show a schedule's rhythm.
func listLaterTimes(s client.Schedule) []*time.Time {
	times := []*time.Time{}
	if s.Next.IsZero() {
		return times
	}

	for slot := s.FindRunAfter(s.Next); !slot.IsZero() && len(times) < 3; slot = s.FindRunAfter(slot) {
		times = append(times, Time(slot))
	}
	return times
}

// DescribeApprovals returns a text such as "by bob; 1 approval no longer counts", or "" without approvals.
func (d Schedule) DescribeApprovals() string {
	if d.Approvals > 0 && d.Approvers == nil {
		return phrase.Plural(d.Approvals, "approval") + "; the approvers cannot be named without the roster, see: " +
			"dominion roster status"
	}
	var parts []string
	if len(d.Approvers) > 0 {
		parts = append(parts, "by "+strings.Join(d.Approvers, ", "))
	}
	switch void := d.Approvals - len(d.Approvers); {
	case void == 1:
		parts = append(parts, "1 approval no longer counts")
	case void > 1:
		parts = append(parts, fmt.Sprint(void, " approvals no longer count"))
	}
	return strings.Join(parts, "; ")
}

// DescribeDifferences says how the signed machines differ from those that were meant.
func (d Schedule) DescribeDifferences() (texts []string) {
	sign := ": dominion schedule sign " + d.Name
	if d.TargetProblem != "" {
		texts = append(texts, "keeps its current machines until you set it again or remove it, or its target is "+
			"valid again: "+d.TargetProblem)
	} else if text := schedules.DescribeDifference(d.Gains, d.Loses); text != "" {
		texts = append(texts, text+"; to sign it for the machines that match now"+sign)
	}
	if d.RenamedOut != "" {
		texts = append(texts, "no longer includes "+d.RenamedOut+
			" after a rename; set it again with a wider target, or accept that with"+sign)
	}
	return texts
}

// DescribeRun returns a text such as "3 ok, 1 missed; 2 would change".
func (d Schedule) DescribeRun(r ScheduleRun, w phrase.Wording) string {
	var parts []string
	for i, n := range []int{r.OK, r.Failed, r.Missed, r.Skipped, r.Awaited} {
		if n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", []string{"ok", "failed", "missed", "skipped", w.State("awaited")}[i]))
		}
	}
	text := strings.Join(parts, ", ")
	if r.Changed > 0 {
		text += fmt.Sprint("; ", r.Changed, map[bool]string{true: " would change", false: " changed"}[d.DryRun])
	}
	return text
}

package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/work/mistake"
	"dominion/internal/work/mistake/calls"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/module"
	"dominion/target"
)

// ScheduleTimes say when a schedule runs; see docs/daily/schedules.md. SetSchedule sets From, and takes a zero Until
// for five years, or for one year if the fleet has a roster.
type ScheduleTimes = schedules.Times

// Schedule is a schedule as the overlord keeps it. Its names are folded.
type Schedule struct {
	Name, Signer, Comment string
	State                 string // It is active, paused, blocked, lapsed, revoked, restored, ended or stopped.
	Target, Exclude       string
	ScheduleTimes
	When     string   // It has the times as text.
	Lines    []string // They describe the steps, with secrets masked.
	Always   []int    // Always has the numbers, from 1, of the steps with always.
	DryRun   bool
	Machines string            // These run it.
	Unable   map[string]string // It has the machines that do not, by the reason.
	MayRun   string            // These must not run it, and have not confirmed that.
	Next     time.Time         // It is zero if no run follows.
	LeaseEnd time.Time
	Missed   int           // It counts the runs that some machine has missed.
	Runs     []ScheduleRun // These are the last 20, the newest first.

	Approvals int // Approvals counts the approvals that it was set with.
	// Approvers names the people whose approval has a key of the roster. It is nil if you may not read the roster.
	Approvers []string

	// PausedBy is empty unless an operator has paused it. PausedOn run it when it is resumed.
	PausedBy, PauseReason, PausedOn string
	PausedAt                        time.Time

	// TypedTarget has the groups and the condition whose machines Target lists, or is empty. Gains and Loses are what
	// SignSchedule would change. Undecided cannot be evaluated now. TargetProblem says why it cannot be resolved.
	TypedTarget, Gains, Loses, Undecided, TargetProblem string

	RenamedOut  string            // RenamedOut matched the target until they were renamed.
	Unprotected map[string]string // Unprotected has machines by a protection that they may lack.

	// Running and Private are for the callers of WithScheduleSteps.
	Running string // Running are in a scheduled run.
	Private bool   // Private reports whether an order must keep the arguments out of jobs and logs.

	Unchanged bool // Unchanged reports that SetSchedule found this version in force, and has signed nothing.

	doc        *schedules.Opened
	serial     uint64
	signed     schedules.Signed
	isWithheld bool // isWithheld reports whether the overlord has kept the steps back.
}

// ScheduleRun sums up one run of a schedule.
type ScheduleRun struct {
	Slot    time.Time
	Job     call.JobID  // It is zero while results are awaited.
	Counts  call.Counts // Unreachable machines have missed it.
	Changed int
}

// FindRunAfter returns the time of the first run after a time, or zero if none follows.
func (s Schedule) FindRunAfter(after time.Time) time.Time {
	if s.doc == nil {
		return time.Time{}
	}
	return s.doc.Next(after)
}

func (s Schedule) explainWithheld() error {
	return call.Errorf(call.Denied, "%s is private, or has a closed file or a command's input, so only %s and root on the overlord's "+
		"host can use its steps; to replace it with your own, see: dominion schedule set", s.Name, s.Signer)
}

// scheduleOf verifies the document, so that an overlord cannot slip in steps for SignSchedule.
func (c *Conn) scheduleOf(ctx context.Context, m *apipb.Schedule) (Schedule, error) {
	root, err := c.Root()
	if err != nil {
		return Schedule{}, err
	}
	var signed schedules.Signed
	trust, err := pki.NewTrust(root)
	if err = cmp.Or(err, json.Unmarshal(m.GetDocument(), &signed)); err != nil {
		return Schedule{}, err
	}
	doc, err := signed.Open(trust)
	if err != nil {
		return Schedule{}, err
	}
	s := Schedule{
		Name: doc.Name, Signer: doc.Operator(), Comment: m.GetComment(), State: m.GetState(), Target: doc.Target,
		Exclude: doc.Exclude, ScheduleTimes: doc.Times, When: doc.DescribeTimes(), Lines: m.GetLines(),
		DryRun: m.GetDryRun(), Machines: m.GetMachines(), Unable: m.GetUnable(), MayRun: m.GetMayRun(),
		Next: timeOf(m.GetNextMs()), LeaseEnd: timeOf(m.GetLeaseMs()), Missed: int(m.GetMissed()),
		PausedBy: m.GetPausedBy(), PauseReason: m.GetPauseReason(), PausedOn: m.GetPausedOn(),
		PausedAt: timeOf(m.GetPausedMs()), TypedTarget: doc.Typed.String(), Gains: m.GetGains(), Loses: m.GetLoses(),
		Undecided: m.GetUndecided(), TargetProblem: m.GetTargetProblem(), RenamedOut: m.GetRenamedOut(),
		Unprotected: m.GetUnprotected(), Running: m.GetRunning(), Private: m.GetRedacted() || m.GetWithheld() || call.Private(signed.Salt),
		doc: doc, serial: doc.Serial, signed: signed, isWithheld: m.GetWithheld(),
	}
	s.Approvals, s.Approvers = c.findApprovers(ctx, doc.Claim)
	for _, number := range m.GetAlways() {
		s.Always = append(s.Always, int(number))
	}
	for _, r := range m.GetRuns() {
		job, _ := call.ParseJobID(r.GetJob()) // An open run has none.
		s.Runs = append(s.Runs, ScheduleRun{timeOf(r.GetSlotMs()), job, countsOf(r.GetCounts()), int(r.GetChanged())})
	}
	return s, nil
}

// Schedules lists the schedules by name.
func (c *Conn) Schedules(ctx context.Context) ([]Schedule, error) {
	return c.listSchedules(ctx, new(apipb.ListSchedulesRequest))
}

func (c *Conn) listSchedules(ctx context.Context, req *apipb.ListSchedulesRequest) ([]Schedule, error) {
	resp, err := c.scheduler.ListSchedules(ctx, req)
	if err != nil {
		return nil, err
	}
	list := make([]Schedule, len(resp.GetSchedules()))
	for i, m := range resp.GetSchedules() {
		if list[i], err = c.scheduleOf(ctx, m); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// Schedule returns one schedule, also for some weeks after it was stopped. Otherwise the error has the code NotFound.
func (c *Conn) Schedule(ctx context.Context, name string) (Schedule, error) {
	return c.findSchedule(ctx, &apipb.ListSchedulesRequest{Name: name})
}

func (c *Conn) findSchedule(ctx context.Context, req *apipb.ListSchedulesRequest) (Schedule, error) {
	name := req.Name
	isID := len(name) == 2*sha256.Size && !req.Steps // An id names one version, which can only be read.
	if err := schedules.CheckName(name); err != nil && !isID {
		return Schedule{}, call.Errorf(call.Invalid, "%v", err)
	}
	list, err := c.listSchedules(ctx, req)
	if err != nil || len(list) != 1 || list[0].Name != name && list[0].doc.ID != name {
		return Schedule{}, cmp.Or(err, error(call.Errorf(call.Internal,
			"asked for the schedule %s, but the overlord sent a different one", name)))
	}
	return list[0], nil
}

// StopSchedule ends a schedule, and cancels its runs. The result's MayRun names the machines that could not be told.
func (c *Conn) StopSchedule(ctx context.Context, name string) (Schedule, error) {
	resp, err := c.scheduler.StopSchedule(ctx, &apipb.StopScheduleRequest{Name: name})
	if err != nil {
		return Schedule{}, err
	}
	stopped, err := c.scheduleOf(ctx, resp)
	c.rememberStop(name, stopped.serial)
	return stopped, err
}

// SignSchedule signs a schedule anew, with the same target and steps. Groups and a condition stand for their machines of
// today. A zero until keeps its end. Of opt, only the confirmations count.
func (c *Conn) SignSchedule(ctx context.Context, name string, until time.Time, opt Options) (Schedule, error) {
	old, err := c.findSchedule(ctx, &apipb.ListSchedulesRequest{Name: name, Steps: true, Compare: true})
	if err != nil {
		return old, err
	} else if old.isWithheld {
		return old, old.explainWithheld()
	} else if old.signed.Args == nil {
		return old, call.Errorf(call.NotFound, "%s was stopped, and its steps are no longer stored; see: dominion "+
			"schedule set", name)
	}
	if old.Until = cmp.Or(until, old.Until); until.IsZero() && old.Until.Before(time.Now()) {
		return old, call.Errorf(call.Invalid, "%s has expired; specify a new end time with --until", name)
	}
	if old.State == "restored" {
		for why, machines := range old.Unprotected {
			c.notify("check the steps of %s; %s: %s", name, machines, why)
		}
	}

	typed := cmp.Or(old.doc.Typed, schedules.Typed{Target: old.Target, Exclude: old.Exclude})
	cl, err := c.Target(typed.Target, Options{
		Exclude: typed.Exclude, Where: typed.Where, Private: old.Private,
		Confirm: opt.Confirm, Confirmed: opt.Confirmed,
		Force: true, // The target has been accepted before.
	})
	if err != nil {
		return old, err
	}
	ctx, cl = cl.reportByDefault(ctx)
	var change *retargeting
	if old.TypedTarget != "" {
		change, err = cl.resolveAgain(ctx, old)
	}
	if err != nil {
		return old, err
	}
	if ctx, err = c.checkRenewal(ctx, &old, change, opt); err != nil {
		return old, err
	}

	cl.opt.Comment = old.Comment
	d, err := cl.draftSchedule(ctx, name, old.ScheduleTimes, old.signed.Args, change)
	if err != nil {
		return old, err
	}
	signed, err := cl.signDraft(ctx, d)
	if err == nil {
		c.reportRetargeting(old, change)
	}
	return signed, err
}

// SetSchedule adds or replaces a schedule for the target, in the whole tree. A pattern also covers machines that join
// later. With a group or a filter, the schedule names the machines of today. If this operator has already signed an
// equal version with the same Until, and that version is in force, nothing changes. A zero Within means one hour
// with Cron or reboot.now, unless the steps only upgrade packages.
func (c *Client) SetSchedule(ctx context.Context, name string, times ScheduleTimes, s *Steps) (Schedule, error) {
	ctx, c = c.reportStepsByDefault(ctx, s)
	d, err := c.draftNewSchedule(ctx, name, times, s)
	if err != nil {
		return Schedule{}, err
	}
	if !times.Until.IsZero() {
		if current, isEqual := c.findEqualSchedule(ctx, d); isEqual {
			current.Unchanged = true
			return current, nil
		}
	}
	return c.signDraft(ctx, d)
}

// scheduleDraft is a checked version of a schedule before it is confirmed and signed.
type scheduleDraft struct {
	old   Schedule // old is zero if the name is new.
	doc   schedules.Document
	args  []byte
	plan  *steps.Plan
	found Resolved
	names []string // names has the sorted machines of today, with those that have yet to enrol.
}

func (c *Client) draftNewSchedule(
	ctx context.Context, name string, times ScheduleTimes, s *Steps,
) (*scheduleDraft, error) {
	cron, err := schedules.NormalizeCron(times.Cron)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	times.Cron = cron
	s.file.DryRun = s.DryRun
	args := s.file.Encode()

	mistake.Report(ctx, schedules.FindCronMistakes(cron)...)
	calls.Report(ctx, MethodSteps, args)
	d, err := c.draftSchedule(ctx, name, times, args, nil)
	if err != nil {
		return nil, err
	}

	if d.doc.Within == 0 && mustStartOnTime(cron, d.plan) {
		d.doc.Within = usualWithin
	}
	return d, nil
}

// usualWithin is the default of Within, so that a night's run is not made up by day.
const usualWithin = time.Hour

// mustStartOnTime reports whether a schedule gets usualWithin. Upgrades are better late than never.
func mustStartOnTime(cron string, p *steps.Plan) bool {
	methods := p.Methods()
	reboots := !p.DryRun && slices.Contains(methods, steps.MethodReboot)
	onlyUpgrades := slices.Equal(methods, []string{"package.upgrade"})
	return reboots || (cron != "" && !onlyUpgrades)
}

// draftSchedule takes the machines of change, which the operator may have seen. If it is nil, it resolves the target.
func (c *Client) draftSchedule(
	ctx context.Context, name string, times ScheduleTimes, args []byte, change *retargeting,
) (*scheduleDraft, error) {
	old, err := c.conn.Schedule(ctx, name)
	if err != nil && call.CodeOf(err) != call.NotFound {
		return nil, err
	}
	if times.Until.IsZero() {
		if times.Until, err = c.conn.chooseScheduleEnd(ctx); err != nil {
			return nil, err
		}
	}
	times.From = time.Now()
	times.Until = times.Until.UTC().Truncate(time.Second)
	if _, err := times.Compile(); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}

	d := &scheduleDraft{old: old, args: args}
	d.doc = schedules.Document{Name: name, Times: times, Serial: max(old.serial+1, uint64(time.Now().UnixMilli()))}
	d.plan, err = c.conn.planSteps(ctx, args)
	if err == nil {
		err = d.doc.CheckSteps(d.plan)
	}
	if err == nil {
		d.found, d.names, err = c.chooseMachines(ctx, &d.doc, d.plan, change)
	}
	if err != nil {
		return nil, err
	}

	status, err := c.conn.Fleet.Status(ctx, new(apipb.StatusRequest))
	if err != nil {
		return nil, err
	}
	d.doc.Overlord = status.GetName()
	return d, nil
}

// chooseScheduleEnd returns the default end. With a roster it is earlier, because only the end keeps a compromised
// overlord from bringing a removed schedule back.
func (c *Conn) chooseScheduleEnd(ctx context.Context) (time.Time, error) {
	v, err := c.Roster(ctx)
	if v != nil {
		return time.Now().AddDate(1, 0, 0), err
	}
	return time.Now().AddDate(5, 0, 0), err
}

// confirmDraft has the number of machines confirmed, as for an order.
func (c *Client) confirmDraft(ctx context.Context, d *scheduleDraft) error {
	if d.plan.DryRun || len(d.found.Names) == 0 {
		return nil
	}
	schema := module.Schema{Name: "schedule " + d.doc.Name, Effect: d.plan.Effect}
	_, err := c.confirm(ctx, schema, d.found, c.isBounded(MethodSteps, d.args, d.found.Names))
	return err
}

// signDraft confirms and signs a draft, and puts it in force.
func (c *Client) signDraft(ctx context.Context, d *scheduleDraft) (Schedule, error) {
	old, doc := d.old, d.doc
	if err := c.confirmDraft(ctx, d); err != nil {
		return old, err
	}
	key, cert, err := c.conn.Signer()
	if err != nil {
		return old, err
	}

	doc.From = time.Now().UTC().Truncate(time.Second)
	if old.hasSlotsOf(doc) { // Machines whose delay has not passed must still find the last slot.
		doc.From = doc.From.Add(-min(doc.Spread, doc.From.Sub(old.From)))
	}
	signed, err := schedules.Sign(doc, call.NewSalt(c.opt.Private), d.args, key, cert)
	if err == nil {
		signed, err = c.vouchForSchedule(ctx, signed, d)
	}
	if err != nil {
		return old, err
	}
	return c.conn.sendSchedule(ctx, signed, c.opt.Comment)
}

// sendSchedule puts a version in force. Another command that has waited for the same approval may have done that first.
func (c *Conn) sendSchedule(ctx context.Context, signed schedules.Signed, comment string) (Schedule, error) {
	var doc schedules.Document
	text, err := json.Marshal(signed)
	if err = cmp.Or(err, json.Unmarshal(signed.Body, &doc)); err != nil {
		return Schedule{}, err
	}

	req := &apipb.SetScheduleRequest{Document: text, Comment: comment}
	resp, err := c.scheduler.SetSchedule(ctx, req)
	if call.CodeOf(err) == call.Conflict {
		s, unknown := c.Schedule(ctx, doc.Name)
		if unknown == nil && bytes.Equal(s.signed.Body, signed.Body) && s.State != "stopped" {
			c.rememberSchedule(doc, signed)
			return s, nil
		}
	}
	if err != nil {
		return Schedule{}, err
	}
	c.rememberSchedule(doc, signed)
	return c.scheduleOf(ctx, resp)
}

// hasSlotsOf reports whether a schedule is in force with the target and times of a new version.
func (s Schedule) hasSlotsOf(doc schedules.Document) bool {
	s.From, s.Until, s.Within = doc.From, doc.Until, doc.Within
	isSameTarget := s.Target == doc.Target && s.Exclude == doc.Exclude || s.TypedTarget != "" && s.doc.Typed == doc.Typed
	return s.State == "active" && s.ScheduleTimes == doc.Times && isSameTarget
}

// chooseMachines sets the document's target, and returns what it has found, and today's machines.
func (c *Client) chooseMachines(
	ctx context.Context, doc *schedules.Document, plan *steps.Plan, change *retargeting,
) (r Resolved, _ []string, err error) {
	isList := c.opt.Narrow || c.opt.Rerun != "" || c.opt.Sample.on()
	isPattern := !isList && !c.usesGroups()
	if !isList && !isPattern {
		doc.Typed = schedules.Typed{Target: c.target, Exclude: c.opt.Exclude, Where: c.opt.Where}
	}

	if change != nil {
		r = change.found
	} else {
		r, err = c.WithDelegate(true).ResolveTree(ctx)
	}
	if err != nil && (!isPattern || call.CodeOf(err) != call.NoMatch) {
		return r, nil, err
	}
	if err := c.WithDelegate(true).checkStepConditions(ctx, MethodSteps, plan.Encode(), r.Names); err != nil {
		return r, nil, err
	}
	if undecided := r.findUndecided(); undecided.Len() > 0 {
		return r, nil, call.Errorf(call.Conflict, "%s did not say whether the target includes %s; try again later",
			cmp.Or(target.Fold(r.Silent), "a sub-overlord"), phrase.ReadableNames(undecided.List()))
	}
	names := slices.Sorted(slices.Values(slices.Concat(r.Names, r.Unknown)))
	if doc.Target, doc.Exclude = c.target, c.opt.Exclude; !isPattern {
		doc.Target, doc.Exclude = target.Fold(names), ""
	}
	return r, names, mistake.Refuse(ctx)
}

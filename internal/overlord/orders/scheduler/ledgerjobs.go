package scheduler

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/store"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/target"
)

// whyAbsent is the detail of a run that an ephemeral machine was not there for.
const whyAbsent = "the machine is ephemeral, and was not available for this run"

// isExcusedAsEphemeral reports whether an ephemeral machine is offline, or may have got the schedule only after a slot.
func (l *ledger) isExcusedAsEphemeral(name string, slot time.Time) bool {
	m := l.Directory.FindEphemeral(name)
	return m.IsOffline || slot.Sub(time.UnixMilli(m.SinceMs)) < reportTime
}

// closeRun makes a closed job of a run.
func (l *ledger) closeRun(ctx context.Context, id string, r run) error {
	reported, err := l.Storage.DB.SeenRuns(ctx, id, r.Slot)
	if err != nil {
		return err
	}

	p := l.plan.Load()
	e := p.findEntry(id)
	next := e.copyBook()
	results, total, missing := slices.Clone(reported), r.summary, []string(nil)
	missedBefore, running := unfold(next.Missing), unfold(e.Machines)
	wasRestored := p.Restore.MayPredate(r.Slot) && p.Restore.IsNewerThan(e.Restore)
	var news []schedules.Run
	for _, name := range r.awaited {
		absent := schedules.Run{Slot: r.Slot, Machine: name, Code: call.NoAnswer, Detail: "no result was received"}
		switch hasBegun := l.findBegun(e, name).isOf(id, r.Slot); {
		case e.State == replaced && l.findReported(e.Name, name).Finished >= r.Slot.UnixMilli():
			total.Counts.Targeted-- // It has run the next version, so a rerun of this job must leave it out.
			continue
		case wasRestored && !hasBegun: // The machine may have reported its run after the backup.
			absent.Code, absent.Detail = call.Unknown, absent.Detail+errtext.BeforeRestore
		case l.isExcusedAsEphemeral(name, r.Slot) && !hasBegun:
			absent.Code, absent.Detail = call.Stopped, whyAbsent
		case hasBegun:
			absent.Detail = "the machine started the run, but no result was received"
			if wasRestored {
				absent.Detail += errtext.BeforeRestore
			}
			missing, news = append(missing, name), append(news, absent)
		case p.isResting(name, time.Now()), l.isSkipped(p, schedules.AnyName, e, name, r.Slot):
			absent.Code, absent.Detail = call.Stopped, schedules.InMaintenance
		case !nameset.Contains(running, name) && e.State != ended, l.isSkipped(p, e.Name, e, name, r.Slot):
			absent.Code, absent.Detail = call.Stopped, "the schedule has been stopped or changed for this machine"
		default:
			if missing = append(missing, name); !nameset.Contains(missedBefore, name) { // One absence is one event.
				news = append(news, absent)
			}
		}
		results = append(results, absent)
		total.add(absent)
	}

	at, _ := next.findRun(r.Slot)
	next.Open = slices.Delete(next.Open, at, at+1)
	if len(results) > 0 {
		next.addClosed(total, missing)
	}
	if err := l.raiseEvents(ctx, e, news); err != nil {
		return err
	}
	text := encode(storedState{l.written.rows[id].state, *next}) // A newer state is stored only with its record.
	if err := l.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		return errors.Join(e.addJob(ctx, tx, r.Slot, results), tx.DeleteRuns(ctx, reported),
			tx.SetScheduleState(ctx, e.ID, text))
	}); err != nil {
		return fmt.Errorf("finish a run of schedule %s: %w", e.Name, err)
	}
	e.book.Store(next)
	l.arrived.Store(true) // That measures the waiting results again.
	return nil
}

// addJob stores a run as the job of an order without a signature. Its record has the signed schedule instead.
func (e *entry) addJob(ctx context.Context, tx *store.Tx, slot time.Time, results []schedules.Run) error {
	if len(results) == 0 {
		return nil
	}
	j, groups, err := e.buildJob(slot, results, nil)
	if err != nil {
		return err
	}
	j.Record, err = tx.AuditNoted(&auditpb.Record{
		Actor: e.Signer.Identity.String(), Action: "schedule.run", Subject: j.ID.String(), Detail: steps.Method,
		Order:     &auditpb.Order{Order: j.Order, OperatorCert: j.OperatorCert, Names: j.Names},
		Statement: []byte(encode(e.signed.WithoutSteps())),
	}, e.newNote())
	if err != nil {
		return err
	}
	return cmp.Or(tx.LimitScheduledOutputs(ctx), tx.AddJob(ctx, j), tx.AddResults(ctx, j.ID, groups),
		tx.CloseJob(ctx, j.ID, time.Now(), j.Counts, ""))
}

func (e *entry) newNote() audit.Note {
	return audit.NewNote(e.Line, strings.TrimSuffix("schedule "+e.Name+": "+e.Comment, ": "))
}

// buildJob returns the job of a run with some results, and their groups.
func (e *entry) buildJob(slot time.Time, results []schedules.Run, awaited []string) (store.Job, []job.Group, error) {
	for i := range results {
		e.redactRun(&results[i])
	}
	groups, names, counts := foldResults(results)
	names = nameset.Sort(append(names, awaited...))
	tree, err := call.NewNames(names)
	if err != nil {
		return store.Job{}, nil, err
	}

	counts.Targeted = len(names)
	o := e.OrderOf(slot)
	o.Count, o.Root = tree.Len(), tree.Root()
	return store.Job{
		ID: o.Job, Operator: e.Operator(), Method: steps.Method, Order: o.Marshal(), OperatorCert: e.signed.Cert,
		Target: e.DescribeTarget(), Names: target.Fold(names), Created: slot, Expires: o.Expiry, Timeout: e.Timeout,
		Counts: counts,
	}, groups, nil
}

// FindOpenRun returns the run that will become the job with an id, or nil.
func (k *Keeper) FindOpenRun(ctx context.Context, id call.JobID) (*jobs.OpenRun, error) {
	for _, e := range k.plan.Load().entries {
		open := e.book.Load().Open
		at := slices.IndexFunc(open, func(r run) bool { return e.JobOf(r.Slot) == id })
		if at < 0 {
			continue
		}

		r := open[at]
		results, err := k.Storage.DB.SeenRuns(ctx, e.ID, r.Slot)
		if err != nil || len(results)+len(r.awaited) == 0 {
			return nil, err
		}
		var reported []string
		for _, result := range results {
			reported = append(reported, result.Machine)
		}
		awaited := nameset.Subtract(r.awaited, nameset.Sort(reported)) // The store may be ahead of the book.
		j, groups, err := e.buildJob(r.Slot, results, awaited)
		j.Note = e.newNote()
		return &jobs.OpenRun{Job: j, Groups: groups, Awaited: awaited}, err
	}
	return nil, nil
}

func sumOf(r schedules.Run) [sha256.Size]byte {
	if len(r.Sum) == sha256.Size {
		return [sha256.Size]byte(r.Sum)
	}
	return sha256.Sum256(r.Output)
}

func foldResults(results []schedules.Run) (groups []job.Group, names []string, counts call.Counts) {
	slices.SortFunc(results, func(a, b schedules.Run) int { return cmp.Compare(a.Machine, b.Machine) })
	numbers := make(map[string]int)
	for _, r := range results {
		result, sum := resultOf(r), sumOf(r)
		key := fmt.Sprintf("%x %d %d %d %s", sum, r.Code, result.Status(), r.Cut, r.Detail)
		if _, known := numbers[key]; !known {
			numbers[key], groups = len(groups), append(groups, job.Group{
				Number: len(groups), Status: result.Status(), Code: r.Code, Detail: r.Detail, Output: r.Output, Cut: r.Cut,
				Sum: sum, Cause: result.Cause,
			})
		}
		g := &groups[numbers[key]]
		g.Names, g.Took, names = append(g.Names, r.Machine), append(g.Took, result.Took), append(names, r.Machine)
		counts.Add(g.Status, 1)
	}
	for i, g := range groups {
		groups[i].Folded, groups[i].Count = target.Fold(g.Names), len(g.Names)
	}
	return groups, names, counts
}

// addLate adds results to a closed job, except those that it has. A machine repeats one whose receipt got lost.
func (l *ledger) addLate(ctx context.Context, e *entry, all []schedules.Run) error {
	id := e.JobOf(all[0].Slot)
	fresh, standIns, err := l.findFresh(ctx, id, all)
	if err != nil {
		return err
	}
	if err := l.raiseEvents(ctx, e, fresh); err != nil {
		return err
	}
	if err := l.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for _, r := range fresh {
			e.redactRun(&r)
			err = cmp.Or(err, tx.AddLate(ctx, id, resultOf(r), sumOf(r)))
		}
		return cmp.Or(err, tx.DeleteRuns(ctx, all))
	}); err != nil {
		return err
	}
	e.countLate(fresh, standIns)
	return nil
}

// findFresh returns the results that a closed job lacks, and what it has instead for their machines, if anything.
func (l *ledger) findFresh(
	ctx context.Context, id call.JobID, all []schedules.Run,
) (fresh []schedules.Run, standIns map[string]call.Status, err error) {
	outcomes, err := l.Storage.DB.OutcomesWithLate(ctx, id, "")
	if err != nil {
		return nil, nil, err
	}

	hasLate := make(map[string]bool)
	for _, o := range outcomes {
		if o.IsLate {
			hasLate[o.Names] = true
		}
	}
	fresh = slices.DeleteFunc(slices.Clone(all), func(r schedules.Run) bool { return hasLate[r.Machine] })

	standIns = make(map[string]call.Status)
	for g, err := range l.Storage.DB.Results(ctx, id, 0) {
		if err != nil {
			return nil, nil, err
		}
		isStandIn := g.Code == call.NoAnswer || g.Code == call.Stopped || g.Cause == call.Restored
		fresh = slices.DeleteFunc(fresh, func(r schedules.Run) bool {
			if !target.Contains(g.Folded, r.Machine) {
				return false
			}
			standIns[r.Machine] = countAs(g.Status, g.Code)
			return g.Code == r.Code || !isStandIn
		})
	}
	return fresh, standIns, nil
}

package jobs

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
	"dominion/internal/work/schedules"
)

// Redact implements HistoryServiceHandler.
func (jm *Manager) Redact(ctx context.Context, r *apipb.RedactRequest) (*apipb.RedactResponse, error) {
	c, err := jm.access.Admit(ctx, policy.AuditRedact, strconv.FormatUint(r.Record, 10))
	if err != nil {
		return nil, err
	}
	by := &redactor{c.Actor(), int64(r.Record)}
	done, err := jm.Storage.DB.Redact(ctx, by.actor, by.record)
	if err != nil && call.CodeOf(err) != call.NotFound {
		return nil, err
	}
	dropped, cache := jm.dropFiles(ctx, done.Job)
	if err != nil && dropped == 0 {
		return nil, err
	}
	out := &apipb.RedactResponse{
		Files: uint64(dropped),
		Line:  done.Line, Details: uint64(done.Details), OutputBytes: uint64(done.OutputBytes), Open: done.Arguments,
		NotReached: []string{
			"the machines' own logs and journals, and the recordings of terminals",
			"other overlords that forwarded the job; run this command on each",
			"backups, and exported copies of the audit log",
		},
	}
	out.NotReached = slices.Concat(out.NotReached, cache, jm.describeReplaced())
	if schedules.IsRun(done.Job) {
		out.NotReached = append(out.NotReached, jm.describeOtherRuns(ctx, done.Job))
	}
	if run := jm.Table.job(done.Job); run != nil {
		run.redactedBy.Store(by)
		out.NotReached = append(out.NotReached, "results in the overlord's memory, and further results until the "+
			"job finishes")
	} else if done.Arguments { // it has ended meanwhile
		jm.redactRest(ctx, by)
	}
	if err := jm.Storage.DB.Scrub(ctx); err != nil {
		out.NotReached = append(out.NotReached, err.Error())
	}
	return out, nil
}

// readLogin returns Job.login.
func (jm *Manager) readLogin(ctx context.Context, j store.Job) string {
	if j.Operator != caller.Root {
		return ""
	}
	row, _ := jm.Storage.DB.Record(ctx, j.Record) // A record that was pruned has no login.
	record, _ := audit.Decode(row.Leaf)
	return audit.FindLogin(record)
}

// describeOtherRuns says how to redact the whole schedule of a run.
func (jm *Manager) describeOtherRuns(ctx context.Context, run call.JobID) string {
	const others = "the schedule and its other runs"
	j, _ := jm.Storage.DB.Job(ctx, run) // Without the job or its record, there is no name.
	row, _ := jm.Storage.DB.Record(ctx, j.Record)
	record, _ := audit.Decode(row.Leaf)
	if name := schedules.FindName(record.GetStatement()); name != "" {
		return others + "; to redact them all: dominion audit redact schedule/" + name
	}
	return others + "; see: dominion audit redact --help"
}

// dropFiles removes the files of a job from the cache. It returns their number, and names what may be left.
func (jm *Manager) dropFiles(ctx context.Context, id call.JobID) (dropped int, left []string) {
	j, err := jm.Storage.DB.Job(ctx, id)
	if id.IsZero() || err == nil && !files.SendsFiles(j.Method) {
		return 0, nil
	}
	pinned := jm.resumed.Load() // Only the jobs in Table pin their files.
	for range jm.held.Range {
		pinned = false
	}
	// A pruned job has no time of closing, so only the files that are long unused go.
	if pinned && (errors.Is(err, store.ErrNotFound) || err == nil && !j.Closed.IsZero()) {
		dropped = jm.files.DropFilesOf(ctx, j.Closed)
	}
	return dropped, jm.files.DescribeCache()
}

// describeReplaced names the earlier states that restores have set aside.
func (jm *Manager) describeReplaced() (places []string) {
	names, _ := fs.Glob(jm.Dir.Root().FS(), statedir.AsidePrefix+"*") // The pattern is valid.
	for _, name := range names {
		places = append(places, filepath.Join(jm.Dir.Path(), name)+", which a restore has set aside; delete it")
	}
	return places
}

// readerPatience is how long the operator who asked for a machine's log has to read it.
const readerPatience = time.Minute

// removeCopies removes what a closed job leaves of redacted orders: its files, or their lines in the machines' logs.
//
//nolint:contextcheck,nolintlint // The removal belongs to the job, not to a request.
func (jm *Manager) removeCopies(r *Running) {
	id := r.Run.Plan.ID
	if r.redactedBy.Load() != nil {
		jm.dropFiles(jm.Life, id)
	}
	if r.Run.Plan.Order.Method != store.MethodMachineLog {
		return
	}
	jm.Background.Go(func() {
		select { // The watcher may get its results from the store.
		case <-r.Unwatched():
		case <-time.After(readerPatience):
		case <-jm.Life.Done():
		}
		ctx, stop := context.WithTimeout(context.WithoutCancel(jm.Life), readerPatience)
		defer stop()
		if err := jm.Storage.DB.DropQuotingLog(ctx, id); err != nil {
			jm.Log.Warn("a machine's stored log may still contain a redacted order", "job", id.String(), "error", err)
		}
	})
}

// redactor is a request to redact a job.
type redactor struct {
	actor  string
	record int64
}

// redactAgain removes the results that a job has got since it was redacted.
func (jm *Manager) redactAgain(r *Running) {
	if by := r.redactedBy.Load(); by != nil {
		jm.redactRest(jm.Life, by)
	}
}

// redactRest repeats a redaction.
func (jm *Manager) redactRest(ctx context.Context, by *redactor) {
	_, err := jm.Storage.DB.Redact(ctx, by.actor, by.record)
	if err == nil {
		err = jm.Storage.DB.Scrub(ctx)
	}
	if err != nil && call.CodeOf(err) != call.NotFound {
		jm.Log.Warn("the redaction is incomplete", "record", by.record, "error", err)
	}
}

// withdrawRedacted cancels a redacted job that an earlier process left open. The job cannot go on without its
// arguments, and machines would otherwise start a timed order that nobody can cancel any more.
func (jm *Manager) withdrawRedacted(ctx context.Context, j store.Job) error {
	jm.redactRest(ctx, &redactor{"overlord", j.Record})
	return jm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.CancelJob(ctx, j.ID, time.Now())
		return err
	})
}

// LateResults implements HistoryServiceHandler.
func (jm *Manager) LateResults(ctx context.Context, r *apipb.LateResultsRequest, out *connect.ServerStream[apipb.ResultGroup]) error {
	j, err := jm.oneJob(ctx, r.Job)
	if err != nil {
		return err
	}
	view := jm.findView(ctx, j)
	if err := jm.checkOutputs(ctx, j, view); err != nil {
		return err
	}
	jm.collectBelow(ctx, j)
	for g, err := range jm.Storage.DB.LateResults(ctx, j.ID) {
		if group := groupPB(g); err == nil && view.narrowGroup(group) {
			findStoredSecrecy(ctx, j).showGroup(group)
			err = out.Send(group)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

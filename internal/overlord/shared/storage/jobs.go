package storage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/work/job"
	"dominion/rollout"
	"dominion/target"
)

// actionNoTurn is the action of the audit record about a rollout that waits for no other.
const actionNoTurn = "job.no-turn"

// storedRollout converts a rollout to its row in the store.
func storedRollout(id call.JobID, ro *job.Rollout) store.Rollout {
	lines := make([]string, len(ro.Stages))
	for i, s := range ro.Stages {
		lines[i] = s.Key + "\t" + target.Fold(s.Names)
	}
	s := ro.State
	return store.Rollout{
		Job: id, Rules: ro.Rules.String(), Stages: strings.Join(lines, "\n"), Begun: s.Begun, Since: s.Since, Rested: s.Rested, Confirmed: s.Confirmed, PausedBy: s.PausedBy,
	}
}

// Rollout returns the rollout of a stored job, or nil if it has none.
func (k *Storage) Rollout(ctx context.Context, id call.JobID) (*job.Rollout, error) {
	row, err := k.DB.Rollout(ctx, id)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	ro := &job.Rollout{State: rollout.State{Begun: row.Begun, Since: row.Since, Rested: row.Rested, Confirmed: row.Confirmed, PausedBy: row.PausedBy}}
	if ro.Rules, err = rollout.Parse(row.Rules); err != nil {
		return nil, err
	}
	if ro.Health, _, err = store.MetaHealth.At(id.String()).Get(ctx, k.DB); err != nil {
		return nil, err
	}
	if ro.Rules.OnePer != "" {
		if ro.Partners, _, err = store.MetaPartners.At(id.String()).Get(ctx, k.DB); err != nil {
			return nil, err
		}
	}
	for line := range strings.SplitSeq(row.Stages, "\n") {
		key, folded, _ := strings.Cut(line, "\t")
		names, err := target.Unfold(folded)
		if err != nil {
			return nil, err
		}
		ro.Stages = append(ro.Stages, rollout.Stage{Names: names, Key: key})
	}
	return ro, nil
}

// KeepStage implements job's keeper.
func (k *Storage) KeepStage(ctx context.Context, id call.JobID, s rollout.State) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error { return tx.SetStage(ctx, id, s.Begun, s.Since, s.Rested) })
}

// KeepHealth implements job's keeper.
func (k *Storage) KeepHealth(ctx context.Context, id call.JobID, h job.Health) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error { return store.MetaHealth.At(id.String()).Set(ctx, tx, h) })
}

// SteerRollout stores and audits who paused a rollout (empty: nobody) and which stage is confirmed.
func (k *Storage) SteerRollout(ctx context.Context, c caller.Caller, action string, id call.JobID, pausedBy string, confirmed int) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := tx.SteerRollout(ctx, id, pausedBy, confirmed); err != nil {
			return err
		}
		rec := &auditpb.Record{Actor: c.Actor(), Action: action, Subject: id.String()}
		if confirmed > 0 {
			rec.Detail = fmt.Sprintf("stage %d", confirmed)
		}
		_, err := tx.Audit(rec)
		return err
	})
}

// BeginJob stores a job with its audit record. unsent lists the machines that cannot get the order yet.
func (k *Storage) BeginJob(ctx context.Context, p *job.Plan, rec *auditpb.Record, note audit.Note, unsent []string) error {
	row, err := store.NewJob(p)
	if err != nil {
		return err
	}
	var stages store.Rollout
	if p.Rollout != nil {
		stages = storedRollout(p.ID, p.Rollout)
	}
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := tx.OmitRepeatedNames(ctx, &row, rec.GetOrder()); err != nil {
			return err
		}
		index, err := tx.AuditNoted(rec, note)
		if err != nil {
			return err
		}
		if p.Rollout != nil {
			if err := tx.AddRollout(ctx, stages); err != nil {
				return err
			}
		}
		if p.Rollout != nil && p.Rollout.Rules.OnePer != "" {
			if err := store.MetaPartners.At(p.ID.String()).Set(ctx, tx, p.DescribePartners()); err != nil {
				return err
			}
		}
		if p.Rollout != nil && p.Rollout.Rules.NoTurn {
			skipped := &auditpb.Record{Actor: rec.Actor, Action: actionNoTurn, Subject: rec.Subject}
			if _, err := tx.Audit(skipped); err != nil {
				return err
			}
		}
		if len(unsent) > 0 {
			if err := tx.SetUnsent(ctx, p.ID, target.Fold(unsent)); err != nil {
				return err
			}
		}
		row.Record = index
		if err := tx.AddJob(ctx, row); err != nil {
			return err
		}
		return addRelations(ctx, tx, p)
	})
}

// addRelations stores what later orders must know of a job.
func addRelations(ctx context.Context, tx *store.Tx, p *job.Plan) error {
	if !p.Continues.IsZero() {
		if err := tx.AddRerun(ctx, p.Continues, p.ID); err != nil {
			return err
		}
	}
	if len(p.Settings) == 0 {
		return nil
	}
	return tx.AddSettings(ctx, p.ID, time.UnixMicro(p.DueUs), p.Settings)
}

// KeepResults implements job's keeper.
func (k *Storage) KeepResults(ctx context.Context, id call.JobID, groups []job.Group, end *job.End) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := tx.AddResults(ctx, id, groups); err != nil || end == nil {
			return err
		}
		return tx.CloseJob(ctx, id, time.Now(), end.Counts, end.Reason)
	})
}

// CancelJob withdraws an open job. For a closed job the error has the code NotFound.
func (k *Storage) CancelJob(ctx context.Context, c caller.Caller, id call.JobID) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		open, err := tx.CancelJob(ctx, id, time.Now())
		if err != nil {
			return err
		}
		if !open {
			return call.Errorf(call.NotFound, "no job %s is running", id)
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "job.cancel", Subject: id.String()})
		return err
	})
}

// CancelClosedJob withdraws a closed job from the machines that it gave up on.
func (k *Storage) CancelClosedJob(ctx context.Context, c caller.Caller, id call.JobID) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := tx.CancelClosedJob(ctx, id, time.Now()); err != nil {
			return err
		}
		_, err := tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "job.cancel", Subject: id.String()})
		return err
	})
}

// CloseJob implements job's keeper.
func (k *Storage) CloseJob(ctx context.Context, id call.JobID, end job.End) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error { return tx.CloseJob(ctx, id, time.Now(), end.Counts, end.Reason) })
}

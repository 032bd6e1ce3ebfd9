package recovery

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/policy"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

// redoLost makes the lost changes again that only take away, and whose notes say enough. It may be repeated.
func (sv *Service) redoLost(ctx context.Context, actor string) error {
	lost, err := sv.listLost(ctx)
	if err != nil {
		return err
	}

	if digest, isLost := findLostPolicy(lost); isLost {
		if err := sv.redoPolicy(ctx, digest); err != nil {
			return err
		}
	}
	for _, p := range sv.findLostMaintenance(lost) {
		if _, err := sv.Storage.BeginMaintenance(ctx, actor, p.Machines, p.Period); err != nil {
			return err
		}
	}

	lastOfGroup := make(map[string]string)
	for _, c := range lost {
		if c.Action == policy.RulesSet.Name {
			lastOfGroup[c.Subject] = c.Detail
		}
	}
	for group, detail := range lastOfGroup {
		if err := sv.Certs.Rules.RedoDeletion(ctx, actor, group, detail); err != nil {
			return err
		}
	}
	return errors.Join(sv.pauseStoppedSchedules(ctx, lost), sv.Jobs.Cleanups.RaiseLost(ctx, lost))
}

// redoPolicy puts the lost policy with a digest in force, if this host or a site has it.
func (sv *Service) redoPolicy(ctx context.Context, digest string) error {
	if !sv.Access.HasPolicy(digest) {
		if p := sv.Records.FindPolicyElsewhere(ctx, digest); p != nil {
			return sv.Access.TakeBackPolicy(ctx, p, "dominion recover")
		}
	}
	return sv.Access.NoteLostPolicy(ctx, digest)
}

// findLostPolicy returns the digest of the last policy among the lost changes, unless they end with its removal.
func findLostPolicy(lost []storage.Change) (digest string, isLost bool) {
	for _, c := range lost {
		if c.Action == storage.ActionPolicyChanged || c.Action == storage.ActionPolicyRemoved {
			digest = c.Detail
			isLost = c.Action == storage.ActionPolicyChanged
		}
	}
	return digest, isLost
}

// pauseStoppedSchedules pauses each schedule that the lost changes leave stopped or paused.
func (sv *Service) pauseStoppedSchedules(ctx context.Context, lost []storage.Change) (err error) {
	const wasStopped, wasPaused = "it was stopped after the backup", "it was paused after the backup"
	reasons := make(map[string]string)
	for _, c := range lost {
		switch name := strings.TrimPrefix(c.Subject, "schedule/"); {
		case sv.Parent != nil: // The top overlord decides.
		case c.Action == "schedule.end":
			reasons[name] = wasStopped
		case c.Action == "schedule.pause":
			reasons[name] = wasPaused
		case c.Action == "schedule.resume", c.Action == "schedule.set" && reasons[name] == wasStopped:
			delete(reasons, name)
		}
	}

	for name, reason := range reasons {
		err = errors.Join(err, sv.Certs.Schedules.RedoPause(ctx, name, reason))
	}
	return err
}

// describeLost adds the lost changes to an answer, and the maintenances and events that come back.
func (sv *Service) describeLost(ctx context.Context, out *apipb.RecoverResponse) error {
	lost, err := sv.listLost(ctx)
	for _, c := range lost {
		out.Lost = append(out.Lost, &apipb.LostChange{
			TimeMs: c.TimeMs, Actor: c.Actor, Action: c.Action, Subject: c.Subject,
		})
	}
	if digest, isLost := findLostPolicy(lost); isLost {
		effect := &apipb.RestoreEffect{Kind: "policy", State: "lost"}
		if sv.Access.HasPolicy(digest) {
			effect.State = "kept"
		} else if sv.Records.FindPolicyElsewhere(ctx, digest) != nil {
			effect.State = "restored"
		}
		out.Effects = append(out.Effects, effect)
	}
	if kinds := listCutKinds(lost); kinds != nil {
		out.Effects = append(out.Effects, &apipb.RestoreEffect{
			Kind: "changes", State: "cut", Detail: strings.Join(kinds, ", "),
		})
	}
	for _, p := range sv.findLostMaintenance(lost) {
		out.Effects = append(out.Effects, &apipb.RestoreEffect{
			Kind: "maintenance", State: "restored", Machines: target.Fold(p.Machines), Detail: p.String(),
		})
	}

	drained, unread := sv.Jobs.Cleanups.ListLost(ctx, lost)
	if drained != nil {
		out.Effects = append(out.Effects, &apipb.RestoreEffect{
			Kind: "cleanup", State: "missing", Machines: target.Fold(drained),
		})
	}
	return errors.Join(err, unread)
}

// findLostMaintenance returns the lost periods that have not expired, and that no stored one covers.
func (sv *Service) findLostMaintenance(lost []storage.Change) []maintenance.Shared {
	stored := sv.Storage.Maintenance().Own().SelectOpen()
	return replayMaintenance(lost).Select(func(machine string, p maintenance.Period) bool {
		covers := func(other maintenance.Period) bool {
			return !other.Until.Before(p.Until) && (!other.IsPlanned || !other.Since.After(p.Since))
		}
		return p.Until.After(time.Now()) && !slices.ContainsFunc(stored[machine], covers)
	}).ListPeriods()
}

// replayMaintenance returns the periods that some changes have begun or planned, and neither ended nor replaced.
func replayMaintenance(changes []storage.Change) (periods maintenance.Table) {
	for _, c := range changes {
		p, isPeriod := parsePeriod(c)
		machines, err := target.Expand(c.Subject)
		if !isPeriod || err != nil {
			continue
		}

		same := periods.SelectMachines(machines).Select(func(_ string, old maintenance.Period) bool {
			return old.By == p.By && old.Until.Equal(p.Until)
		})
		periods = periods.Without(same)
		if c.Action != "maintenance.end" {
			periods = periods.Without(periods.FindReplaced(machines, p)).With(maintenance.TableOf(machines, p))
		}
	}
	return periods
}

// periodShape matches maintenance.Period.String, even if its reason was cut short.
var periodShape = lazyregexp.New(`(?s)(?:from (.{19}) UTC )?until (.{19}) UTC, by (\S+)(?: \((.*?)\)?)?$`)

func parsePeriod(c storage.Change) (p maintenance.Period, isValid bool) {
	parts := periodShape().FindStringSubmatch(c.Detail)
	if parts == nil || !strings.HasPrefix(c.Action, "maintenance.") {
		return p, false
	}

	until, err := time.Parse(time.DateTime, parts[2])
	p = maintenance.Period{Since: time.UnixMilli(c.TimeMs).UTC(), Until: until, By: parts[3], Reason: parts[4]}
	if since, err := time.Parse(time.DateTime, parts[1]); err == nil {
		p.Since, p.IsPlanned = since, true
	}
	return p, err == nil
}

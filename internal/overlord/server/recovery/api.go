package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// minKeep is the length of the shortest part of an id that names a job or token.
const minKeep = 4

// Recover implements RecoveryServiceHandler.
func (sv *Service) Recover(ctx context.Context, r *apipb.RecoverRequest) (*apipb.RecoverResponse, error) {
	return sv.recover(ctx, r, r.Force)
}

// RecoverLog answers AuditService.Recover. A log with a known problem is always recovered.
func (sv *Service) RecoverLog(ctx context.Context, r *apipb.AuditRecoverRequest) (*apipb.AuditRecoverResponse, error) {
	late := sv.Storage.LateWitnesses()
	out, err := sv.recover(ctx, &apipb.RecoverRequest{Confirm: r.Confirm, Token: r.Token}, !sv.isHeldWithSoundLog())
	switch {
	case err != nil:
		return nil, err
	case out.Log != nil:
		return out.Log, nil
	case len(late) == 0:
		return sv.Storage.Recover(ctx, caller.From(ctx), false, nil) // it says that there is nothing to recover from
	}
	now, _ := sv.Storage.DB.Checkpoint()
	return &apipb.AuditRecoverResponse{
		Epoch: now.Epoch, AbandonedSize: uint64(now.Size),
		RestoredSize: uint64(now.Size), Done: out.Done,
	}, nil
}

// recover describes what is left to decide, and carries it out if req confirms. The root's key signs the outcome, so
// only root on the overlord's host may ask.
func (sv *Service) recover(ctx context.Context, req *apipb.RecoverRequest, force bool) (*apipb.RecoverResponse, error) {
	c := caller.From(ctx)
	if !c.Local {
		return nil, call.Errorf(call.Denied, "only root on the overlord's host may recover it from a restore")
	}
	if len(req.Lists) > pki.MaxHeldLists {
		return nil, call.Errorf(call.Invalid, "too many revocation lists: %d (the limit is %d at a time)",
			len(req.Lists),
			pki.MaxHeldLists)
	}
	sv.confirming.Lock()
	defer sv.confirming.Unlock()
	for _, signed := range req.Lists {
		if err := sv.takeList(ctx, "a file", signed); err != nil {
			return nil, err
		}
	}
	sv.awaitLists(ctx)
	if sv.MustRestart() {
		return nil, call.Errorf(call.Unavailable, "the overlord has just detected a restore, and is restarting to "+
			"put its "+
			"jobs on hold; try again")
	}
	out, err := sv.describe(ctx, req.Keep)
	if err != nil {
		return nil, err
	}
	if req.SkipLog && !req.Confirm {
		return out, nil
	}
	if req.Confirm && !force {
		if err := checkListsKnown(out, len(req.Lists) > 0 || sv.Parent.Status().GetConnected()); err != nil {
			return nil, err
		}
	}
	explain := sv.Tree.RecoverySigner(c, req.Token)
	if out.HeldSinceMs != 0 || sv.Storage.AuditProblem() != "" {
		if out.Log, err = sv.Storage.Recover(ctx, c, req.Confirm, explain); err != nil {
			return nil, err
		}
	}
	if !req.Confirm {
		return out, nil
	}
	ctx = context.WithoutCancel(ctx) // the epoch has begun, so the rest must follow
	if out.Log != nil {
		sv.Log.Warn("audit log recovered", "epoch", out.Log.Epoch, "abandoned", out.Log.AbandonedSize, "restored",
			out.Log.RestoredSize)
		sv.Presence.ShowCheckpoints()
		if err := sv.resume(ctx, c, out); err != nil {
			return nil, err
		}
	} else if out.HeldSinceMs == 0 { // An earlier confirmation may have failed after it ended the hold.
		if err := sv.Jobs.ResumeHeld(ctx); err != nil {
			return nil, err
		}
	}
	keepsRules := slices.Contains(out.Kept, provisioning.ApprovalRules)
	if keepsRules {
		if err := sv.Nodes.ResumeApprovalRules(ctx, c.Actor()); err != nil {
			return nil, err
		}
	}
	amended, err := sv.Storage.AmendRecoveries(ctx, c, explain)
	if amended {
		sv.Presence.ShowCheckpoints()
	}
	if err != nil && out.Log == nil {
		return nil, err
	}
	tookLists := len(req.Lists) > 0
	hasSigned := out.Log != nil || amended
	out.Done = hasSigned || tookLists || keepsRules
	out.Late = sv.Storage.LateWitnesses()
	return out, nil
}

// awaitLists waits a little for the machines that are being asked for their lists.
func (sv *Service) awaitLists(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	for asking := true; asking && await.Sleep(ctx, 10*time.Millisecond) == nil; {
		asking = false
		sv.asked.Range(func(_, _ any) bool { asking = true; return false })
	}
}

// checkListsKnown refuses to end a hold that is all that keeps revoked operators out. hasList says that the list
// has come from a file or from the parent.
func checkListsKnown(state *apipb.RecoverResponse, hasList bool) error {
	heard, _ := target.Unfold(state.Heard) // describe folded both
	unheard, _ := target.Unfold(state.Unheard)
	const otherwise = "or repeat the revocations made since the backup and run this command again with --force"
	switch {
	case state.HeldSinceMs == 0 || len(unheard) == 0 || hasList:
	case len(heard) == 0:
		return call.Errorf(call.Conflict, "no machine has connected since the restore, so revocations may be "+
			"missing; wait for machines to connect, %s", otherwise)
	case len(heard) <= len(unheard): // the few that have may be the revoked ones
		return call.Errorf(call.Conflict, "only %d of %d machines have connected since the restore, so revocations may be missing; wait for more, %s",
			len(heard), len(heard)+len(unheard), otherwise)
	}
	return nil
}

// listEffects returns what the end of the hold does to the state of all parts.
func (sv *Service) listEffects(ctx context.Context) (all []*apipb.RestoreEffect, _ error) {
	for _, part := range sv.AllParts {
		if part.RestoreEffects == nil {
			continue
		}
		effects, err := part.RestoreEffects(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, effects...)
	}
	return all, nil
}

// findKept returns the whole id of each held job or token that a word names. A word may also name the approval rules.
func findKept(state *apipb.RecoverResponse, words []string) (kept []string, err error) {
	var ids []string
	for _, j := range state.Jobs {
		ids = append(ids, j.Job)
	}
	for _, t := range state.Tokens {
		ids = append(ids, t.Id)
	}
	for _, e := range state.Effects {
		if e.Kind == "approval" {
			ids = append(ids, e.Name)
		}
	}
	for _, word := range words {
		named := slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
			return len(word) < minKeep || !strings.HasPrefix(id, word) && !strings.HasSuffix(id, word)
		})
		if len(named) != 1 {
			return nil, call.Errorf(call.Invalid, "%.60q matches %d held jobs or tokens, but must match exactly "+
				"one; list them with: dominion recover", word, len(named))
		}
		kept = append(kept, named[0])
	}
	return kept, nil
}

// resume stores what had to wait for a sound audit log, ends the hold, and lets the open jobs go on.
func (sv *Service) resume(ctx context.Context, c caller.Caller, state *apipb.RecoverResponse) error {
	if err := sv.Hosts.OpenIssuers(ctx); err != nil {
		return err
	}
	if err := sv.uniteLists(ctx); err != nil {
		return err
	}
	if state.HeldSinceMs != 0 {
		if err := sv.Records.FinishRestore(ctx); err != nil {
			return err
		}
		if err := sv.redoLost(ctx, c.Actor()); err != nil {
			return fmt.Errorf("reapply the changes lost in the restore: %w", err)
		}
		if err := sv.Nodes.HoldAfterRestore(ctx, c.Actor()); err != nil {
			return fmt.Errorf("set boot=hold for nodes that may already be installed: %w", err)
		}
		if err := sv.Storage.EndHold(ctx, func(tx *store.Tx) error {
			return endHeld(ctx, tx, c.Actor(),
				state)
		}); err != nil {
			return fmt.Errorf("release the hold after the restore: %w", err)
		}
	}
	sv.adoptMachines(ctx, sv.Fleet.Sessions()...)
	if err := sv.Jobs.ResumeHeld(ctx); err != nil {
		return err
	}
	if sv.Parent != nil {
		sv.Background.Go(sv.Tree.CancelEndedOrders)
	} else if mayRun := sv.Certs.Schedules.StopRestored(ctx); len(mayRun) > 0 {
		state.Effects = markUnconfirmed(state.Effects, mayRun)
	}
	return nil
}

// markUnconfirmed moves some sorted machines from the stopped schedules to an effect of their own.
func markUnconfirmed(effects []*apipb.RestoreEffect, mayRun []string) []*apipb.RestoreEffect {
	for _, e := range effects {
		if e.Kind == "schedule" && e.Name != "" {
			machines, _ := target.Unfold(e.Machines) // The scheduler has folded them.
			e.Machines = target.Fold(nameset.Subtract(nameset.Sort(machines), mayRun))
		}
	}
	return append(effects, &apipb.RestoreEffect{Kind: "schedule", State: "unconfirmed", Machines: target.Fold(mayRun)})
}

// endHeld cancels the held jobs and revokes the held tokens, except those that root keeps.
func endHeld(ctx context.Context, tx *store.Tx, actor string, state *apipb.RecoverResponse) error {
	records := []*auditpb.Record{{Actor: actor, Action: "restore.confirmed", Detail: state.Why}}
	for _, id := range state.Kept {
		records = append(records, &auditpb.Record{Actor: actor, Action: "restore.kept", Subject: id})
	}
	for _, c := range state.Lost {
		records = append(records, &auditpb.Record{
			Actor: actor, Action: "restore.lost", Subject: c.Subject,
			Detail: fmt.Sprintf("%s by %s at %s", c.Action, c.Actor, phrase.Stamp(c.TimeMs)),
		})
	}
	for _, w := range state.Withdrawn {
		records = append(records, jobs.WithdrawnRecord(actor, w.Job, truncate.Line(w.Machines, maxNames)))
	}
	for _, j := range state.Jobs {
		id, err := call.ParseJobID(j.Job)
		if err == nil { // any machine may have been sent the order since the backup
			err = tx.ChangeUnsent(ctx, id, "")
		}
		if err == nil && !slices.Contains(state.Kept, j.Job) {
			_, err = tx.CancelJob(ctx, id, time.Now())
			records = append(records, &auditpb.Record{
				Actor: actor, Action: "job.cancel", Subject: j.Job,
				Detail: "held since a restore",
			})
		}
		if err != nil {
			return err
		}
	}
	for _, t := range state.Tokens {
		if slices.Contains(state.Kept, t.Id) {
			continue
		}
		if err := tx.DeleteToken(ctx, t.Id); err != nil {
			return err
		}
		records = append(records, &auditpb.Record{
			Actor: actor, Action: "token.revoke", Subject: "token/" + t.Id,
			Detail: "held since a restore",
		})
	}
	for _, r := range records {
		if _, err := tx.Audit(r); err != nil {
			return err
		}
	}
	return nil
}

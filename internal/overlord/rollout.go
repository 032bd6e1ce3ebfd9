package overlord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/job"
	"dominion/internal/policy"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/rollout"
	"dominion/target"
)

// RollOut implements FleetServiceHandler.
func (a fleetAPI) RollOut(ctx context.Context, r *connect.Request[apipb.RollOutRequest], out *connect.ServerStream[apipb.CallEvent]) error {
	if r.Msg.Call == nil {
		return call.Errorf(call.Invalid, "there is no order")
	}
	rules, err := rollout.Parse(r.Msg.Rules)
	if err != nil {
		return err
	}
	return a.carryOut(ctx, r.Msg.Call, &rules, out)
}

// divide fixes who is in which stage of an order to some machines.
func (o *Overlord) divide(ctx context.Context, rules *rollout.Rules, names []string) (*job.Rollout, error) {
	keys, err := o.keysOf(ctx, rules.OrderBy, names)
	if err != nil {
		return nil, err
	}
	stages, err := rules.Stages(names, keys)
	if err != nil {
		return nil, err
	}
	return &job.Rollout{Rules: *rules, Stages: stages}, nil
}

// keysOf returns the rack, or group, of each machine of which one is known.
func (o *Overlord) keysOf(ctx context.Context, by string, names []string) (map[string]string, error) {
	keys := make(map[string]string)
	switch path, fact := strings.CutPrefix(by, "facts."); {
	case by == "":
		return nil, nil
	case fact:
		steps := strings.Split(path, ".")
		for m, err := range o.storage.db.Facts(ctx) {
			if err != nil {
				return nil, fmt.Errorf("read the facts: %w", err)
			}
			if _, asked := slices.BinarySearch(names, m.Name); !asked {
				continue
			}
			if key := factAt(m.Facts, steps); key != "" {
				keys[m.Name] = key
			}
		}
	default:
		if err := o.groupOf(ctx, by, names, keys); err != nil {
			return nil, err
		}
	}
	if len(keys) == 0 {
		return nil, call.Errorf(call.Invalid, "--order-by %s: that is known of none of the machines; dominion minions show and dominion group list tell what is", by)
	}
	return keys, nil
}

// groupOf finds the first of the groups that a machine is in, by name; by is "group" or "group=GLOB".
func (o *Overlord) groupOf(ctx context.Context, by string, names []string, keys map[string]string) error {
	_, glob, _ := strings.Cut(by, "=")
	pattern, err := target.Glob(defaulted(glob, "*"))
	if err != nil {
		return call.Errorf(call.Invalid, "--order-by %s: %v", by, err)
	}
	groups, err := o.allGroups(ctx, names)
	if err != nil {
		return err
	}
	for group, members := range groups {
		if !pattern.Match(group) {
			continue
		}
		for _, m := range members {
			if _, asked := slices.BinarySearch(names, m); asked && (keys[m] == "" || group < keys[m]) {
				keys[m] = group
			}
		}
	}
	return nil
}

const maxKey = 100 // bytes of the name of a rack

// factAt returns a fact as text; empty when there is none, or it is no single value.
func factAt(doc []byte, path []string) string {
	for _, name := range path {
		var fields map[string]json.RawMessage
		if json.Unmarshal(doc, &fields) != nil {
			return ""
		}
		doc = fields[name]
	}
	var v any
	if json.Unmarshal(doc, &v) != nil {
		return ""
	}
	switch v := v.(type) {
	case string:
		return strings.Join(strings.Fields(truncate.Bytes(v, maxKey)), " ")
	case bool, float64:
		return truncate.Bytes(string(doc), maxKey)
	}
	return ""
}

// storedRollout returns a roll-out as the store has it.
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

// rollout returns the stages of a stored job; nil: it has none.
func (k *storage) rollout(ctx context.Context, id call.JobID) (*job.Rollout, error) {
	row, err := k.db.Rollout(ctx, id)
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
	for line := range strings.SplitSeq(row.Stages, "\n") {
		key, folded, _ := strings.Cut(line, "\t")
		names, err := expand(folded)
		if err != nil {
			return nil, err
		}
		ro.Stages = append(ro.Stages, rollout.Stage{Names: names, Key: key})
	}
	return ro, nil
}

// KeepStage implements job's keeper.
func (k *storage) KeepStage(ctx context.Context, id call.JobID, s rollout.State) error {
	return k.db.Update(ctx, func(tx *store.Tx) error { return tx.SetStage(ctx, id, s.Begun, s.Since, s.Rested) })
}

// steer stores who holds a roll-out up, or that nobody does, and the stage that is confirmed.
func (k *storage) steer(ctx context.Context, c caller, action string, id call.JobID, pausedBy string, confirmed int) error {
	return k.db.Update(ctx, func(tx *store.Tx) error {
		if err := tx.SteerRollout(ctx, id, pausedBy, confirmed); err != nil {
			return err
		}
		rec := &auditpb.Record{Actor: c.actor(), Action: action, Subject: id.String()}
		if confirmed > 0 {
			rec.Detail = fmt.Sprintf("stage %d", confirmed)
		}
		_, err := tx.Audit(rec)
		return err
	})
}

// Steer implements FleetServiceHandler.
func (a fleetAPI) Steer(ctx context.Context, r *connect.Request[apipb.SteerRequest]) (*connect.Response[apipb.SteerResponse], error) {
	id, err := call.ParseJobID(r.Msg.Job)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	run := a.o.jobs.job(id)
	if run == nil {
		return nil, call.Errorf(call.NotFound, "no job %s is running", id)
	}
	action := policy.JobResume
	if r.Msg.Pause {
		action = policy.JobPause
	}
	c := callerFrom(ctx)
	if c.Name != run.run.Plan.Operator {
		if c, err = a.o.admit(ctx, action, id.String()); err != nil {
			return nil, err
		}
	}
	run.steering.Lock() // what is confirmed is the stage that was looked at
	defer run.steering.Unlock()
	now := run.run.Watch(0).Rolling
	if now == nil {
		return nil, call.Errorf(call.Invalid, "job %s has no stages; end it with: dominion job cancel %[1]s", id)
	}
	if r.Msg.Pause {
		err = a.pause(ctx, c, run, now)
	} else {
		err = a.goOn(ctx, c, run, now, int(min(r.Msg.Stage, rollout.MaxStages)))
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&apipb.SteerResponse{Now: rollingPB(run.run.Watch(0).Rolling)}), nil
}

func (a fleetAPI) pause(ctx context.Context, c caller, run *running, now *rollout.Progress) error {
	id := run.run.Plan.ID
	switch {
	case now.Stage == now.Stages:
		return call.Errorf(call.Conflict, "the last stage of job %s has begun; end it with: dominion job cancel %[1]s", id)
	case now.PausedBy != "":
		return call.Errorf(call.Conflict, "job %s is paused already, by %s", id, now.PausedBy)
	}
	if err := a.o.storage.steer(ctx, c, "job.pause", id, c.Name, 0); err != nil {
		return err
	}
	run.run.Hold(c.Name)
	return nil
}

// goOn lets a roll-out go on. When a stage is over the next one is confirmed, too: stage,
// or whichever it is.
func (a fleetAPI) goOn(ctx context.Context, c caller, run *running, now *rollout.Progress, stage int) error {
	id, confirmed := run.run.Plan.ID, 0
	switch now.Step {
	case rollout.Ask, rollout.Paused:
		if confirmed = now.Stage + 1; stage != 0 && stage != confirmed {
			return call.Errorf(call.Conflict, "job %s waits before stage %d, not %d; somebody else let it go on", id, confirmed, stage)
		}
	default:
		if now.PausedBy == "" {
			return call.Errorf(call.Conflict, "nothing holds job %s up: see it with: dominion job show %[1]s", id)
		}
	}
	if err := a.o.storage.steer(ctx, c, "job.resume", id, "", confirmed); err != nil {
		return err
	}
	run.run.GoOn(confirmed)
	return nil
}

func rollingPB(r *rollout.Progress) *apipb.Rolling {
	if r == nil {
		return nil
	}
	return &apipb.Rolling{
		Step: uint32(r.Step), UntilMs: ms(r.Until), Stage: uint64(r.Stage), Stages: uint64(r.Stages), Next: uint64(r.Coming),
		Failures: uint64(r.Failures), Tolerated: uint64(r.Tolerated), PausedBy: r.PausedBy,
	}
}

// rolloutPB returns the stages of a job with what became of their machines; nil: it has none.
func (a fleetAPI) rolloutPB(ctx context.Context, j store.Job) (*apipb.Rollout, error) {
	ro, err := a.o.storage.rollout(ctx, j.ID)
	if ro == nil || err != nil {
		return nil, err
	}
	outcomes, err := a.o.storage.db.Outcomes(ctx, j.ID)
	if err != nil {
		return nil, err
	}
	status := make(map[string]call.Status)
	var counts call.Counts
	for _, g := range outcomes {
		names, err := expand(g.Names)
		if err != nil {
			return nil, err
		}
		for _, n := range names {
			status[n] = g.Status
		}
		counts.Add(g.Status, len(names))
	}
	out := &apipb.Rollout{Rules: ro.Rules.String(), Stages: make([]*apipb.Stage, len(ro.Stages))}
	at := rollout.Position{Stages: len(ro.Stages), Failures: ro.Rules.Failures(counts), Over: ro.State.Begun}
	for i, s := range ro.Stages {
		by := make(map[call.Status][]string)
		for _, n := range s.Names {
			by[status[n]] = append(by[status[n]], n)
		}
		at.Machines += len(s.Names)
		if i < ro.State.Begun && len(by[0]) > 0 {
			at.Over = min(at.Over, i)
		}
		out.Stages[i] = &apipb.Stage{
			Names: target.Fold(s.Names), Key: s.Key, Machines: uint64(len(s.Names)), Answered: uint64(len(by[call.Answered])),
			Failed: target.Fold(by[call.DidFail]), Unreachable: target.Fold(by[call.Unreachable]), Skipped: target.Fold(by[call.Skipped]),
		}
	}
	if n := ro.State.Begun; n < at.Stages {
		at.Coming = len(ro.Stages[n].Names)
	}
	now := ro.Rules.Progress(at, ro.State, time.Now())
	if !j.Closed.IsZero() && now.Step != rollout.Stopped {
		now.Step, now.Until = rollout.Done, time.Time{}
	}
	out.Now = rollingPB(&now)
	return out, nil
}

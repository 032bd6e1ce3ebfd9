package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/work/job"
	"dominion/rollout"
	"dominion/target"
)

// RollOut implements FleetServiceHandler.
func (jm *Manager) RollOut(ctx context.Context, r *apipb.RollOutRequest, out *connect.ServerStream[apipb.CallEvent]) error {
	if r.Call == nil {
		return call.Errorf(call.Invalid, "the request contains no order")
	}
	rules, err := rollout.Parse(r.Rules)
	if err != nil {
		return err
	}
	return jm.acceptOrder(ctx, r.Call, &rules, out)
}

// stagesOf assigns the machines of an order to stages.
func (jm *Manager) stagesOf(ctx context.Context, rules *rollout.Rules, names []string) (*job.Rollout, error) {
	_, hidden := caller.ViewOf(ctx).Split(policy.Facts, names)
	if hidden != nil && rules.OrderBy != "" {
		return nil, caller.ErrUnreadable(ctx, policy.Facts, "all machines of a rollout with --order-by")
	}
	if hidden != nil && rules.OnePer != "" {
		return nil, caller.ErrUnreadable(ctx, policy.Facts, "all machines of a rollout with --one-per")
	}

	keys, err := jm.keysOf(ctx, rules.OrderBy, names)
	if err != nil {
		return nil, err
	}
	values, err := jm.findValues(ctx, rules.OnePer)
	if err != nil {
		return nil, err
	}
	stages, err := rules.StagesApart(names, keys, values)
	if err != nil {
		return nil, err
	}
	return &job.Rollout{Rules: *rules, Stages: stages, Partners: job.Partners{Sets: listSets(names, values)}}, nil
}

// StagePreview answers the preview of a rollout.
type StagePreview struct{ Jobs *Manager }

// PreviewStages implements PreviewServiceHandler.
func (p StagePreview) PreviewStages(ctx context.Context, r *apipb.StagesRequest) (*apipb.Rollout, error) {
	rules, err := rollout.Parse(r.Rules)
	if err != nil {
		return nil, err
	}
	names, err := target.Unfold(r.Names)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "names: %v", err)
	}
	ro, err := p.Jobs.stagesOf(ctx, &rules, nameset.Sort(names))
	if err != nil {
		return nil, err
	}

	return describeStages(ro), nil
}

// describeStages converts a rollout without its progress. It names no partner outside the order.
func describeStages(ro *job.Rollout) *apipb.Rollout {
	out := &apipb.Rollout{Rules: ro.Rules.String()}
	isOrdered := make(map[string]bool)
	for _, s := range ro.Stages {
		stage := &apipb.Stage{Names: target.Fold(s.Names), Key: s.Key, Machines: uint64(len(s.Names))}
		out.Stages = append(out.Stages, stage)
		for _, name := range s.Names {
			isOrdered[name] = true
		}
	}

	for _, folded := range ro.Partners.Sets {
		set, _ := target.Unfold(folded) // This overlord has folded them.
		if set = slices.DeleteFunc(set, func(name string) bool { return !isOrdered[name] }); len(set) > 1 {
			out.Partners = append(out.Partners, target.Fold(set))
		}
	}
	return out
}

// keysOf returns each machine's --order-by key, such as its rack or group, where it has one.
func (jm *Manager) keysOf(ctx context.Context, by string, names []string) (map[string]string, error) {
	keys := make(map[string]string)
	switch path, fact := strings.CutPrefix(by, "facts."); {
	case by == "":
		return nil, nil
	case strings.HasPrefix(by, label.Prefix):
		for name, labels := range jm.targets.AskForLabels(ctx, names) {
			if value := labels[by[len(label.Prefix):]]; value != "" {
				keys[name] = value
			}
		}
		if len(keys) == 0 {
			const text = "--order-by %s: no machine of the target has this label; see: dominion label list"
			return nil, call.Errorf(call.Invalid, text, by)
		}
	case fact:
		if _, err := jm.readFact(ctx, path, names, keys); err != nil {
			return nil, err
		}
	default:
		if err := jm.groupOf(ctx, by, names, keys); err != nil {
			return nil, err
		}
	}
	if len(keys) == 0 {
		return nil, call.Errorf(call.Invalid, "--order-by %s: no machine of the target has this fact or group; see: dominion modules facts.all, dominion group list", by)
	}
	return keys, nil
}

// readFact sets the keys of some sorted machines to a fact. It returns those whose sub-overlord has not answered.
func (jm *Manager) readFact(ctx context.Context, fact string, names []string, keys map[string]string) ([]string, error) {
	path := strings.Split(fact, ".")
	for m, err := range jm.Storage.DB.Facts(ctx) {
		if err != nil {
			return nil, fmt.Errorf("read the facts: %w", err)
		}
		if _, asked := slices.BinarySearch(names, m.Name); !asked {
			continue
		}
		if key := factAt(m.Facts, path); key != "" {
			keys[m.Name] = key
		}
	}

	below := slices.DeleteFunc(slices.Clone(names), jm.Directory.Now().IsOwn)
	if len(below) == 0 {
		return nil, nil
	}
	facts, err := jm.routes.FetchFacts(ctx, below)
	for name, doc := range facts {
		if key := factAt(doc, path); key != "" {
			keys[name] = key
		}
	}
	return nameset.Subtract(below, slices.Sorted(maps.Keys(facts))), err
}

// groupOf sets each machine's key to its first matching group by name; by is "group" or "group=GLOB".
func (jm *Manager) groupOf(ctx context.Context, by string, names []string, keys map[string]string) error {
	groups, err := jm.matchGroups(ctx, "--order-by", by, names)
	for group, found := range groups {
		for _, m := range found.Members {
			if _, asked := slices.BinarySearch(names, m); asked && (keys[m] == "" || group < keys[m]) {
				keys[m] = group
			}
		}
	}
	return err
}

// matchGroups returns the groups that the value of a flag, "group" or "group=GLOB", stands for.
func (jm *Manager) matchGroups(ctx context.Context, flag, by string, names []string) (targets.Groups, error) {
	_, glob, _ := strings.Cut(by, "=")
	pattern, err := target.Glob(cmp.Or(glob, "*"))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%s %s: %v", flag, by, err)
	}
	groups, err := jm.targets.FindGroups(ctx, targets.GroupQuery{All: true, Among: names, Freshness: targets.ByAsking})
	maps.DeleteFunc(groups, func(group string, _ partial.Group) bool { return !pattern.Match(group) })
	return groups, err
}

const maxKey = 100 // bytes of a key taken from a fact

// factAt returns a fact as text, or "" if it is missing or not a scalar.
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

// Steer implements FleetServiceHandler.
func (jm *Manager) Steer(ctx context.Context, r *apipb.SteerRequest) (*apipb.SteerResponse, error) {
	id, err := call.ParseJobID(r.Job)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	run, loaded, err := jm.findToStop(ctx, id)
	if err != nil {
		return nil, err
	}
	if !loaded && !r.Pause {
		return nil, call.Errorf(call.NotFound, "job %s is open, but the overlord has not loaded its jobs yet; "+
			"resume it later", id)
	}
	action := policy.JobResume
	if r.Pause {
		action = policy.JobPause
	}
	c := caller.From(ctx)
	if c.Name != run.Run.Plan.Operator {
		if c, err = jm.access.Admit(ctx, action, id.String()); err != nil {
			return nil, err
		}
	}
	if !r.Pause {
		if err := jm.access.AdmitResume(ctx, action.Name, id.String()); err != nil {
			return nil, err
		}
	}
	run.steering.Lock() // the stage must not be confirmed by another operator between the check and the write
	defer run.steering.Unlock()
	now := run.Run.Watch(0).Rolling
	if now == nil {
		return nil, call.Errorf(call.Invalid, "job %s has no stages; stop it with: dominion job cancel %[1]s", id)
	}
	if r.Pause {
		err = jm.pause(ctx, c, run, now)
	} else {
		err = jm.goOn(ctx, c, run, now, int(min(r.Stage, rollout.MaxStages)))
	}
	if err != nil {
		return nil, err
	}
	return &apipb.SteerResponse{Now: rollingPB(run.Run.Watch(0).Rolling)}, nil
}

func (jm *Manager) pause(ctx context.Context, c caller.Caller, run *Running, now *rollout.Progress) error {
	id := run.Run.Plan.ID
	switch {
	case now.Stage == now.Stages:
		return call.Errorf(call.Conflict, "the last stage of job %s has already started; to stop the job: dominion "+
			"job cancel %[1]s", id)
	case now.PausedBy != "":
		return call.Errorf(call.Conflict, "job %s was already paused by %s", id, now.PausedBy)
	}
	return jm.holdRollout(ctx, c, run)
}

func (jm *Manager) holdRollout(ctx context.Context, c caller.Caller, run *Running) error {
	id := run.Run.Plan.ID
	note := jm.Storage.NewStopNote(unstoredstops.JobPause, c.Actor(), id.String())
	run.Run.Hold(c.Name)
	return jm.Storage.RetryStop(note, func(ctx context.Context) error {
		return jm.Storage.SteerRollout(ctx, c, "job.pause", id, c.Name, 0)
	})(ctx)
}

// goOn resumes a rollout. Between stages it confirms the next one, which must equal a non-zero stage.
func (jm *Manager) goOn(ctx context.Context, c caller.Caller, run *Running, now *rollout.Progress, stage int) error {
	id, confirmed := run.Run.Plan.ID, 0
	switch now.Step {
	case rollout.Ask, rollout.Paused:
		if confirmed = now.Stage + 1; stage != 0 && stage != confirmed {
			return call.Errorf(call.Conflict, "job %s is waiting before stage %d, not %d; someone else has "+
				"resumed it", id, confirmed, stage)
		}
	default:
		if now.PausedBy == "" {
			return call.Errorf(call.Conflict, "job %s is not waiting; see: dominion job show %[1]s", id)
		}
	}
	if jm.Storage.Stops.Await(ctx) != nil { // A queued pause would overwrite this.
		return call.Errorf(call.Unavailable, "cannot resume a job until earlier cancellations and pauses have been "+
			"stored; see: dominion status")
	}
	if err := jm.Storage.SteerRollout(ctx, c, "job.resume", id, "", confirmed); err != nil {
		return err
	}
	run.Run.GoOn(confirmed)
	return nil
}

func rollingPB(r *rollout.Progress) *apipb.Rolling {
	if r == nil {
		return nil
	}
	return &apipb.Rolling{
		Step: uint32(r.Step), UntilMs: apipb.Millis(r.Until), Stage: uint64(r.Stage), Stages: uint64(r.Stages), Next: uint64(r.Coming),
		Failures: uint64(r.Failures), Tolerated: uint64(r.Tolerated), PausedBy: r.PausedBy, WaitsFor: r.WaitsFor,
	}
}

// addStages adds a job's stages to its summary, with the outcomes of their machines and of their checks.
func (jm *Manager) addStages(ctx context.Context, j store.Job, summary *apipb.Job) error {
	ro, err := jm.Storage.Rollout(ctx, j.ID)
	if ro == nil || err != nil {
		return err
	}
	outcomes, err := jm.Storage.DB.Outcomes(ctx, j.ID)
	if err != nil {
		return err
	}
	status := make(map[string]call.Status)
	failures := len(ro.Health.Lost)
	for _, g := range outcomes {
		names, err := target.Unfold(g.Names)
		if err != nil {
			return err
		}
		for _, n := range names {
			status[n] = g.Status
		}
		if ro.IsFailure(g.Code, g.Cause, g.Status) {
			failures += len(names)
		}
	}
	for _, n := range ro.Health.Lost {
		status[n] = call.DidFail
	}
	hasSucceeded := func(machine string) bool { return status[machine] == call.Answered }
	summary.Checks = listChecksPB(ctx, ro.ListChecks(!j.Closed.IsZero(), hasSucceeded))

	out := describeStages(ro)
	at := rollout.Position{Stages: len(ro.Stages), Failures: failures, Over: ro.State.Begun}
	at.Watched = ro.CountWatchedStages()
	for i, s := range ro.Stages {
		by := make(map[call.Status][]string)
		for _, n := range s.Names {
			by[status[n]] = append(by[status[n]], n)
		}
		at.Machines += len(s.Names)
		if i < ro.State.Begun && len(by[0]) > 0 {
			at.Over = min(at.Over, i)
		}
		stage := out.Stages[i]
		stage.Answered = uint64(len(by[call.Answered]))
		stage.Failed = target.Fold(by[call.DidFail])
		stage.Unreachable = target.Fold(by[call.Unreachable])
		stage.Skipped = target.Fold(by[call.Skipped])
	}
	if n := ro.State.Begun; n < at.Stages {
		at.Coming = len(ro.Stages[n].Names)
	}
	now := ro.Rules.Progress(at, ro.State, time.Now())
	if !j.Closed.IsZero() && now.Step != rollout.Stopped {
		now.Step, now.Until = rollout.Done, time.Time{}
	}
	if now.Step == rollout.Await {
		now.Until = ro.Health.CheckAt
	}
	if run := jm.Table.job(j.ID); run != nil && now.Step == rollout.Begin {
		now.WaitsFor = run.Run.Watch(0).Rolling.WaitsFor
	}
	out.Now = rollingPB(&now)
	summary.Rollout = out
	return nil
}

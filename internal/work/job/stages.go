package job

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/rollout"
	"dominion/target"
)

// Rollout describes how an order runs in stages.
type Rollout struct {
	Rules  rollout.Rules
	Stages []rollout.Stage // each of Plan.Machines is in exactly one
	State  rollout.State   // the stored state
	Health Health          // as stored

	Partners Partners // Partners is empty without Rules.OnePer.
}

// IsFailure reports whether a result counts against the tolerated failures. With a check of health, so does each
// machine that went silent during its call, because the order may be the cause.
// A refusal says nothing about the order, so it never counts.
func (ro *Rollout) IsFailure(code call.Code, cause call.Cause, status call.Status) bool {
	if (ro.looksBack() || ro.Rules.HealthyFor > 0) && code.Unheard() {
		return true
	}
	return ro.Rules.Fails(status) && cause != call.Refused
}

// divide maps the stages' machines to their positions in the plan.
func (p *Plan) divide() error {
	left := len(p.Machines())
	p.stageOf, p.stages = make([]int32, left), make([][]int32, len(p.Rollout.Stages))
	for i := range p.stageOf {
		p.stageOf[i] = -1
	}
	for k, stage := range p.Rollout.Stages {
		if len(stage.Names) == 0 {
			return call.Errorf(call.Invalid, "stage %d has no machines", k+1)
		}
		for _, name := range stage.Names {
			i, ok := p.index(name)
			if !ok || p.stageOf[i] >= 0 {
				return call.Errorf(call.Invalid, "machine %q in stage %d is already in an earlier stage, or is not "+
					"in the order", name, k+1)
			}
			p.stageOf[i] = int32(k)
			left--
		}
	}
	if left > 0 {
		return call.Errorf(call.Invalid, "%d machines of the order are not assigned to a stage", left)
	}
	for i, k := range p.stageOf {
		p.stages[k] = append(p.stages[k], int32(i))
	}
	return p.indexPartners()
}

// rolling is the state of a running rollout. Run.mu guards the fields that change.
type rolling struct {
	state    rollout.State
	missing  []int           // missing counts, by stage, the machines without a known result.
	awaited  []int           // by stage, machines without a stored result
	over     []chan struct{} // by stage, closed when awaited reaches 0
	failed   []int32         // places of the failed machines, as in folder
	failures int             // failures counts the stored results that are failures.
	leftWhy  string          // leftWhy is the detail of the machines that were left out, if there are any.
	exceeded chan struct{}   // closed when the failures exceed the tolerance
	steered  chan struct{}   // capacity 1: an operator changed state, or a rollout ahead has left the queue
	waitsFor string          // waitsFor names the rollout whose turn it is, while the next stage waits.

	canaryEnds []int // canaryEnds is Rules.ListCanaryEnds, and empty for an order that only reads.
	hasTested  bool  // hasTested reports whether a machine of the first stage was not merely unreachable.

	health    Health
	held      *folder          // held has the successes of the running stage that await the check of their health.
	heldCount int              // heldCount is the number of their machines.
	reported  chan struct{}    // reported holds a token after a result was held or stored.
	succeeded map[int][]string // succeeded has, by stage, the machines for checkStage and lacksCanary.
	watched   int              // watched is Rollout.CountWatchedStages.

	harmed map[string]string // harmed has DescribeHarm of each stored result that has one, with Rules.OnePer.
}

func newRolling(p *Plan) *rolling {
	if p.Rollout.State.Begun == 0 {
		p.Rollout.Health.LooksBack = !p.Rollout.Rules.NoHealthCheck && p.changesMachines()
	}
	ro := &rolling{
		state: p.Rollout.State, awaited: make([]int, len(p.stages)), over: make([]chan struct{}, len(p.stages)),
		exceeded: make(chan struct{}), steered: make(chan struct{}, 1),
		health: p.Rollout.Health, held: newFolder(p), reported: make(chan struct{}, 1),
		succeeded: make(map[int][]string), watched: p.Rollout.CountWatchedStages(),
		harmed: make(map[string]string),
	}
	for k, at := range p.stages {
		ro.awaited[k], ro.over[k] = len(at), make(chan struct{})
	}
	ro.missing = slices.Clone(ro.awaited)
	if p.holdsSuccesses() || p.changesMachines() {
		ro.canaryEnds = p.Rollout.Rules.ListCanaryEnds(p.Rollout.Stages)
	}
	return ro
}

// exceeded returns a channel that is closed when too many machines have failed; nil without a rollout.
func (r *Run) exceeded() <-chan struct{} {
	if r.rolling == nil {
		return nil
	}
	return r.rolling.exceeded
}

// countFailuresLocked counts a result against the rollout's tolerance for failures.
func (r *Run) countFailuresLocked(at []int32, res call.Result, status call.Status) {
	ro := r.rolling
	if ro == nil {
		return
	}
	if res.Code == call.Stopped && !isSingleSkip(res.Cause) {
		ro.leftWhy = res.Detail
	}
	if r.Plan.Rollout.IsFailure(res.Code, res.Cause, status) {
		r.addFailuresLocked(at)
	}
}

// isSingleSkip reports whether a machine was skipped for a reason of its own, while the rollout goes on.
func isSingleSkip(c call.Cause) bool { return c == call.Superseded || c == call.Partner }

func (r *Run) addFailuresLocked(at []int32) {
	ro := r.rolling
	ro.failed = append(ro.failed, at...)
	if len(ro.failed) > r.Plan.Rollout.Rules.Tolerated(len(r.Plan.Machines())) && !await.Closed(ro.exceeded) {
		close(ro.exceeded)
	}
}

// countKnownLocked ends the wait for more results after the last of a stage, because the next stage needs them stored.
func (r *Run) countKnownLocked(at []int32) {
	for _, i := range at {
		if int(i) >= len(r.Plan.stageOf) { // The name is unknown, or there are no stages.
			continue
		}
		k := r.Plan.stageOf[i]
		r.rolling.missing[k]--
		if r.rolling.missing[k] == 0 {
			await.Notify(r.urgent)
		}
	}
}

// countStoredLocked records that a group of results is stored, which may complete a stage.
func (r *Run) countStoredLocked(g Group) {
	ro := r.rolling
	if ro == nil {
		return
	}
	if r.Plan.Rollout.IsFailure(g.Code, g.Cause, g.Status) {
		ro.failures += len(g.Names)
	}
	await.Notify(ro.reported)

	for _, name := range g.Names {
		i, ok := r.Plan.index(name)
		if !ok {
			continue
		}
		k := int(r.Plan.stageOf[i])
		if k == 0 && g.Status != call.Unreachable && !isSingleSkip(g.Cause) {
			ro.hasTested = true
		}
		if harm := DescribeHarm(g.Code, g.Cause, g.Status); harm != "" && r.Plan.Rollout.Rules.OnePer != "" {
			ro.harmed[name] = harm
		}
		if g.Code == call.OK {
			ro.succeeded[k] = append(ro.succeeded[k], name)
		}
		if ro.awaited[k]--; ro.awaited[k] == 0 {
			close(ro.over[k])
		}
	}
}

// restoreLocked applies a group that an earlier process stored to the rollout.
func (r *Run) restoreLocked(g Group) {
	if r.rolling == nil {
		return
	}
	at := make([]int32, 0, len(g.Names))
	for _, name := range g.Names {
		if i, ok := r.Plan.index(name); ok {
			at = append(at, int32(i))
		} else if i, ok := slices.BinarySearch(r.Plan.Unknown, name); ok {
			at = append(at, int32(len(r.Plan.Machines())+i))
		}
	}
	r.countFailuresLocked(at, g.Result(), g.Status)
	r.countKnownLocked(at)
	r.countStoredLocked(g)
	r.noteCleanup(g)
}

// rollingLocked returns the rollout's progress according to the stored results; nil without a rollout.
func (r *Run) rollingLocked(now time.Time) *rollout.Progress {
	ro := r.rolling
	if ro == nil {
		return nil
	}
	rules, begun := &r.Plan.Rollout.Rules, ro.state.Begun
	at := rollout.Position{Stages: len(ro.over), Machines: len(r.Plan.Machines()), Over: begun, Watched: ro.watched}
	at.Failures = ro.failures + len(ro.health.Lost)
	if begun > 0 && ro.awaited[begun-1] > 0 {
		at.Over--
	}
	if begun < at.Stages {
		at.Coming = len(r.Plan.stages[begun])
	}
	progress := rules.Progress(at, ro.state, now)
	if progress.Step == rollout.Begin {
		progress.WaitsFor = ro.waitsFor
	}
	if progress.Step == rollout.Await {
		progress.Until = ro.health.CheckAt
	}
	return &progress
}

// readStage returns the rollout's progress, and whether its latest stage still lacks results.
func (r *Run) readStage() (now *rollout.Progress, isRunning bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now = r.rollingLocked(time.Now())
	return now, now.Stage > 0 && r.rolling.awaited[now.Stage-1] > 0
}

// roll runs the stages in order, until all are done or the remaining machines are left out.
func (r *Run) roll(ctx context.Context, w wire, k keeper) {
	r.shared.turns.open.Store(r, nil)
	defer r.shared.turns.open.Delete(r)

	var back time.Time // after a restart, machines have until then to reconnect
	if r.earlier.resumed {
		back = time.Now().Add(returnTime)
	}
	for ctx.Err() == nil {
		if r.recordPauseStart(ctx, k) != nil {
			return
		}
		now, running := r.readStage()
		switch {
		case r.restored != nil && r.Cancelled():
			r.surveyStages(ctx, w)
			return
		case now.Step == rollout.Stopped || await.Closed(r.rolling.exceeded):
			r.leaveOut(r.leftOut())
			if running { // the stage began before the restart
				r.stage(ctx, w, k)
			}
			return
		case running:
			r.stage(ctx, w, k)
			if ctx.Err() == nil { // Otherwise its calls may still run.
				r.shared.turns.leave(r)
			}
		case now.Step == rollout.Done:
			return
		case await.Closed(r.cancelled) && r.restored == nil:
			r.leaveOut(neverSent())
			return
		case r.lacksCanary():
			r.leaveOut(call.Result{Code: call.Stopped, Cause: call.NoCanary, Detail: r.explainNoCanary()})
			return
		case r.isTooLate():
			r.leaveOut(call.Result{Code: call.Expired, Detail: r.explainExpiry(now)})
			return
		case r.Plan.Order.Early(time.Now()):
			r.shared.turns.leave(r)
			r.hold(ctx, r.Plan.NextLook())
		case now.Step != rollout.Begin:
			r.shared.turns.leave(r)
			r.hold(ctx, now.Until)
		case !r.claimTurn():
			r.hold(ctx, time.Time{})
		default:
			r.announceLaterStage(w)
			if !r.awaitStageSessions(ctx, w, back) {
				continue
			}
			if !r.probeBeforeStage(ctx, w, k, now.Stage) {
				continue
			}
			if r.skipSuperseded(ctx, w, r.Plan.Rollout.Stages[now.Stage].Names) != nil {
				return
			}
			if !r.checkPartners(ctx, w, now.Stage) || !r.mayBegin() {
				continue
			}
			if r.begin(ctx, k) != nil {
				return
			}
		}
	}
}

// isTooLate reports whether no further stage may begin.
func (r *Run) isTooLate() bool {
	now := time.Now()
	return !now.Before(r.expiry) || r.Plan.Rollout.Rules.IsOverdue(now)
}

// explainExpiry returns the detail for the machines whose stage would begin too late.
func (r *Run) explainExpiry(now *rollout.Progress) string {
	stage := fmt.Sprintf("stage %d of %d", now.Stage+1, now.Stages)
	rules := &r.Plan.Rollout.Rules
	if rules.IsOverdue(later(time.Now(), r.Plan.Order.Expiry)) {
		return fmt.Sprintf("--not-after %s has passed before %s", rules.NotAfter.UTC().Format(time.RFC3339), stage)
	}
	return fmt.Sprintf("the order expired at %s, before %s", r.expiry.UTC().Format(time.RFC3339), stage)
}

// mayBegin reports whether the next stage is still due, after the time that its checks have taken.
func (r *Run) mayBegin() bool {
	now, _ := r.readStage()
	isStopped := r.isTooLate() || r.Cancelled() || r.lacksCanary()
	return now.Step == rollout.Begin && !isStopped
}

// probeBeforeStage makes the probes that a stage needs, and reports whether it may still begin after them.
func (r *Run) probeBeforeStage(ctx context.Context, p prober, k keeper, stage int) bool {
	ctx, stop := r.untilCancelled(ctx)
	defer stop()

	looksBack := r.Plan.Rollout.looksBack()
	if !looksBack && !r.Plan.holdsSuccesses() {
		return true
	}

	var err error
	if looksBack && stage > 0 {
		err = r.checkStage(ctx, p, k, stage-1)
	}
	if err == nil && !await.Closed(r.rolling.exceeded) {
		err = r.recordBefore(ctx, p, k, stage)
	}
	return err == nil && r.mayBegin()
}

// A stageWatcher is a wire that may refuse machines when their stage is about to begin.
type stageWatcher interface{ BeforeStage(machines []string) }

// announceLaterStage leaves out the first stage, because a canary that does not run proves nothing.
func (r *Run) announceLaterStage(w wire) {
	r.mu.Lock()
	next := r.rolling.state.Begun
	r.mu.Unlock()
	if watcher, ok := w.(stageWatcher); ok && next > 0 {
		watcher.BeforeStage(r.Plan.Rollout.Stages[next].Names)
	}
}

// hold waits for the time until (zero: none), an operator's command, a free turn or the order's expiry.
func (r *Run) hold(ctx context.Context, until time.Time) {
	if until.IsZero() || until.After(r.expiry) {
		until = r.expiry
	}
	until = pickSooner(until, r.Plan.Rollout.Rules.NotAfter)
	t := time.NewTimer(time.Until(until))
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-r.cancelled:
	case <-r.rolling.steered:
	case <-t.C:
	}
}

// awaitStageSessions waits for the next stage's machines or their sub-overlords to connect, until back or as long as
// they may be returning. It returns false if an operator's command or ctx interrupts it.
func (r *Run) awaitStageSessions(ctx context.Context, w wire, back time.Time) bool {
	r.mu.Lock()
	next := r.Plan.stages[r.rolling.state.Begun]
	r.mu.Unlock()
	for _, i := range next {
		peer := cmp.Or(r.Routes.hopOf(int(i)), r.name(int(i)))
		left := time.Until(later(back, r.findReturnEnd(w, peer, time.Time{})))
		if left <= 0 {
			continue
		}
		here := w.Arrival(peer)
		if here == nil || r.callState(int(i)) >= call.Finished { // no longer enrolled, or refused meanwhile
			continue
		}
		select {
		case <-here:
		case <-time.After(left):
		case <-ctx.Done():
			return false
		case <-r.cancelled:
			return false
		case <-r.rolling.steered:
			return false
		}
	}
	return true
}

// recordPauseStart stores the start of the pause after a stage, if the rules have one and it is not stored yet.
func (r *Run) recordPauseStart(ctx context.Context, k keeper) error {
	r.mu.Lock()
	s := r.rolling.state
	pause := r.Plan.Rollout.Rules.FindPause(s.Begun, r.rolling.watched)
	begins := pause > 0 && s.Rested.IsZero() && s.Begun > 0 && s.Begun < len(r.rolling.over) && r.rolling.awaited[s.Begun-1] == 0
	r.mu.Unlock()
	if !begins {
		return nil
	}
	s.Rested = time.Now()
	return r.keepStage(ctx, k, s)
}

// begin stores that the next stage has begun. Its calls must not be sent earlier, because a restarted
// overlord queries only the machines of stages that have begun.
func (r *Run) begin(ctx context.Context, k keeper) error {
	r.mu.Lock()
	s := r.rolling.state
	r.mu.Unlock()
	s.Begun, s.Since, s.Rested = s.Begun+1, time.Now(), time.Time{}
	if err := r.keepStage(ctx, k, s); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.earlier.resumed = false
	return nil
}

// keepStage stores the fields of the rollout's state that the run owns; operators own the others.
func (r *Run) keepStage(ctx context.Context, k keeper, s rollout.State) error {
	if err := r.retryWrite(ctx, "the stage", func() error { return k.KeepStage(ctx, r.Plan.ID, s) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := &r.rolling.state
	now.Begun, now.Since, now.Rested = s.Begun, s.Since, s.Rested
	r.stored.problem = ""
	r.stored.notifyWatchers()
	return nil
}

// stage sends or queries the calls of the current stage, and returns when all its results are stored.
func (r *Run) stage(ctx context.Context, w wire, k keeper) {
	r.mu.Lock()
	s := r.rolling.state
	r.mu.Unlock()
	life, end := context.WithCancel(ctx)
	defer end()

	var watching sync.WaitGroup
	defer watching.Wait()
	if !r.readHealth().CheckAt.IsZero() {
		watching.Go(func() { r.giveUpOnHeld(life, s.Begun-1) })
	}
	if r.Plan.holdsSuccesses() {
		watching.Go(func() { r.watchStage(life, w, k, s.Begun-1) })
	}

	d := r.newDriver(w, r.Plan.stages[s.Begun-1], s.Since)
	r.Routes.carry(life, w, d.of, d.deadline)
	d.drive(life, r.rolling.over[s.Begun-1])
	if r.Plan.Stream {
		over := r.Routes.drain(ctx)
		end()
		<-over
	}
	end()
	r.Routes.wait()
}

// leftOut returns the result for machines that are skipped because too many others failed.
func (r *Run) leftOut() call.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	return call.Result{Code: call.Stopped, Detail: r.whereLocked() + ": never sent"}
}

// whereLocked describes where the rollout stopped.
func (r *Run) whereLocked() string {
	if r.rolling.state.Begun == 0 {
		return "stopped before its first stage"
	}
	if !await.Closed(r.rolling.exceeded) {
		return fmt.Sprintf("stopped after stage %d of %d", r.rolling.state.Begun, len(r.rolling.over))
	}
	return fmt.Sprintf("stopped in stage %d of %d", r.rolling.state.Begun, len(r.rolling.over))
}

// leaveOut ends every planned call with res.
func (r *Run) leaveOut(res call.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var at []int32
	for i := range r.state {
		switch {
		case !r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)):
		case r.Routes.mayHaveBegunLocked(i):
			r.addLocked(i, asMaybeBegun(res))
		default:
			at = append(at, int32(i))
		}
	}
	if len(at) > 0 {
		r.addAllLocked(at, res)
	}
}

const maxFailed = 50 // names in a reason

// stoppedLocked explains why the rollout stopped. It returns "" if no machine was left out.
func (r *Run) stoppedLocked() string {
	ro := r.rolling
	if ro == nil || ro.leftWhy == "" {
		return ""
	}
	if !await.Closed(ro.exceeded) { // Another rollout has stopped it.
		return "the rollout " + ro.leftWhy
	}

	names := make([]string, len(ro.failed))
	for k, at := range ro.failed {
		if m := r.Plan.Machines(); int(at) < len(m) {
			names[k] = m[at]
		} else {
			names[k] = r.Plan.Unknown[int(at)-len(m)]
		}
	}
	slices.Sort(names)
	more := ""
	if n := len(names) - maxFailed; n > 0 {
		names, more = names[:maxFailed], fmt.Sprintf(" and %d more", n)
	}
	return fmt.Sprintf("the rollout %s: %d failed and %d tolerated: %s%s",
		r.whereLocked(), len(ro.failed), r.Plan.Rollout.Rules.Tolerated(len(r.Plan.Machines())), target.Fold(names), more)
}

// Hold pauses the rollout before its next stage, on behalf of operator by.
func (r *Run) Hold(by string) { r.steer(func(s *rollout.State) { s.PausedBy = by }) }

// GoOn resumes the rollout and confirms the stages up to number confirmed.
func (r *Run) GoOn(confirmed int) {
	r.steer(func(s *rollout.State) { s.PausedBy, s.Confirmed = "", max(s.Confirmed, confirmed) })
}

func (r *Run) steer(set func(*rollout.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rolling == nil {
		return
	}
	set(&r.rolling.state)
	r.stored.notifyWatchers()
	await.Notify(r.rolling.steered)
}

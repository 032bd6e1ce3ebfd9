package order

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/rollout"
	"dominion/target"
)

// RerunOptions says where a rerun may differ from its job.
type RerunOptions struct {
	// Check may refuse the job before anything else is compared. It is required.
	Check func(*client.JobInfo) error
	// AsGiven accepts arguments that lack some of the job's, or that cannot be compared with them.
	AsGiven bool
	// IsScript only warns if the job does not tell its arguments. A released script that gives them all must work on.
	IsScript bool
	// NoStages leaves out the job's stages.
	NoStages bool
	// ForReal carries out a job that was a dry run.
	ForReal bool
}

// Rerun orders the method of a closed job again, where it did not run or failed. word is the job's id, or a
// unique part of it. The job gives r its target, and its method, way, timeout, stages and dry run unless r has them.
// It gives no arguments: if r lacks one that the job had, the error is a *MissingError, and nothing is sent.
func (s *Sender) Rerun(ctx context.Context, word string, r Request, opt RerunOptions) (Outcome, error) {
	info, err := s.Conn.FindJob(ctx, word)
	if err != nil {
		return Outcome{}, err
	}
	if info.Open() {
		return Outcome{}, fmt.Errorf("job %s is still running; wait for it with: "+
			"dominion job watch %[1]s, or stop it with: dominion job cancel %[1]s", info.ID)
	}
	if HasSucceeded(&info) {
		s.Face.Tell("job %s succeeded on every machine; nothing to rerun", info.ID)
		return Outcome{}, nil
	}
	if err := opt.Check(&info); err != nil {
		return Outcome{}, err
	}
	left, err := PlanRerun(ctx, s.Conn, &info, r.Options)
	if err != nil {
		return Outcome{}, err
	}
	if text := left.DescribeLeftOut(); text != "" {
		s.Face.Tell("%s", text)
	}
	if !opt.NoStages && !r.DryRun {
		if err := s.Conn.Recheck(ctx, left, r.Options.Rollout); err != nil {
			return Outcome{}, err
		}
	}
	names := left.Names
	if len(names) == 0 {
		return Outcome{}, s.explainEmptyRerun(left)
	}

	again := repetition{Sender: s, job: &info, earlier: TermsOf(&info), opt: opt}
	r.Target, r.Method = target.Fold(names), cmp.Or(r.Method, info.Method)
	r.Options.Continues = info.ID
	r.Options.Private = r.Options.Private || again.earlier.Private
	takesTimeout := r.Options.Timeout == 0 && info.Method != client.MethodSteps // The file of steps has their timeouts.
	if takesTimeout {
		r.Options.Timeout = cmp.Or(info.Timeout, -1) // A job without a timeout had no limit.
	}
	if !r.Options.IsReachDecided() {
		r.Options.SetDelegate(info.Delegate)
	}
	compare := again.compareArguments
	if info.Method == client.MethodSteps {
		compare = again.compareSteps
	}
	if err := compare(ctx, &r); err != nil {
		return Outcome{}, err
	}
	hasNewLimit := info.Rollout != nil && r.Options.Rollout.HasLimits()
	if (needsStages(&info, len(names)) || hasNewLimit) && !opt.NoStages {
		if err := again.keepStages(ctx, &r.Options); err != nil {
			return Outcome{}, err
		}
	}

	mistake.Report(ctx, findEarlyStart(&info, r)...)
	if !r.DryRun {
		s.Face.Tell("running %s again on %s: %s", r.Method, phrase.Plural(len(names), "machine"), r.Target)
	}
	if err := s.tellBelieved(ctx, r, takesTimeout); err != nil {
		return Outcome{}, err
	}
	return s.Send(ctx, r)
}

// HasSucceeded reports whether a job has left no machine for a rerun, not even one in maintenance.
func HasSucceeded(job *client.JobInfo) bool {
	return job.Counts.Answered == job.Counts.Targeted && job.LeftOut == ""
}

// explainEmptyRerun returns an error unless the job is done.
func (s *Sender) explainEmptyRerun(left *client.Rerun) error {
	switch {
	case len(left.Unknown) > 0, len(left.Held) > 0:
		return NoMachineError("no machines remain; nothing to rerun")
	case len(left.Ran) > 0:
		s.Face.Tell("nothing to rerun; to run the call again on %s, add --repeat", phrase.FoldedNames(left.Ran))
	case len(left.Job.Reruns) > 0:
		s.Face.Tell("the reruns of job %s have succeeded on the remaining machines; nothing to rerun", left.Job.ID)
	default:
		s.Face.Tell("the remaining machines reported success for job %s after it had finished; nothing to rerun",
			left.Job.ID)
	}
	return nil
}

// needsStages reports whether the stages of a job still matter on some of its machines. A check of health and the
// limits matter even on one.
func needsStages(job *client.JobInfo, machines int) bool {
	if job.Rollout == nil {
		return false
	}

	rules, _ := rollout.Parse(job.Rollout.Rules) // keepStages reports the error.
	return machines > 1 || rules.HealthyFor > 0 || rules.HasLimits()
}

var excludesGroup = lazyregexp.New(`(!|\^| -x ).*@`)

// PlanRerun is Conn.PlanRerun. It fails if the job's target may exclude some of the machines, because their
// sub-overlord did not answer.
func PlanRerun(ctx context.Context, conn *client.Conn, job *client.JobInfo, o client.Options) (*client.Rerun, error) {
	if job.Delegate && job.Unknown != "" && excludesGroup().MatchString(job.Target) {
		return nil, call.Errorf(call.Invalid, "%s may be in a group that the job excludes; repeat your command "+
			"with --rerun %s", job.Unknown, job.ID)
	}
	if job.Delegate && job.Unknown != "" {
		if err := refuseUndecided(ctx, conn, job); err != nil {
			return nil, err
		}
	}
	return conn.PlanRerun(ctx, job.ID.String(), client.RerunOptions{IncludeUnknown: o.IncludeUnknown, Repeat: o.Repeat})
}

// refuseUndecided fails if a job has results of machines that its target may not have included.
func refuseUndecided(ctx context.Context, conn *client.Conn, info *client.JobInfo) error {
	job, err := conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return err
	}
	defer job.Close()

	for e, err := range job.Events() {
		if err != nil {
			return err
		}
		if g, ok := e.(*client.Group); ok && g.Cause == call.Undecided {
			return call.Errorf(call.Invalid, "it is unknown whether the job's target includes %s; repeat your "+
				"command with --rerun %s", phrase.ReadableNames(g.Names), info.ID)
		}
	}
	return nil
}

// repetition is a closed job on its way to a rerun.
type repetition struct {
	*Sender
	job     *client.JobInfo
	earlier Terms
	opt     RerunOptions
}

// keepStages gives an order the job's stages, unless it has its own.
func (p *repetition) keepStages(ctx context.Context, o *client.Options) error {
	rules, err := rollout.Parse(p.job.Rollout.Rules)
	if rules.IsOverdue(time.Now()) || rules.IsOverdue(o.At) {
		if o.Rollout.NotAfter.IsZero() {
			p.Face.Tell("the job's --not-after %s is over, so the rerun has none", phrase.LocalStamp(rules.NotAfter))
		}
		rules.NotAfter = time.Time{}
	}

	switch {
	case o.Rollout.On():
		if o.Rollout.String() != p.job.Rollout.Rules {
			p.Face.Tell("these stages replace those of the job: %s", p.job.Rollout.Rules)
		}
		if o.Rollout.HealthyFor == 0 && rules.HealthyFor > 0 && !o.Rollout.NoHealthCheck {
			o.Rollout.HealthyFor = rules.HealthyFor
			p.Face.Tell("keeping the job's --healthy-for %s", rules.HealthyFor)
		}
		if o.Rollout.OnePer == "" && rules.OnePer != "" {
			o.Rollout.OnePer = rules.OnePer
			p.Face.Tell("keeping the job's --one-per %s", rules.OnePer)
		}
		if o.Rollout.NotAfter.IsZero() && !rules.NotAfter.IsZero() {
			o.Rollout.NotAfter = rules.NotAfter
			p.Face.Tell("keeping the job's --not-after %s", phrase.LocalStamp(rules.NotAfter))
		}
		return nil
	case err != nil:
		const text = "the stages of job %s cannot be read; specify them again, or add --no-stages"
		return call.Errorf(call.Invalid, text, p.job.ID)
	case o.Wait > 0:
		return call.Errorf(call.Invalid, "job %s had stages, which cannot be combined with --wait-for; "+
			"omit --wait-for, or add --no-stages to run on all machines at once", p.job.ID)
	}

	if !o.Rollout.NotAfter.IsZero() {
		rules.NotAfter = o.Rollout.NotAfter
	}
	o.Rollout = rules
	isPersonal, err := p.Conn.SignsPersonally(ctx)
	if isPersonal {
		const text = "signing an order that is valid for %s, with the stages that the overlord recorded: %s"
		p.Face.Tell(text, phrase.Duration(rollout.Life), rules.String())
	} else {
		p.Face.Tell("keeping the job's stages: %s", rules.String())
	}
	return err
}

// keepDryRun makes the rerun of a dry run another one, unless the operator has decided.
func (p *repetition) keepDryRun(r *Request) {
	if p.earlier.DryRun && !r.DryRun && !p.opt.ForReal {
		r.DryRun = true
		p.Face.Tell("the job was a dry run, so this is one too; to really run it, add --dry-run=false")
	}
}

// tellBelieved shows an operator of a roster the remaining values that a rerun has taken from the overlord's record.
func (s *Sender) tellBelieved(ctx context.Context, r Request, takesTimeout bool) error {
	if isPersonal, err := s.Conn.SignsPersonally(ctx); !isPersonal {
		return err
	}
	switch {
	case takesTimeout && r.Options.Timeout < 0:
		s.Face.Tell("signing without a timeout, as the overlord recorded for the job; use --timeout to set one")
	case takesTimeout:
		s.Face.Tell("signing with a timeout of %s, as the overlord recorded for the job",
			phrase.Duration(r.Options.Timeout))
	case r.DryRun && r.Method == client.MethodSteps:
		s.Face.Tell("signing for %s", r.Target)
	}
	return nil
}

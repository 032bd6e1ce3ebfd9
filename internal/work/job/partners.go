package job

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Partners says which machines must not be down together. It is fixed when the job begins.
type Partners struct {
	// Sets has the folded machines of each value of --one-per, including those outside the order.
	Sets []string `json:"sets"`
	// IsChange reports whether the order can take a machine down, so that its failures count for other rollouts.
	IsChange bool `json:"change,omitempty"`
}

// A partnerFinder knows the state of any machine of the fleet. Its methods wait for the store and the network.
type partnerFinder interface {
	// ProbeAnywhere is Probe for some sorted machines, which need not be the job's.
	ProbeAnywhere(ctx context.Context, machines []string) map[string]probe.Report
	// ListInMaintenance returns those of some sorted machines that are in maintenance now.
	ListInMaintenance(ctx context.Context, machines []string) nameset.Set
	// ListHarmed describes the machines that other rollouts with --one-per may have left down during this job.
	ListHarmed(ctx context.Context) (map[string]string, error)
	// WithdrawBelow tells the sub-overlords of some skipped machines that these must not get the order.
	WithdrawBelow(machines []string, why string)
}

// Descriptions of a partner that may be down.
const (
	HarmFailed  = "has failed"
	harmUnknown = "has an unknown outcome"
)

// DetailPartner is the detail of a result with the cause call.Partner that names no other machine.
const DetailPartner = "a partner may be down"

// DescribeHarm says why a result may have left its machine down. It returns "" if the call succeeded or never began.
func DescribeHarm(code call.Code, cause call.Cause, status call.Status) string {
	switch {
	case code == call.Unknown, code.Unheard():
		return harmUnknown
	case status == call.DidFail && cause != call.Refused:
		return HarmFailed
	}
	return ""
}

// DescribePartners returns what is stored of the partners. The caller has set Traits.
func (p *Plan) DescribePartners() Partners {
	return Partners{Sets: p.Rollout.Partners.Sets, IsChange: p.changesMachines()}
}

// indexPartners sets setsOf.
func (p *Plan) indexPartners() error {
	p.setsOf = make(map[string][][]string)
	for _, folded := range p.Rollout.Partners.Sets {
		set, err := target.Unfold(folded)
		if err != nil {
			return call.Errorf(call.Invalid, "the partners cannot be read: %v", err)
		}
		for _, machine := range set {
			p.setsOf[machine] = append(p.setsOf[machine], set)
		}
	}
	return nil
}

// listPartners returns the sorted partners of a machine.
func (p *Plan) listPartners(machine string) []string {
	return slices.DeleteFunc(nameset.Sort(slices.Concat(p.setsOf[machine]...)), func(m string) bool { return m == machine })
}

// checkPartners skips the machines of the next stage that have a partner that may be down. It reports whether it has
// finished, and the results of those machines are stored.
func (r *Run) checkPartners(ctx context.Context, f partnerFinder, stage int) bool {
	if r.Plan.Rollout.Rules.OnePer == "" {
		return true
	}
	ctx, stop := r.untilCancelled(ctx)
	defer stop()

	machines := slices.DeleteFunc(slices.Clone(r.Plan.Rollout.Stages[stage].Names), func(m string) bool {
		return !r.Pending(m)
	})
	var partners []string
	for _, machine := range machines {
		partners = append(partners, r.Plan.listPartners(machine)...)
	}
	down, err := r.findDown(ctx, f, nameset.Sort(partners))
	if err != nil {
		return false
	}
	maintained := f.ListInMaintenance(ctx, nameset.Sort(slices.Concat(machines, partners)))
	if ctx.Err() != nil || !r.mayBegin() {
		return false
	}

	var skipped []string
	for _, machine := range machines {
		if why := r.Plan.judgePartners(machine, down, maintained); why != "" {
			r.Skip([]string{machine}, call.Result{Code: call.Stopped, Cause: call.Partner, Detail: why})
			skipped = append(skipped, machine)
		}
	}
	f.WithdrawBelow(skipped, DetailPartner)
	return r.awaitStoredSkips(ctx, stage)
}

// findDown describes the machines that have come to harm, and those of some partners that do not answer.
func (r *Run) findDown(ctx context.Context, f partnerFinder, partners []string) (map[string]string, error) {
	attempt := func(left []string) map[string]probe.Report { return f.ProbeAnywhere(ctx, left) }
	began := time.Now()
	reports := r.repeatProbes(ctx, attempt, partners, 0)
	isSilent := func(partner string) bool { return !reports[partner].HasAnswered() }
	if time.Since(began) >= probeEvery { // The first answers are old, because others have taken long.
		reports = attempt(slices.DeleteFunc(slices.Clone(partners), isSilent))
	}

	down := make(map[string]string)
	for _, partner := range partners {
		if isSilent(partner) {
			down[partner] = "is offline"
		}
	}

	err := r.retryWrite(ctx, "the comparison with other rollouts", func() error {
		harmed, err := f.ListHarmed(ctx)
		maps.Copy(down, harmed)
		return err
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(down, r.rolling.harmed)
	for _, machine := range r.rolling.health.Lost {
		down[machine] = HarmFailed
	}
	return down, err
}

// judgePartners returns why a machine has to be skipped, or "". A partner's maintenance does not protect a machine that
// is in maintenance itself, because nobody relies on that one.
func (p *Plan) judgePartners(machine string, down map[string]string, maintained nameset.Set) string {
	for _, partner := range p.listPartners(machine) {
		switch {
		case down[partner] != "":
			return fmt.Sprintf("its partner %s %s", partner, down[partner])
		case maintained.Has(partner) && !maintained.Has(machine):
			return fmt.Sprintf("its partner %s is in maintenance", partner)
		}
	}
	return ""
}

// awaitStoredSkips waits until the known results of a stage are stored, because a restarted overlord would send the
// order to each other machine of a stage that has begun. It returns false if ctx ends.
func (r *Run) awaitStoredSkips(ctx context.Context, stage int) bool {
	for {
		r.mu.Lock()
		isStored := r.rolling.awaited[stage] == r.rolling.missing[stage]
		r.mu.Unlock()
		if isStored {
			return true
		}

		await.Notify(r.urgent)
		select {
		case <-ctx.Done():
			return false
		case <-r.rolling.reported:
		}
	}
}

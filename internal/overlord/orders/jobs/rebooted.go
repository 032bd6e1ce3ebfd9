package jobs

import (
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/modules/reboot"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
)

// finishIfRebooted gives a node its success if it has done by itself what a plain reboot orders, and reports whether
// it did. The node's new agent would refuse the order, which is older than its journal.
func (r *Running) finishIfRebooted(machine string) bool {
	p := r.Run.Plan
	if p.Order.Method != steps.MethodReboot {
		return false
	}
	ordered := findOrderTime(p)
	if !r.jm.FindAgentBirth(machine).After(ordered) || !isPlainReboot(p.Args) {
		return false
	}
	status, err := r.jm.ReadNode(r.jm.Life, machine)
	if err != nil || !status.IsReimagedSince(ordered) {
		return false
	}

	output, err := json.Marshal(reboot.DescribeReimage(nil, status.Node.VNFS))
	if err != nil {
		return false
	}
	r.Run.End(machine, call.Result{Output: output})
	return true
}

// isPlainReboot reports whether the arguments of reboot.now ask for a restart in any case, and wait for it.
func isPlainReboot(args []byte) bool {
	var in struct {
		Wait     bool `json:"wait"`
		DryRun   bool `json:"dry_run"`
		IfWanted bool `json:"if_wanted"`
	}
	err := json.Unmarshal(args, &in)
	return err == nil && in.Wait && !in.DryRun && !in.IfWanted
}

// findOrderTime returns the time after which a boot fulfils an order. The operator's clock may be slow, so the time
// at which the order arrived counts too, as far as clocks may differ.
func findOrderTime(p *job.Plan) time.Time {
	arrived := p.Created
	switch {
	case p.AcceptedUs != 0:
		arrived = time.UnixMicro(p.AcceptedUs)
	case p.Part: // A sub-overlord gets each stage only when it begins.
		arrived = time.Time{}
	}
	if latest := p.Order.IssuedAt.Add(call.Tolerance); arrived.After(latest) {
		arrived = latest
	}
	return slices.MaxFunc([]time.Time{p.Order.IssuedAt, p.Order.NotBefore, arrived}, time.Time.Compare)
}

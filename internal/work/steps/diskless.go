package steps

import (
	"context"
	"encoding/json"
	"time"

	"dominion/call"
)

// A diskless node forgets its list when it restarts. So a reboot must be the last step there, and the overlord
// finishes that step.

const (
	disklessAskTime = 30 * time.Second
	detailDiskless  = "this node is diskless, so no step can follow its reboot; make the reboot the last step, and " +
		"move the remaining steps into a node script"
)

// Restart is the arguments of session.MethodRestart: what the overlord needs to finish a reboot, or its list.
type Restart struct {
	Job  string          `json:"job,omitempty"`  // Job is empty if the agent only asks about its next boot.
	Note json.RawMessage `json:"note,omitempty"` // Note is that of reboot.now.

	// Steps, Code and Detail are the result of a list, if the restart in its last step succeeds.
	Steps  json.RawMessage `json:"steps,omitempty"`
	Code   uint32          `json:"code,omitempty"`
	Detail string          `json:"detail,omitempty"`
}

// refuseIfDiskless refuses a list that has not begun, and has steps after an unconditional reboot.
func (r *Run) refuseIfDiskless(ctx context.Context) error {
	if r.last.Running || HasRunAny(r.outcomes) {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, disklessAskTime)
	defer stop()

	for i := len(r.outcomes); i < len(r.Steps)-1; i++ {
		if !r.Steps[i].alwaysReboots() {
			continue
		}
		// Without an answer the list begins, and announceReboot asks again.
		if isDiskless, _ := r.host.AnnounceRestart(ctx, Restart{}); isDiskless {
			return call.Errorf(call.Failed, "step %d: %s; no step has run", i+1, detailDiskless)
		}
		break
	}
	return nil
}

func (s Step) alwaysReboots() bool {
	if s.Call != MethodReboot || s.If != "" {
		return false
	}
	args := membersOf(s.With)
	return string(args["if_wanted"]) != "true" && string(args["dry_run"]) != "true"
}

// announceReboot runs just before step i restarts the machine. An error prevents the restart.
func (r *Run) announceReboot(ctx context.Context, i int, note []byte) error {
	var args Restart
	isLast := i == len(r.Steps)-1
	if isLast {
		r.add(Outcome{Status: OK})
		args.Note, args.Steps = note, encode(Result{Changed: true, Steps: r.outcomes})
		if end := r.explainEnd(); end != nil {
			args.Code, args.Detail = uint32(call.CodeOf(end)), call.DetailOf(end)
		}
		r.outcomes = r.outcomes[:i]
	}

	isDiskless, err := r.host.AnnounceRestart(ctx, args)
	if isDiskless && !isLast {
		return call.Errorf(call.Failed, "not restarted: %s", detailDiskless)
	}
	return err
}

// LastTimeout returns the timeout of the last step.
func (p *Plan) LastTimeout() time.Duration { return p.calls[len(p.calls)-1].timeout }

// FinishAnnounced returns the result of a list whose last step was an announced reboot, from that of the reboot.
func FinishAnnounced(args Restart, reboot call.Result) call.Result {
	list := ParseResult(args.Steps)
	if len(list.Steps) == 0 {
		return reboot
	}

	i, out := len(list.Steps)-1, reboot
	last := &list.Steps[i]
	last.Result, last.Reason = reboot.Output, reboot.Detail
	if reboot.Code == call.OK {
		out.Code, out.Detail = call.Code(args.Code), args.Detail
	} else {
		last.Status, out.Detail = Failed, NameOf(i, *last)+": "+reboot.Detail
		last.Code = reboot.Code.String()
	}
	out.Output = encode(list)
	return out
}

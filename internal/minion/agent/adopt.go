package agent

import (
	"context"
	"errors"
	"fmt"

	"dominion/call"
	"dominion/internal/sys/fileop"
	"dominion/internal/trust/roster"
)

// AdoptOut is the output of agent.adopt.
type AdoptOut struct {
	Changed bool   `json:"changed" doc:"whether the machine had no roster before"`
	Warning string `json:"warning,omitempty" doc:"why the machine is not protected against starting an older agent, which would ignore the roster; omitted if it is protected"`
}

// Adopt takes the first roster, which a running job brings. pin must keep older agents from starting.
func (a *Agent) Adopt(ctx context.Context, job call.JobID, in roster.AdoptIn, pin func() error) (AdoptOut, error) {
	var out AdoptOut
	v, err := roster.OpenTrusted(in.Version)
	w := a.workers.find(job)
	switch {
	case err != nil:
		return out, call.Errorf(call.Invalid, "%v", err)
	case v.Digest != in.Digest || w == nil:
		return out, call.Errorf(call.Invalid, "the roster does not match the digest in the signed order")
	case w.verdict.claim == roster.Claim{}:
		return out, call.Errorf(call.Denied, "the order arrived without a personal signature, so the roster would "+
			"lock this machine out")
	}
	if out.Changed, err = a.adoptRoster(v, w, in.DryRun); err != nil || in.DryRun {
		return out, err
	}
	if err := pin(); err != nil {
		out.Warning = "cannot prevent an older agent, which would ignore the roster, from starting: " + err.Error()
	} else {
		a.verifier.roster.isUnpinned.Store(false)
	}
	a.Review()
	a.SendAndWait(ctx, a.reports.roster)
	return out, nil
}

// adoptRoster takes a first version, if the order that brings it would pass it.
func (a *Agent) adoptRoster(v *roster.Version, w *Work, dryRun bool) (isFirst bool, _ error) {
	h := &a.verifier.roster
	h.changing.Lock()
	defer h.changing.Unlock()
	if now := h.now.Load(); now != nil && (now.Version == nil || now.Version.Fleet != v.Fleet) {
		return false, errors.New("this machine already has a different roster; only root on the machine can remove it")
	} else if now != nil {
		return false, nil
	}
	err := a.verifier.judge(&RosterView{Version: v}, w.verdict.claim, w.verdict.request(a.now()), a.name)
	if err != nil || dryRun {
		return err == nil, err
	}
	if err := FileRoster.Write(a.save, v.Encode()); err != nil {
		return false, fmt.Errorf("save the roster on the agent's disk: %w", fileop.Cause(err))
	}
	a.useRosterLocked(v, fileRosterDigest.Write(a.save, []byte(v.Digest)))
	return true, nil
}

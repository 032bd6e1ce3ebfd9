package former

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/roster"
)

// admitApprovalLocked keeps an approval from before a removal from bringing a schedule back. old may be nil.
func (k *Keeper) admitApprovalLocked(e, old *entry) error {
	if k.AdmitApproval == nil {
		return nil
	}
	return k.AdmitApproval(e.Claim.Evidence, e.From, findRemoval(old))
}

// FindRemoval returns when a schedule was removed. The time is zero if it is unknown or was set again.
func (k *Keeper) FindRemoval(name string) time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return findRemoval(k.findLocked(name))
}

func findRemoval(e *entry) time.Time {
	if e == nil || e.State != stopped {
		return time.Time{}
	}
	return e.Since
}

// IsSetWith reports whether some version of a schedule has the evidence of a request.
func (k *Keeper) IsSetWith(request string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.entries, func(e *entry) bool {
		return e.Claim.Evidence != nil && e.Claim.ID() == request
	})
}

// markStoppedLocked finds the machines on which the roster stops a schedule, and adds the fix to their reason.
func (k *Keeper) markStoppedLocked(e *entry, machines []string) {
	v := k.Access.Roster.Load()
	if v == nil {
		return
	}
	verdict, unsigned := k.judge.Now().AskRoster(e.work), v.CheckAuthor(e.Claim) != nil
	stopped, unable := slices.Clone(verdict.Denied), make(map[string][]string)
	for why, names := range e.unable {
		// A schedule without a personal signature is offered to all machines, and those with the roster refuse it.
		if why == verdict.Why && verdict.Denied != nil || unsigned && strings.Contains(why, errtext.Roster) {
			stopped = append(stopped, names...)
			why = describeStop(e, why, unsigned, verdict)
		}
		unable[why] = append(unable[why], names...)
	}
	slices.Sort(stopped)
	e.unable, e.isBlocked = unable, len(stopped) > 0 && len(nameset.Subtract(machines, stopped)) == 0
}

func describeStop(e *entry, why string, unsigned bool, verdict *roster.Verdict) string {
	if strings.HasPrefix(why, errtext.StoppedByRoster) { // A sub-overlord has described it.
		return why
	}
	fix := fmt.Sprintf("%s runs: dominion schedule sign %s", e.Operator(), e.Name)
	switch {
	case unsigned:
		fix = "a person of the roster repeats its dominion schedule set"
	case verdict.IsHopeless:
		fix = fmt.Sprintf("a keeper gives %s the right with: dominion roster edit", e.Operator())
	}
	return fmt.Sprintf("%s%s; to fix it, %s", errtext.StoppedByRoster, why, fix)
}

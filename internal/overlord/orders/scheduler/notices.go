package scheduler

import (
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
)

// noticeList has the notices about schedules, and the roster under which they were made.
type noticeList struct {
	notices []*apipb.Notice
	roster  *roster.Version
}

// Notices names the schedules that are not in force everywhere, or soon will not be. After a new roster it does not
// wait for the next Tend, because roster adopt shows these notices, and often follows at once.
func (k *Keeper) Notices() []*apipb.Notice {
	last := k.notices.Load()
	if last == nil {
		return nil
	}
	if last.roster != k.Access.Roster.Load() {
		k.readPlan()
		k.publishNotices()
	}
	return slices.Concat(k.notices.Load().notices, k.plan.Load().listZoneNotices(time.Now()))
}

// listZoneNotices names the schedules whose zone has other rules in the overlord's files than in the signer's.
func (p *plan) listZoneNotices(now time.Time) (list []*apipb.Notice) {
	for _, e := range p.entries {
		if e.Zone == "" || !e.isLive() {
			continue
		}
		if from := e.FindOtherRules(now); !from.IsZero() {
			list = append(list, &apipb.Notice{Subject: "schedules", Level: apipb.NoticeWarning, Text: fmt.Sprintf(
				"%s keeps the signed rules for %s, which differ from the overlord's on %s; update tzdata on the "+
					"overlord and on your computer, and if this remains, run: dominion schedule sign %[1]s",
				e.Name, e.Zone, from.UTC().Format(time.DateOnly))})
		}
	}
	return list
}

func (k *Keeper) publishNotices() {
	var list []*apipb.Notice
	warn := func(format string, args ...any) {
		list = append(list, &apipb.Notice{
			Subject: "schedules", Level: apipb.NoticeWarning, Text: fmt.Sprintf(format, args...),
		})
	}
	if k.Parent != nil { // The top overlord reports for the whole tree.
		return
	}

	k.mu.Lock() // The notices of an older plan must not replace those of a newer one.
	defer k.mu.Unlock()
	p := k.plan.Load()
	if p.unreadable > 0 {
		warn("cannot read %s from the store; see the overlord's log", phrase.Plural(p.unreadable, "schedule"))
	}
	for _, e := range p.entries {
		if e.State == paused {
			list = append(list, e.describePause())
		}
		if n := k.ledger.countFailures(e.Name); n > 0 && e.State == active {
			warn("%s fails on %s; see: dominion schedule show %[1]s", e.Name, phrase.Plural(n, "machine"))
		}
		for _, text := range p.describeDifferences(e) {
			warn("%s %s", e.Name, text)
		}
		if text := k.describeEnd(p, e, time.Now()); text != "" {
			warn("%s %s", e.Name, text)
		} else if e.State == active && e.lacksLogin.Load() {
			list = append(list, e.describeMissingLogin())
		}
		if text := p.describeOverlooked(e); text != "" {
			warn("%s %s", e.Name, text)
		}
		if k.isUnreached(p, e) {
			warn("%s may still run on %s, which the overlord has not reached, until %s",
				e.Name, truncate.Marked(e.MayRun, 200),
				e.MayRunUntil.Format(time.DateOnly))
		}
		if r := p.Roster; r != nil && e.State == active && r.CheckAuthor(e.Claim) != nil {
			list = append(list, &apipb.Notice{Subject: roster.UnsignedSubject, Level: apipb.NoticeWarning, Text: fmt.Sprintf(
				"machines with the roster refuse the schedule %s; set it again with dominion schedule set", e.Name)})
		}
		unable := len(k.findClosedWindow(e).machines)
		for _, machines := range e.unable {
			unable += len(machines)
		}
		if e.isDenied {
			warn("%s is stopped, because the policy denies it to %s%s", e.Name, e.Operator(), p.describeTakeover(e))
		} else if unable > 0 {
			warn("%s does not run on %s; see: dominion schedule show %[1]s", e.Name, phrase.Plural(unable, "machine"))
		}
	}
	k.notices.Store(&noticeList{notices: list, roster: p.Roster})
}

// describeEnd completes a sentence about a schedule that has ended unasked, or is about to.
func (k *Keeper) describeEnd(p *plan, e *entry, now time.Time) string {
	switch {
	case e.State == revoked:
		return "has ended because " + e.Signer.Identity.String() + " was revoked" + p.describeRenewal(e, "")
	case e.State == restored:
		return "has ended because the overlord was restored" + p.describeRenewal(e, "")
	case !e.isLive():
	case e.lease.End().Sub(now) < warnTime && k.Keys.Root == nil:
		return "runs only until " + e.lease.End().Format(time.DateOnly) +
			", unless the host with the root key becomes active again"
	case e.lease.End().Sub(now) < warnTime:
		return "runs only until " + e.lease.End().Format(time.DateOnly) + ", because the login of " + e.Operator() +
			" has expired" + p.describeRenewal(e, "")
	case e.Until.Sub(now) < min(warnTime, e.Until.Sub(e.From)/10):
		return "expires at " + phrase.Stamp(e.Until.UnixMilli()) + p.describeRenewal(e, " --until 1y")
	}
	return ""
}

// describeRenewal says how to keep a schedule. flags are those for schedule sign.
func (p *plan) describeRenewal(e *entry, flags string) string {
	switch v := p.Roster; {
	case v == nil:
		return "; " + schedules.DescribeTakeover(e.Name, false) + flags
	case e.State == revoked, v.CheckAuthor(e.Claim) != nil:
		return "; " + schedules.DescribeTakeover(e.Name, true)
	}
	return fmt.Sprintf("; to keep it, %s runs: dominion schedule sign %s%s", e.Operator(), e.Name, flags)
}

// describeTakeover says how another operator keeps a schedule.
func (p *plan) describeTakeover(e *entry) string {
	return "; " + schedules.DescribeTakeover(e.Name, p.Roster != nil)
}

// isUnreached reports whether machines may still run a schedule, and are not just about to confirm its end.
func (k *Keeper) isUnreached(p *plan, e *entry) bool {
	if e.MayRun == "" {
		return false
	}
	if time.Since(e.strayedAt) > confirmTime-time.Second { // A command's wait begins before the plan is made.
		return true
	}
	return slices.ContainsFunc(unfold(e.MayRun), func(name string) bool {
		peer := p.via[name]
		return k.Fleet.Session(peer) == nil || p.receipts[peer].MayRun[e.ID] != ""
	})
}

// describePause returns a reminder. A pause is somebody's wish, so it is no problem.
func (e *entry) describePause() *apipb.Notice {
	who := e.Pause.By
	if e.Pause.Reason != "" {
		who += " (" + truncate.Marked(e.Pause.Reason, 100) + ")"
	}
	return &apipb.Notice{Subject: "schedules", Level: apipb.NoticeInfo, Text: fmt.Sprintf(
		"%s was paused at %s by %s; to resume it: dominion schedule resume %[1]s",
		e.Name, phrase.StampOf(&e.Pause.At), who)}
}

// describeMissingLogin returns a reminder. It is no problem, because the schedule runs.
func (e *entry) describeMissingLogin() *apipb.Notice {
	text := fmt.Sprintf("%s is signed by %s, who has no valid login; ", e.Name, e.Operator())
	if pki.IsSignOn(e.Signer.Leaf) {
		text += "without one, it runs until " + e.lease.End().Format(time.DateOnly)
	} else {
		text += "it runs until you remove the schedule or that operator"
	}
	return &apipb.Notice{Subject: "schedules", Level: apipb.NoticeInfo, Text: text}
}

// describeDifferences completes sentences about a schedule that is not signed for the machines that were meant.
func (p *plan) describeDifferences(e *entry) (texts []string) {
	if !e.isLive() {
		return nil
	}
	sign := ": dominion schedule sign " + e.Name
	if p.Roster != nil {
		sign = ", " + e.Operator() + " runs" + sign
	}

	c := e.comparison.Load()
	if c.problem != "" {
		texts = append(texts, "still runs on the same machines, but its target is no longer valid; see: dominion "+
			"schedule show "+e.Name)
	} else if text := schedules.DescribeDifference(fold(c.gains), fold(c.loses)); text != "" {
		texts = append(texts, text+"; to sign it for the machines that match now"+sign)
	}
	if lost := p.listRenamedOut(e); len(lost) > 0 {
		texts = append(texts, "no longer covers "+truncate.Marked(fold(lost), 200)+
			" after a rename; set it again with a wider target, or to accept the change"+sign)
	}
	return texts
}

// describeOverlooked completes a sentence about a version that came back only after its name was signed again.
func (p *plan) describeOverlooked(e *entry) string {
	if !e.IsOverlooked {
		return ""
	}

	next := p.entries[min(slices.Index(p.entries, e)+1, len(p.entries)-1)]
	isSuccessor := next.Name == e.Name && next.isLive()
	predatesRestore := next.IsReturned || p.Restore.EndedAfter(next.Since)
	if !isSuccessor || predatesRestore {
		return ""
	}
	return fmt.Sprintf("was signed before its version of %s, lost in a restore, was recovered from a machine; set "+
		"or sign it again after you review that version: dominion schedule show %s", phrase.StampOf(&e.From), e.ID)
}

package former

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
)

// Notices names the schedules that are not in force everywhere, or soon will not be.
func (k *Keeper) Notices() []*apipb.Notice {
	if list := k.notices.Load(); list != nil {
		return *list
	}
	return nil
}

func (k *Keeper) publishNoticesLocked() {
	var list []*apipb.Notice
	warn := func(format string, args ...any) {
		list = append(list, &apipb.Notice{
			Subject: "schedules", Level: apipb.NoticeWarning, Text: fmt.Sprintf(format, args...),
		})
	}
	if k.Parent != nil { // The top overlord reports for the whole tree.
		return
	}
	if k.unreadable > 0 {
		warn("%s of the store cannot be read; see the overlord's log", phrase.Plural(k.unreadable, "schedule"))
	}
	failures, renames := k.countFailuresLocked(), k.collectRenamesLocked()
	for _, e := range k.entries {
		if e.State == paused {
			list = append(list, e.describePause())
		}
		if n := failures[e.Name]; n > 0 && e.State == active {
			warn("%s fails on %s; see: dominion schedule show %[1]s", e.Name, phrase.Plural(n, "machine"))
		}
		for _, text := range k.describeDifferencesLocked(e, renames) {
			warn("%s %s", e.Name, text)
		}
		if text := k.describeEnd(e, time.Now()); text != "" {
			warn("%s %s", e.Name, text)
		}
		if text := k.describeOverlookedLocked(e); text != "" {
			warn("%s %s", e.Name, text)
		}
		if k.isUnreachedLocked(e) {
			warn("%s may still run on %s, which the overlord has not reached, until %s",
				e.Name, truncate.Marked(e.MayRun, 200),
				e.MayRunUntil.Format(time.DateOnly))
		}
		if r := k.Access.Roster.Load(); r != nil && e.State == active && r.CheckAuthor(e.Claim) != nil {
			list = append(list, &apipb.Notice{Subject: roster.UnsignedSubject, Level: apipb.NoticeWarning, Text: fmt.Sprintf(
				"machines with the roster refuse the schedule %s; set it again with dominion schedule set", e.Name)})
		}
		unable := len(k.findClosedWindowLocked(e).machines)
		for _, machines := range e.unable {
			unable += len(machines)
		}
		if unable > 0 {
			warn("%s does not run on %s; see: dominion schedule show %[1]s", e.Name, phrase.Plural(unable, "machine"))
		}
	}
	k.notices.Store(&list)
}

// describeEnd completes a sentence about a schedule that has ended unasked, or is about to.
func (k *Keeper) describeEnd(e *entry, now time.Time) string {
	switch {
	case e.State == revoked:
		return "has ended, since " + e.Signer.Identity.String() + " was revoked" + k.describeRenewal(e, "")
	case e.State == restored:
		return "has ended with a restore" + k.describeRenewal(e, "")
	case !e.isLive():
	case e.lease.End().Sub(now) < warnTime && k.Keys.Root == nil:
		return "runs only until " + e.lease.End().Format(time.DateOnly) +
			", unless the host with the root key is active again"
	case e.lease.End().Sub(now) < warnTime:
		return "runs only until " + e.lease.End().Format(time.DateOnly) + ", since the login of " + e.Operator() +
			" has ended" + k.describeRenewal(e, "")
	case e.Until.Sub(now) < min(warnTime, e.Until.Sub(e.From)/10):
		return "ends at " + phrase.Stamp(e.Until.UnixMilli()) + k.describeRenewal(e, " --until 1y")
	}
	return ""
}

// describeRenewal says how to keep a schedule. flags are those for schedule sign.
func (k *Keeper) describeRenewal(e *entry, flags string) string {
	switch v := k.Access.Roster.Load(); {
	case v == nil:
		return "; " + schedules.DescribeTakeover(e.Name, false) + flags
	case e.State == revoked, v.CheckAuthor(e.Claim) != nil:
		return "; " + schedules.DescribeTakeover(e.Name, true)
	}
	return fmt.Sprintf("; to keep it, %s runs: dominion schedule sign %s%s", e.Operator(), e.Name, flags)
}

// isUnreachedLocked reports whether machines may still run a schedule, and are not just about to confirm its end.
func (k *Keeper) isUnreachedLocked(e *entry) bool {
	if e.MayRun == "" {
		return false
	}
	if time.Since(e.strayedAt) > confirmTime-time.Second { // A command's wait begins before the plan is made.
		return true
	}
	return slices.ContainsFunc(unfold(e.MayRun), func(name string) bool {
		peer := k.via[name]
		return k.Fleet.Session(peer) == nil || k.tree.Receipts[peer].MayRun[e.ID] != ""
	})
}

// countFailuresLocked counts by schedule the machines whose last run has failed, except those in maintenance.
func (k *Keeper) countFailuresLocked() map[string]int {
	counts := make(map[string]int)
	for key, value := range k.problems {
		if strings.HasPrefix(value, "failed") && !k.isRestingLocked(key.machine) {
			counts[key.schedule]++
		}
	}
	return counts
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

// describeDifferencesLocked completes sentences about a schedule that is not signed for the machines that were meant.
func (k *Keeper) describeDifferencesLocked(e *entry, renames []schedules.Rename) (texts []string) {
	if !e.isLive() {
		return nil
	}
	sign := ": dominion schedule sign " + e.Name
	if k.Access.Roster.Load() != nil {
		sign = ", " + e.Operator() + " runs" + sign
	}

	c := e.comparison
	if c.problem != "" {
		texts = append(texts, "keeps its machines, but its target is no longer valid; see: dominion schedule show "+e.Name)
	} else if text := schedules.DescribeDifference(fold(c.gains), fold(c.loses)); text != "" {
		texts = append(texts, text+"; to sign it for today's machines"+sign)
	}
	if lost := k.listRenamedOutLocked(e, renames); len(lost) > 0 {
		texts = append(texts, "has lost "+truncate.Marked(fold(lost), 200)+
			" by a rename; set it again with a wider target, or to accept that"+sign)
	}
	return texts
}

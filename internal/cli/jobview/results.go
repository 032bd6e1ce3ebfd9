package jobview

import (
	"fmt"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

const maxReasons = 20 // shown in one message

// ExplainIncomplete returns nil if every machine answered, or else an error that names each with its reason:
//
//	2 of 40 machines failed: n07: denied: no; n31: no answer within 30s
func ExplainIncomplete(c call.Counts, groups []*client.Group) error {
	missing := c.Failed + c.Unreachable + c.Skipped
	if missing == 0 {
		return nil
	}
	var reasons []string
	long := false // Some reason has several lines.
	offline := 0
	for _, g := range groups {
		if g.Status == call.Answered {
			continue
		}
		if phrase.IsOffline(g.Code, g.Detail) {
			offline += len(g.Names)
		}
		_, reason := phrase.ForPeople.Result(g.Status, g.Code, g.Detail)
		lines := ui.TextLines(reason)
		if len(lines) > 1 && len(g.Output) > 0 { // The whole reason stands above the group's output.
			lines = []string{lines[0] + " …"}
		}
		long = long || len(lines) > 1
		reasons = append(reasons, phrase.ReadableNames(g.Names)+": "+strings.Join(lines, "\n"+groupIndent))
	}
	if more := len(reasons) - maxReasons; more > 0 {
		reasons = append(reasons[:maxReasons], fmt.Sprintf("and %d more reasons; see them all with -o json", more))
	}
	if advice := adviseOnMissing(groups); advice != "" {
		reasons = append(reasons, advice)
	}
	joint, sep := " ", "; "
	if len(reasons) > 3 || long {
		joint, sep = "\n  ", "\n  "
	}
	return cli.ExitWith(cli.ExitIncomplete, missingWords(c, offline)+":"+joint+strings.Join(reasons, sep))
}

// adviseOnMissing returns the flag that would have let an order finish, or "".
func adviseOnMissing(groups []*client.Group) string {
	var isStopped, hasOffline, mayHaveFailed bool
	for _, g := range groups {
		switch {
		case g.Code == call.Timeout:
			return "the time limit of a whole order is set with --timeout"
		case g.Cause == call.NoCanary: // Its reason has the advice.
		case g.Code == call.Stopped:
			isStopped = true
		case phrase.IsOffline(g.Code, g.Detail):
			hasOffline = true
		case g.Status == call.DidFail, g.Status == call.Unreachable: // The order may have silenced the machine.
			mayHaveFailed = true
		}
	}
	if isStopped && hasOffline && !mayHaveFailed {
		return "to continue past offline machines, add --ignore-unreachable"
	}
	return ""
}

// missingWords returns "2 of 40 machines failed", or "1 failed and 1 offline of 5 machines".
func missingWords(c call.Counts, offline int) string {
	var kinds []string
	one := ""
	for _, k := range []struct {
		n    int
		word string
	}{{c.Failed, "failed"}, {offline, "offline"}, {c.Unreachable - offline, "unreachable"}, {c.Skipped, "skipped"}} {
		if k.n > 0 {
			kinds = append(kinds, fmt.Sprintf("%d %s", k.n, k.word))
			one = fmt.Sprintf("%d of %s %s", k.n, phrase.Plural(c.Targeted, "machine"), k.word)
		}
	}
	last := len(kinds) - 1
	if last == 0 {
		return one
	}
	others := strings.Join(kinds[:last], ", ")
	return fmt.Sprintf("%s and %s of %s", others, kinds[last], phrase.Plural(c.Targeted, "machine"))
}

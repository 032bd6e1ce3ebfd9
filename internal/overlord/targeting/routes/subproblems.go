package routes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

const (
	subjectSub     = "sub-overlord"
	maxProblems    = 10  // maxProblems limits the problems of one sub-overlord.
	maxProblemText = 700 // maxProblemText is in bytes.
	// maxBranchNotices limits the notices of a direct sub-overlord and those below it, so it hides no other branch.
	maxBranchNotices = 100
)

// reportProblems returns this overlord's problems for its parent.
func (rt *Router) reportProblems(ctx context.Context) []session.MapProblem {
	var all []session.MapProblem
	for _, n := range rt.AllParts.ListProblemsForParent(ctx) {
		isFailure := n.Level == apipb.NoticeFailure
		all = append(all, session.MapProblem{Text: n.Subject + ": " + n.Text, IsFailure: isFailure})
	}
	return limitProblems(all)
}

// limitProblems bounds the problems of one overlord, and puts failures first. The result is never nil.
func limitProblems(all []session.MapProblem) []session.MapProblem {
	kept := []session.MapProblem{}
	for _, isFailure := range []bool{true, false} {
		for _, p := range all {
			if p.IsFailure == isFailure && len(kept) < maxProblems {
				p.Text = truncate.Line(p.Text, maxProblemText)
				kept = append(kept, p)
			}
		}
	}

	if len(all) > maxProblems {
		kept[maxProblems-1].Text = fmt.Sprintf("%d more problems; see: dominion status", len(all)-maxProblems+1)
	}
	return kept
}

// listSubNotices returns the problems of the sub-overlords that answered. They are warnings here, because this
// overlord itself works.
func (rt *Router) listSubNotices(ctx context.Context, s *survey) (out []*apipb.Notice) {
	add := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: subjectSub, Level: level, Text: text})
	}
	seesAll := caller.ViewOf(ctx).HasAll(policy.Facts)
	counts := make(map[string]int)
	for _, sub := range s.subs {
		if sub.report == nil {
			continue
		}

		branch := sub.path[0]
		for _, text := range describeProblems(sub.report.problems, seesAll) {
			counts[branch]++
			if counts[branch] < maxBranchNotices {
				add(apipb.NoticeWarning, sub.via+": "+text)
			} else if counts[branch] == maxBranchNotices {
				add(apipb.NoticeWarning, branch+": there are more problems below this sub-overlord; see there: "+
					"dominion status")
			}
		}
	}
	return out
}

// describeProblems returns the texts for an operator. They may name any machine, so a limited view learns only that
// there is a failure, as in the overlord's own status.
func describeProblems(problems []session.MapProblem, seesAll bool) (texts []string) {
	if seesAll {
		for _, p := range problems {
			// A suggested command is meant for the sub-overlord.
			texts = append(texts, strings.ReplaceAll(p.Text, ": dominion ", " there: dominion "))
		}
	} else if slices.ContainsFunc(problems, func(p session.MapProblem) bool { return p.IsFailure }) {
		texts = []string{"there is a problem; to see it, you need the right read: facts on all machines"}
	}
	return texts
}

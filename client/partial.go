package client

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// IsAnswerMissing reports whether the call succeeded, but the overlord has not kept its whole output.
func (g *Group) IsAnswerMissing() bool { return g.Status == call.Answered && g.Cut > 0 }

// FailIfAnswerMissing returns a failure with the cause call.NotKept in place of such a success, so that no program
// takes the small fields for the answer.
func (g *Group) FailIfAnswerMissing() *Group {
	if !g.IsAnswerMissing() {
		return g
	}
	failed := *g
	failed.markNotKept(errtext.RanBut + "the overlord has not kept the answer")
	return &failed
}

func (g *Group) markNotKept(detail string) {
	g.Status = call.DidFail
	g.Code = call.Failed
	g.Cause = call.NotKept
	g.Detail = detail
}

// SplitUnproven returns the group with Omitted set. If its machines have omitted something that no digest covers, it
// returns one group for each, because their answers may differ. answer is Output, or the JSON that it was made from.
func (g *Group) SplitUnproven(answer []byte) []*Group {
	count := func(key string) int { return bytes.Count(answer, []byte(key)) } // A JSON string escapes its quotes.
	cuts := count(`"cut":`) + count(`_cut":`) + count(`"more":true`)
	if g.Omitted != "" || cuts == 0 && g.Cut == 0 {
		return []*Group{g}
	}

	if cuts <= count(`whole_sha256":`) {
		whole := *g
		whole.Omitted = fmt.Sprintf("%x", sha256.Sum256(answer))
		if len(answer) == 0 && len(g.Names) > 0 { // Only the overlord that made this group has compared the outputs.
			whole.Omitted = g.Names[0]
		}
		return []*Group{&whole}
	}

	each := make([]*Group, len(g.Names))
	for i, name := range g.Names {
		own := *g
		own.Names = []string{name}
		own.Took = nil
		own.Omitted = name
		each[i] = &own
	}
	return each
}

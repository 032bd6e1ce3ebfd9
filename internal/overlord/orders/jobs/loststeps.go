package jobs

import (
	"context"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
)

// DescribeDoubt returns errDoubted for a machine.
func DescribeDoubt() *session.Refusal {
	return &session.Refusal{Code: uint32(errDoubted.Code), Detail: errDoubted.Detail}
}

// listBegunSteps returns the orders whose steps a machine has begun. It returns none if the machine cannot tell.
func listBegunSteps(ctx context.Context, s *session.Session) []string {
	ctx, stop := context.WithTimeout(ctx, sessiontable.CallTimeout)
	defer stop()
	var got session.ChangesResult
	_ = s.Ask(ctx, session.MethodChanges, session.ChangesArgs{Recall: true}, &got)
	return got.Steps
}

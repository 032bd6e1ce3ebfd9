package consent

import (
	"context"

	"dominion/call"
	"dominion/internal/text/phrase"
)

type demandKey struct{}

// DemandApproval returns a context in which an order is signed only as a request that needs a person's approval on each
// of its machines. No temporary right stands in for that approval.
func DemandApproval(ctx context.Context) context.Context {
	return context.WithValue(ctx, demandKey{}, true)
}

// IsApprovalDemanded reports whether ctx comes from DemandApproval.
func IsApprovalDemanded(ctx context.Context) bool { return ctx.Value(demandKey{}) != nil }

// CheckUnapproved takes the machines on which an order would run without an approval. After DemandApproval it returns
// an error if there are any.
func CheckUnapproved(ctx context.Context, machines []string) error {
	if len(machines) == 0 || !IsApprovalDemanded(ctx) {
		return nil
	}
	return call.Errorf(call.Denied, "the order would run without an approval on %s, so nothing was sent",
		phrase.FoldedNames(machines))
}

package access

import (
	"context"

	"connectrpc.com/connect"

	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/trust/policy"
)

type previewKey struct{}

// ForPreview returns a context whose denials get no audit record. Its request only asks what would happen, and every
// operator may ask about their own rights.
func ForPreview(ctx context.Context) context.Context {
	return context.WithValue(ctx, previewKey{}, true)
}

func isPreview(ctx context.Context) bool { return ctx.Value(previewKey{}) != nil }

// BindPolicy returns a policy that sees this overlord's groups, labels, methods and roster. It puts nothing in force.
func (ac *Control) BindPolicy(p *policy.Policy) *policy.Policy {
	return p.WithGroups(ac.Storage.Group).WithLiveGroups(ac.Storage.TrustedMembers).
		WithLabels(ac.Storage.Labels.Of).WithSchemas(ac.methods.Versions).WithRoster(ac.findRosterPolicy).
		WithSites(ac.findSites)
}

func (ac *Control) findSites(machines []string) policy.Sites {
	return groupmembers.NewFinder(ac.Directory.Last(), ac.Storage, machines)
}

func (ac *Control) findRosterPolicy() *policy.Policy {
	if v := ac.Roster.Load(); v != nil {
		return v.Policy
	}
	return nil
}

// MarkAsPreview gives the requests of a handler the context of ForPreview.
func MarkAsPreview(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		return next(ForPreview(ctx), req)
	}
}

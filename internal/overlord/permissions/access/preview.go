package access

import (
	"context"

	"connectrpc.com/connect"

	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/policy"
)

type previewKey struct{}

// ForPreview returns a context whose denials get no audit record. Its request only asks what would happen, and every
// operator may ask about their own rights.
func ForPreview(ctx context.Context) context.Context {
	return context.WithValue(ctx, previewKey{}, true)
}

func isPreview(ctx context.Context) bool { return ctx.Value(previewKey{}) != nil }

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

// BindPolicy returns a policy that sees this overlord's groups, labels, methods and roster. It puts nothing in force.
func (ac *Control) BindPolicy(p *policy.Policy) *policy.Policy { return ac.bindPolicyOf(p, ac.Storage) }

// bindPolicyOf is BindPolicy for a policy whose owner may be an overlord above.
func (ac *Control) bindPolicyOf(p *policy.Policy, owner storage.Author) *policy.Policy {
	findLive := func(name string, among []string) ([]string, bool) { return storage.TrustedMembers(owner, name, among) }
	return p.WithGroups(owner.Group).WithLiveGroups(findLive).WithLabels(owner.LabelsOf).
		WithSchemas(ac.methods.Versions).WithRoster(ac.findRosterPolicy).WithSites(ac.findSites).WithHosts(ac.ListHosts)
}

func (ac *Control) findSites(machines []string) policy.Sites {
	return groupmembers.NewRights(ac.Directory.Last(), ac.Storage, machines)
}

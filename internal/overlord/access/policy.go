package access

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/statedir"
	"dominion/internal/policy"
)

// Admit returns the caller, and an error if the caller lacks a right that the administrative action needs.
func (ac *Control) Admit(ctx context.Context, action policy.Action, subject string) (caller.Caller, error) {
	c := caller.From(ctx)
	for _, right := range action.Rights() {
		if !ac.Allows(c, right) {
			return c, ac.Deny(ctx, right, subject)
		}
	}
	return c, nil
}

// Allows reports whether c has a right. Local root has them all, since it could edit the policy.
func (ac *Control) Allows(c caller.Caller, right string) bool {
	return c.Local || ac.Policy().Allow(c.Name, right, "")
}

// Deny records a missing right in the audit log and returns the error for the caller.
func (ac *Control) Deny(ctx context.Context, right, subject string) error {
	c := caller.From(ctx)
	ac.AuditDenied(ctx, c, right, subject, "policy")
	return call.Errorf(call.Denied, "operator %q may not call %s here", c.Name, right)
}

// Policy returns the policy in force, or nil if there is no policy file.
func (ac *Control) Policy() *policy.Policy { return ac.policy.Load() }

// LoadPolicy reloads the policy file. After an error the old policy stays in force.
func (ac *Control) LoadPolicy() error {
	path := cmp.Or(ac.Config.Policy, filepath.Join(ac.Dir.Path(), statedir.Policy))
	p, err := policy.Load(path)
	if err != nil {
		return err
	}
	switch {
	case p != nil:
	case ac.Config.Policy != "":
		return fmt.Errorf("policy %s: there is no such file; to run without one, remove policy: from the configuration", path)
	case ac.Policy() != nil:
		return fmt.Errorf("policy %s is gone; to run without a policy, which allows everything, restart the overlord", path)
	}
	if p != nil {
		p = p.WithGroups(ac.Storage.Group).WithLiveGroups(ac.Storage.PolicyLiveGroup)
	}
	ac.policy.Store(p)
	return nil
}

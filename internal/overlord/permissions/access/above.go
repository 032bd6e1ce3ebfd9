package access

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/release"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

// An operator's certificate is valid at every overlord. So an operator who connects to a site must pass the policies of
// all overlords above it, of which the site has a copy, and its own.

var metaStanding = meta.NewKey[Standing]("site_standing", meta.JSON, meta.Fail)

// Standing is what a site has yet to get from above. The zero value is that of a site that has everything.
type Standing struct {
	// LacksCopy is set for a new or restored site until it has its copy.
	LacksCopy bool `json:"lacks_copy,omitempty"`
	// LacksOwn is set while the top may have marks or a policy of this site that the store has lost.
	LacksOwn bool `json:"lacks_own,omitempty"`
	// TakenBack is the position of the records that the site has last taken back.
	TakenBack session.LogPosition `json:"taken_back,omitzero"`
	// HasUnsupportedAbove is set while an overlord above is older than release.Oldest, and so sends no copies.
	HasUnsupportedAbove bool `json:"unsupported_above,omitempty"`
}

// above is the state of a site.
type above struct {
	standing atomic.Pointer[Standing]
	changing sync.Mutex // changing is held while the standing is stored.
	combined atomic.Pointer[combinedPolicy]
}

// combinedPolicy caches the policy for the operators of a site.
type combinedPolicy struct {
	own    *policy.Policy
	copy   *directory.Copy
	parsed map[string]*policy.Policy // parsed has the policies above by their text.
	result *policy.Policy
}

// Policy returns the policy for operators who connect to this overlord, or nil if there is none.
func (ac *Control) Policy() *policy.Policy {
	own := ac.OwnPolicy()
	if ac.Parent == nil {
		return own
	}
	last, c := ac.above.combined.Load(), ac.Directory.Last().Copy
	if last.own != own || last.copy != c {
		last = ac.combinePolicies(own, c, last.parsed)
		ac.above.combined.Store(last)
	}
	return last.result
}

// AddPoliciesAbove returns what Policy would be with another policy of this overlord, which comes from BindPolicy.
func (ac *Control) AddPoliciesAbove(own *policy.Policy) *policy.Policy {
	if ac.Parent == nil {
		return own
	}
	return ac.combinePolicies(own, ac.Directory.Last().Copy, ac.above.combined.Load().parsed).result
}

func (ac *Control) combinePolicies(own *policy.Policy, c *directory.Copy, known map[string]*policy.Policy) *combinedPolicy {
	out := &combinedPolicy{own: own, copy: c, parsed: make(map[string]*policy.Policy)}
	path := []string{ac.Config.Name}
	out.result = own.Place(path, "")
	for _, level := range slices.Backward(c.ListLevels()) {
		for _, text := range level.Policies {
			p := known[string(text)]
			if p == nil {
				p = parsePolicyAbove(level.Name, text)
			}
			out.parsed[string(text)] = p

			p = ac.bindPolicyOf(p, level).Place(path, level.Name)
			if out.result != nil {
				p = p.And(out.result, "")
			}
			out.result = p
		}
		path = append(slices.Clip(path), level.Name)
	}
	return out
}

func parsePolicyAbove(owner string, text []byte) *policy.Policy {
	p, err := policy.Parse(text)
	if err != nil {
		return policy.DenyAll(fmt.Sprintf("this site cannot read the policy of overlord/%s, and needs an upgrade: %v",
			owner, err))
	}
	return p
}

// LoadStanding reads this site's standing.
func (ac *Control) LoadStanding(ctx context.Context) error {
	standing, _, err := metaStanding.Get(ctx, ac.Storage.DB)
	ac.above.standing.Store(&standing)
	return err
}

// Standing returns this site's standing.
func (ac *Control) Standing() Standing { return *ac.above.standing.Load() }

// ChangeStanding stores a change of the standing, and then puts it in force.
func (ac *Control) ChangeStanding(ctx context.Context, change func(*Standing)) error {
	ac.above.changing.Lock()
	defer ac.above.changing.Unlock()
	next := ac.Standing()
	change(&next)
	if next == ac.Standing() {
		return nil
	}

	err := ac.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error { return metaStanding.Set(ctx, tx, next) })
	if err == nil {
		ac.above.standing.Store(&next)
	}
	return err
}

// AwaitsRecords reports whether this overlord is a site that has yet to get its copy, or its own records.
func (ac *Control) AwaitsRecords() bool {
	standing := ac.Standing()
	hasNoCopy := ac.Parent != nil && ac.Directory.Last().Copy == nil
	return hasNoCopy || standing.LacksCopy || standing.LacksOwn
}

// checkCopy returns an error if this overlord must serve no operator over the network.
func (ac *Control) checkCopy() error {
	switch {
	case ac.Standing().HasUnsupportedAbove:
		return call.Errorf(call.Denied, "overlord/%s serves only root on its host, because an overlord above it runs "+
			"a release before %s; upgrade that overlord", ac.Config.Name, release.Oldest)
	case ac.AwaitsRecords():
		return call.Errorf(call.Unavailable, "overlord/%s has not yet got the policy and the labels from its parent, "+
			"so it serves only root on its host; see there: dominion status", ac.Config.Name)
	}
	return nil
}

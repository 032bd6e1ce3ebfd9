package routes

import (
	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/work/job"
	"dominion/target"
)

// ScopeBelow returns the count machines of a parent's order, and those that this overlord has to reach.
func (rt *Router) ScopeBelow(req *fleetpb.Delegate, count int) (job.Whom, *job.Scope, error) {
	ways, err := proto.Marshal(&fleetpb.Delegate{Reach: req.Reach, Via: req.Via})
	if err != nil {
		return job.Whom{}, nil, call.Errorf(call.Invalid, "the routes cannot be read: %v", err)
	}
	return rt.scopes.of(scopeKey{names: req.Names, reach: string(ways)}, func() (job.Whom, error) {
		whom, whole, err := rt.findWholeScope(req.Names, count)
		return job.Whom{Names: whom.Names, Reach: req.Reach, Part: true, Via: req.Via, Like: whole}, err
	})
}

func (rt *Router) findWholeScope(folded string, count int) (job.Whom, *job.Scope, error) {
	return rt.trees.of(scopeKey{names: folded}, func() (job.Whom, error) {
		names, err := target.Unfold(folded)
		if err != nil {
			return job.Whom{}, call.Errorf(call.Invalid, "names: %v", err)
		}
		if len(names) != count {
			return job.Whom{}, call.Errorf(call.BadOrder, "the parent sent %d machine names, but the order was signed for %d",
				len(names), count)
		}
		return job.Whom{Names: names}, nil
	})
}

// maxScoped bounds the machines of a cached scope (about 150 bytes each) or match (about 30).
const maxScoped = 20_000

// scopes caches the scopes of recent orders. The zero value is ready.
type scopes struct{ lruCache[scopeKey, scope] }

// scopeKey holds the inputs that determine a scope.
type scopeKey struct {
	names string            // folded, as received
	index *delegation.Index // of the map that supplied the routes; nil: none
	reach string            // the encoded routes that came with the order
}

type scope struct {
	whom  job.Whom
	scope *job.Scope
}

// of returns the cached scope for key, or builds it.
func (s *scopes) of(key scopeKey, whom func() (job.Whom, error)) (job.Whom, *job.Scope, error) {
	if sc, ok := s.find(key); ok {
		return sc.whom, sc.scope, nil
	}
	w, err := whom()
	if err != nil {
		return w, nil, err
	}
	made, err := job.NewScope(w)
	if err == nil && made.Tree.Len() <= maxScoped {
		s.add(key, scope{w, made})
	}
	return w, made, err
}

// matchKey is the cache key for an expression without groups, resolved against one map.
type matchKey struct {
	target, exclude string
	index           *delegation.Index // of the overlord's own map
}

package targets

import (
	"context"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
)

// maxLive bounds the expression of a live group, in bytes.
const maxLive = 2000

func checkLiveSize(g *storage.LiveGroup) error {
	if len(g.Live) > maxLive {
		return call.Errorf(call.Invalid, "the expression of a dynamic group is too long; the limit is %d bytes",
			maxLive)
	}
	return nil
}

// setLiveGroup creates a live group, replacing any group of that name, and returns its members.
func (tr *Resolver) setLiveGroup(ctx context.Context, c caller.Caller, g *storage.LiveGroup) ([]string, error) {
	if err := checkLiveSize(g); err != nil {
		return nil, err
	}
	members, _, err := tr.evaluateGroup(ctx, g, tr.listReached())
	if err != nil {
		return nil, err
	}

	err = tr.Storage.SetLiveGroup(ctx, c, g.Group)
	if cached := tr.Storage.LiveGroup(g.Name); cached != nil && cached.Group == g.Group {
		cached.Kept.Store(g.Kept.Load())
	}
	return members, err
}

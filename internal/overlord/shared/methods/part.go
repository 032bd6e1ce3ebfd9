package methods

import (
	"context"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the methods that machines offer to the daemon.
func (c *Catalogue) Part() core.Part {
	return core.Part{
		Tasks:        []*core.Task{c.telling},
		Arrived:      c.Arrived,
		FromMachines: []session.Route{session.HandleJSON(session.MethodOffer, c.receiveOffer)},
	}
}

func (c *Catalogue) receiveOffer(ctx context.Context, s *session.Session, args session.OfferArgs) (struct{}, error) {
	return struct{}{}, c.Learn(ctx, s, args.Digest)
}

package provisioning

import (
	"cmp"
	"context"

	"dominion/api/apipb"
)

// Boots implements NodeControlServiceHandler. Clients poll it, so it does not read the list of nodes.
func (ns *Service) Boots(ctx context.Context, r *apipb.BootsRequest) (*apipb.BootsResponse, error) {
	s, err := ns.service()
	if err != nil {
		return nil, err
	}
	boots := s.Boots()
	names := make([]string, len(boots))
	for i, b := range boots {
		names[i] = b.Node
	}
	matches, _, err := ns.match(ctx, names, cmp.Or(r.Target, "*"), r.Exclude)
	if err != nil {
		return nil, err
	}
	out := &apipb.BootsResponse{}
	for _, i := range matches {
		b := &boots[i]
		out.Boots = append(out.Boots, &apipb.BootProgress{
			Name: b.Node, Address: apipb.Address(b.Addr), Stage: b.Stage, Detail: b.Detail, BeganMs: apipb.Millis(b.Began), ElapsedMs: uint64(b.Elapsed.Milliseconds()),
			File: b.File, FileBytes: uint64(b.Bytes), FileSize: uint64(b.Size), BytesPerSecond: uint64(b.Speed), TotalBytes: uint64(b.Total),
		})
	}
	return out, nil
}

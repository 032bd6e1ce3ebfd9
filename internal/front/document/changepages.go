package document

import (
	"cmp"
	"context"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
)

// MaxChanges is the most changes that an overlord sends in one response.
const MaxChanges = 10_000

// ReadChanges returns the newest changes up to a limit, or all if that is zero. It asks for them page by page.
func ReadChanges(
	ctx context.Context, ask func(context.Context, *apipb.InventoryRequest) (*apipb.InventoryResponse, error),
	r *apipb.InventoryRequest, limit int,
) (Changes, error) {
	r = proto.CloneOf(r)
	want := cmp.Or(limit, math.MaxInt)
	all := new(apipb.InventoryResponse)
	for {
		missing := want - len(all.Changes)
		r.Limit = uint32(min(missing, MaxChanges))
		page, err := ask(ctx, r)
		if err != nil {
			return Changes{}, err
		}
		addGaps(all, page)

		// The page may lack some changes of its oldest millisecond, so the next page begins with that one.
		changes := page.GetChanges()
		newer := slices.IndexFunc(changes, func(c *apipb.InventoryChange) bool { return c.TimeMs > changes[0].TimeMs })
		needsMore := page.GetMore() && missing > MaxChanges
		if !needsMore || newer < 0 {
			all.Changes = slices.Concat(changes, all.Changes)
			all.More = page.GetMore()
			return ChangesOf(all), nil
		}
		all.Changes = slices.Concat(changes[newer:], all.Changes)
		r.UntilMs = changes[0].TimeMs
	}
}

// addGaps notes in all what a page lacks.
func addGaps(all, page *apipb.InventoryResponse) {
	all.Silent = cmp.Or(all.Silent, page.GetSilent())
	for _, note := range page.GetNotes() {
		if !slices.ContainsFunc(all.Notes, func(n *apipb.InventoryNote) bool { return proto.Equal(n, note) }) {
			all.Notes = append(all.Notes, note)
		}
	}
}

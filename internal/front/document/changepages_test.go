package document

import (
	"context"
	"strconv"
	"testing"

	"dominion/api/apipb"
)

func TestChangesArePagedWithoutGapsOrRepeats(t *testing.T) {
	const stored = 25_000
	for _, tt := range []struct {
		name               string
		perMs, limit, want int
		more               bool
	}{
		{name: "all", perMs: 7, want: stored},
		{name: "within a page", perMs: 7, limit: 10, want: 10, more: true},
		{name: "beyond a page", perMs: 7, limit: MaxChanges + 1, want: MaxChanges + 1, more: true},
		{name: "exactly all", perMs: 7, limit: stored, want: stored},
		{name: "too many at one moment", perMs: stored, want: MaxChanges, more: true},
	} {
		ask := func(_ context.Context, r *apipb.InventoryRequest) (*apipb.InventoryResponse, error) {
			if r.Limit == 0 || r.Limit > MaxChanges {
				t.Fatalf("%s: asked for %d changes", tt.name, r.Limit)
			}
			end := stored
			if r.UntilMs != 0 {
				end = min(stored, int(r.UntilMs)*tt.perMs)
			}
			begin := max(0, end-int(r.Limit))
			note := &apipb.InventoryNote{Kind: apipb.InventoryUnknown, Reason: "new", Machines: "m1"}
			page := &apipb.InventoryResponse{More: begin > 0, Notes: []*apipb.InventoryNote{note}}
			for i := begin; i < end; i++ {
				change := &apipb.InventoryChange{Name: strconv.Itoa(i), TimeMs: int64(1 + i/tt.perMs)}
				page.Changes = append(page.Changes, change)
			}
			return page, nil
		}
		got, err := ReadChanges(t.Context(), ask, &apipb.InventoryRequest{}, tt.limit)
		if err != nil || len(got.Changes) != tt.want || got.More != tt.more || got.Unknown["m1"] != "new" {
			t.Fatalf("%s: %d changes, more %t, unknown %v, %v", tt.name, len(got.Changes), got.More, got.Unknown, err)
		}
		for i, c := range got.Changes {
			if want := strconv.Itoa(stored - tt.want + i); c.Name != want {
				t.Fatalf("%s: change %d is %s; want %s", tt.name, i, c.Name, want)
			}
		}
	}
}

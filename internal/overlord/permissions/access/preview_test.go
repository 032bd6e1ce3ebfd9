package access

import (
	"context"
	"testing"

	"connectrpc.com/connect"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/trust/pki"
)

func TestOnlyAPreviewIsDeniedWithoutARecord(t *testing.T) {
	co := coretest.Open(t)
	catalogue, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	ac := New(co, catalogue)
	ctx := caller.With(t.Context(), caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "ann"}})
	deny := func(ctx context.Context, _ connect.AnyRequest) (connect.AnyResponse, error) {
		return nil, ac.Deny(ctx, "groups.set", "web")
	}

	for records, handler := range []connect.UnaryFunc{MarkAsPreview(deny), deny} {
		before := co.Storage.LogSize()
		_, err := handler(ctx, nil)
		if got := int(co.Storage.LogSize() - before); call.CodeOf(err) != call.Denied || got != records {
			t.Errorf("the handler returns %v, with %d records; want a denial with %d", err, got, records)
		}
	}
}

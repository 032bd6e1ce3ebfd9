package alerts

import (
	"context"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
)

func TestPreviewsCannotGuessAPasswordQuickly(t *testing.T) {
	s := newScene(t)
	previews := NewDestinationPreview(s.Service)
	req := &apipb.SetDestinationRequest{Name: "mail", Settings: neverSent.ToAPI()}
	_, err := previews.PreviewSetDestination(s.as(true), req)
	s.must(err)

	for range 3600 { // These guesses take the turns of the next hour.
		previews.guesses.Reserve()
	}
	ctx, stop := context.WithTimeout(s.as(true), time.Minute)
	defer stop()
	if _, err := previews.PreviewSetDestination(ctx, req); call.CodeOf(err) != call.Busy {
		t.Errorf("a further guess gets %v; want busy", err)
	}
}

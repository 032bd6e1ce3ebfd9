package session

import (
	"testing"

	"dominion/api/fleetpb"
)

func TestHintNeverWaitsBehindOtherBytes(t *testing.T) {
	for waiting, want := range map[int]bool{0: true, 1: false} {
		s := &Session{wire: &wire{waiting: waiting}, hello: &fleetpb.Hello{Features: []string{FeatureHints}}}
		if s.WantsHint() != want {
			t.Errorf("WantsHint() = %v while %d bytes wait", !want, waiting)
		}
	}
}

package session

import (
	"testing"
)

func TestHintNeverWaitsBehindOtherBytes(t *testing.T) {
	for waiting, want := range map[int]bool{0: true, 1: false} {
		s := &Session{wire: &wire{waiting: waiting}}
		if s.WantsHint() != want {
			t.Errorf("WantsHint() = %v while %d bytes wait", !want, waiting)
		}
	}
}

package uplink

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
)

func TestPassing(t *testing.T) {
	t.Parallel()
	var p relayLimit
	now := time.Now()
	for _, tt := range []struct {
		who        string
		most, want int
	}{
		{"strangers", passStrangers, passStrangers},
		{"strangers again", passStrangers, 0},
		{"those below", passBelow, passBelow - passStrangers},
		{"those below again", passBelow, 0},
		{"itself", passOwn, 30},
	} {
		got := 0
		for got < 30 && p.take(now, float64(tt.most)) {
			got++
		}
		if got != tt.want {
			t.Errorf("%s: %d may be passed on; want %d", tt.who, got, tt.want)
		}
	}
	now = now.Add(31 * sessiontable.AskEvery)
	if !p.take(now, passBelow) || p.take(now, passBelow) {
		t.Errorf("after %s: want one more, and no other", 31*sessiontable.AskEvery)
	}
}

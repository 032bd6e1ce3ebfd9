//go:build system

package network

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestPing(t *testing.T) {
	got, err := ping(t.Context(), nil, PingIn{Host: "127.0.0.1", Count: 2, Seconds: 10})
	if err != nil && strings.Contains(err.Error(), "CAP_NET_RAW") {
		t.Skipf("SKIPPED TestPing: %v", err)
	}
	if err != nil || got.Address != "127.0.0.1" || got.Sent != 2 || got.Received != 2 || got.MinMillis <= 0 || got.MinMillis > got.AvgMillis || got.AvgMillis > got.MaxMillis {
		t.Errorf("%+v, %v", got, err)
	}
	if got, err := ping(t.Context(), nil, PingIn{Host: "::1", Count: 1, Seconds: 10}); err != nil && !strings.Contains(err.Error(), "address") || err == nil && got.Received+len(got.Detail) == 0 {
		t.Errorf("by IPv6: %+v, %v", got, err) // a machine need not have it
	}
	if got, err := ping(t.Context(), nil, PingIn{Host: "127.0.0.1", Count: 2, Seconds: 1e-9}); err != nil || got != (Pinged{Address: "127.0.0.1", Sent: 2}) {
		t.Errorf("without the time for an answer: %+v, %v", got, err)
	}
	mine := errors.New("the time of this test")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 50*time.Millisecond, mine)
	defer cancel()
	if _, err := ping(ctx, nil, PingIn{Host: "127.0.0.1", Count: 100, Seconds: 10}); !errors.Is(err, mine) {
		t.Errorf("when its time is over: %v", err)
	}
}

//go:build system

package systemtest_test

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// A window of 8 MiB takes 7 s on this link, and one of 1 MiB takes 0.8 s.
func TestFleetBusyTunnelLeavesAThinLinkResponsive(t *testing.T) {
	t.Parallel()
	night.Only(t)
	d := startDistantSite(t, program.Today(t))
	d.alice.hang = 5 * hang // One command serves all transfers.
	_, address := d.alice.forward("m01:" + sizedServer(t))
	terminal, err := d.stream(d.conn, "m01", "terminal.open",
		map[string]any{"argv": []string{"sh", "-c", "stty raw -echo; printf x; exec cat"}})
	noError(t, err)
	key := []byte{0}
	_, err = terminal.Read(key)
	noError(t, err)

	for _, s := range []exchangeSizes{{6e6, 1}, {1, 6e6}} {
		var slowest time.Duration
		got := countOver(d.agentLink, 100*time.Millisecond, 10, func() {
			ended := make(chan error, 1)
			go func() { ended <- s.exchange(address) }()
			for len(ended) == 0 {
				began := time.Now()
				terminal.Write(key)
				_, err := terminal.Read(key)
				noError(t, err)
				slowest = max(slowest, time.Since(began))
			}
			noError(t, <-ended)
		})
		peak := max(got.PeakUp, got.PeakDown)
		t.Logf("figure: %+v: %d bytes in flight", s, peak)
		if peak > 600_000 {
			t.Errorf("%+v: %d bytes were in flight on a link that holds 125,000", s, peak)
		}
		wait.Promise(t, "a key's echo beside a busy tunnel", slowest, 400*time.Millisecond)
	}
}

//go:build system

package systemtest_test

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// exchangeSizes are the bytes that a client sends to a sizedServer, and those that it gets afterwards.
type exchangeSizes struct{ ToMachine, FromMachine int64 }

type endlessZeros struct{}

func (endlessZeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// sizedServer takes a request with its sizes, and answers.
func sizedServer(t *testing.T) string {
	return tcpServer(t, func(c *net.TCPConn) {
		var s exchangeSizes
		binary.Read(c, binary.BigEndian, &s)
		io.CopyN(io.Discard, c, s.ToMachine)
		io.CopyN(c, endlessZeros{}, s.FromMachine)
	})
}

// exchange makes one request to a sizedServer.
func (s exchangeSizes) exchange(address string) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	binary.Write(c, binary.BigEndian, s) // The read reports a broken connection.
	io.CopyN(c, endlessZeros{}, s.ToMachine)
	_, err = io.CopyN(io.Discard, c, s.FromMachine)
	return err
}

func TestFleetTunnelWindowGrowsWithTheLink(t *testing.T) {
	t.Parallel()
	night.Only(t)
	d := startDistantSite(t, program.Today(t))
	d.alice.hang = 5 * hang // One command serves all transfers.
	_, address := d.alice.forward("m01:" + sizedServer(t))
	noError(t, exchangeSizes{1, 1}.exchange(address))

	for name, link := range map[string]*delay.Link{"agent": d.agentLink, "operator": d.operatorLink} {
		for _, s := range []exchangeSizes{{30e6, 1}, {1, 30e6}} {
			var peak int64
			roundTrip := 200 * time.Millisecond
			for range wait.Rounds(t, 1, "more than 1.5 MiB are in flight", func() bool { return peak > 3<<19 }) {
				got := countOver(link, roundTrip, 0, func() { noError(t, s.exchange(address)) })
				peak = max(got.PeakUp, got.PeakDown)
				t.Logf("figure: %+v on the %s's link: %d round trips of %s, %d bytes in flight",
					s, name, got.RoundTrips, roundTrip, peak)
				roundTrip = min(2*roundTrip, time.Second) // A busy machine needs longer to fill the link.
			}
		}
	}
}

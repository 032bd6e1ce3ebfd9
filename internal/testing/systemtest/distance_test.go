//go:build system

package systemtest_test

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
)

// A distantSite has an operator and the machine m01, each of which reaches the overlord over a link of its own.
type distantSite struct {
	*site
	alice                   *user
	m01                     *daemon
	operatorLink, agentLink *delay.Link
	agentAddress            string // agentAddress leads further agents over agentLink.
}

func startDistantSite(t *testing.T, binary string) *distantSite {
	t.Helper()
	d := &distantSite{site: startSite(t, binary, 0), operatorLink: delay.New(t), agentLink: delay.New(t)}
	d.agentAddress = d.agentLink.To(d.address)
	d.m01 = d.agent("m01", "--overlord", d.agentAddress)
	d.alice = d.loginAt(d.operatorLink.To(d.address), "alice")
	d.await(1)
	return d
}

// countOver returns what crosses a link during some work, while only that link is slow.
func countOver(link *delay.Link, roundTrip time.Duration, megabits float64, work func()) delay.Counts {
	link.Set(roundTrip, megabits)
	defer link.Set(0, 0)
	work()
	return link.Counts()
}

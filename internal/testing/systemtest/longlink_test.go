//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/program"
)

const (
	longTrip     = 60 * time.Millisecond
	formerWindow = 256 << 10
)

func makeNoiseText(size int) string {
	b := make([]byte, size)
	rand.Read(b)
	return string(b)
}

func makeAccessLog(size int) string {
	var b bytes.Buffer
	r := mathrand.New(mathrand.NewPCG(1, 1))
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintf(&b, "2026-03-01T10:%02d:%02d web1 nginx[812]: 10.0.0.%d \"GET /api/items/%d HTTP/1.1\" 200 curl\n",
			i/6000%60, i/100%60, r.IntN(50), r.IntN(1000))
	}
	return b.String()
}

// copyAndRead copies content to a machine, and reads it back as output.
func (u *user) copyAndRead(s *site, machine, content string, flags ...string) {
	u.t.Helper()
	from := s.write(rand.Text(), content)
	u.do("copy "+from+" "+machine+":"+from+".copy", flags...)
	if got := u.do("run "+machine+" --raw", append(flags, "--", "cat", from+".copy")...).out.String(); got != content {
		u.t.Errorf("%d bytes came back from %s, which differ from the %d copied", len(got), machine, len(content))
	}
}

func TestFleetLongLinksGetLargeWindowsAndCompression(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	measure := func(trip time.Duration, content string) (operator, agent delay.Counts) {
		agent = countOver(d.agentLink, trip, 0, func() {
			operator = countOver(d.operatorLink, trip, 0, func() { d.alice.copyAndRead(d.site, "m01", content) })
		})
		return operator, agent
	}

	// A busy host may fill no window within a round trip, so the round trips grow until it does.
	var operator, agent delay.Counts
	isLarge := func() bool { return min(operator.PeakUp, agent.PeakDown, agent.PeakUp) > formerWindow*3/2 }
	for trip := longTrip; trip <= 8*longTrip && !isLarge(); trip *= 2 {
		operator, agent = measure(trip, makeNoiseText(4<<20))
	}
	if !isLarge() {
		t.Errorf("the windows stay small: the operator's link has %+v, and the agent's %+v", operator, agent)
	}

	text := makeAccessLog(4 << 20)
	operator, agent = measure(longTrip, text)
	for way, n := range map[string]int64{"to the agent": agent.Down, "from it": agent.Up, "to alice": operator.Down} {
		if n > int64(len(text)/4) {
			t.Errorf("a log of %d bytes took %d on the way %s", len(text), n, way)
		}
	}
}

func TestFleetLastReleaseWorksOverLongLinks(t *testing.T) {
	t.Parallel()
	content := makeNoiseText(1<<20) + makeAccessLog(1<<20)
	for _, role := range []string{"overlord", "agent", "command"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			today := program.Today(t)
			binaries := map[string]string{"overlord": today, "agent": today, "command": today}
			binaries[role] = program.LastRelease(t)
			s, link := startSite(t, binaries["overlord"], 0), delay.New(t)
			address := link.To(s.address)
			s.binary = binaries["agent"]
			s.agent("m01", "--overlord", address)
			s.binary = binaries["command"]
			alice := s.loginAt(address, "alice")
			s.await(1)

			link.Set(longTrip/3, 0)
			alice.copyAndRead(s, "m01", content)
		})
	}
}

package agent

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

func (x *terminalTest) countAttaches() (n int) {
	x.agent.mu.Lock()
	defer x.agent.mu.Unlock()
	for _, l := range x.agent.links {
		for range l.attaches.Range {
			n++
		}
	}
	return n
}

// attachEarly asks for the stream of a job, and returns once the request waits on the machine.
func (x *terminalTest) attachEarly(ctx context.Context, job call.JobID, first string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		args := session.AttachArgs{Job: job.String(), Window: session.MinWindow, First: []byte(first)}
		_, err := x.peer.Session.Attach(ctx, args)
		ended <- err
	}()
	wait.Until(x.t, "the request waits", func() bool { return x.countAttaches() == 1 })
	return ended
}

func TestStreamThatOvertakesItsOrderBringsItsFirstBytes(t *testing.T) {
	t.Parallel()
	x, job := newTerminalTest(t), call.NewJobID(time.Now())
	attached := x.attachEarly(t.Context(), job, "these bytes are no handshake")
	r := x.peer.Do(x.order(Draft{Job: job}))
	if !strings.Contains(r.Detail, "does not look like a TLS handshake") {
		t.Errorf("the result is %v; want that the handshake has read the first bytes", r)
	}
	<-attached
	if _, err := os.Stat(x.mark); err == nil {
		t.Error("the program ran")
	}
}

func TestRefusedOrderGetsNoEarlyStream(t *testing.T) {
	t.Parallel()
	x, job := newTerminalTest(t), call.NewJobID(time.Now())
	ctx, cancel := context.WithCancel(t.Context())
	attached := x.attachEarly(ctx, job, "hello")
	x.revoke(x.f.Alice)
	WantCode(t, x.peer.Do(x.order(Draft{Job: job})), call.Revoked)

	cancel()
	if err := <-attached; err == nil {
		t.Error("the machine took the stream")
	}
	wait.Within(t, attachTime/2, "the cancelled request is forgotten", func() bool { return x.countAttaches() == 0 })
}

func TestFirstBytesOfAStreamAreBounded(t *testing.T) {
	t.Parallel()
	x := newTerminalTest(t)
	args := session.AttachArgs{Job: call.NewJobID(time.Now()).String(), First: make([]byte, stream.MaxFirst+1)}
	if _, err := x.peer.Session.Attach(t.Context(), args); call.CodeOf(err) != call.Invalid {
		t.Errorf("Attach = %v; want it refused as invalid", err)
	}
}

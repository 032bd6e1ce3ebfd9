package session

import "dominion/api/fleetpb"

// An advance is credit that a CALL carries, so that the callee's streams need not wait a round trip for their first
// CREDIT. The caller holds it in its pool until a stream takes it over or the call ends.

const (
	creditField   = 40                  // creditField is the number of Call.credit.
	outputAdvance = 128<<10 + MinWindow // outputAdvance covers the first flight of one stream, and a little of another.
)

// A StreamWaiter is a Waiter whose call may get an advance.
type StreamWaiter interface {
	Waiter
	// ExpectsStreams reports whether the callee is likely to open streams for the call.
	ExpectsStreams() bool
}

// reserveAdvance takes the advance for a call from the pool. A broadcast gets one for its first few hundred machines.
func (s *Session) reserveAdvance(w Waiter, parts [][]byte) int {
	wanted := 0
	switch w := w.(type) {
	case *Pulled:
		wanted = max(int(s.wantedWindow.Load()), MaxWindow)
		if w.name == upStream { // The window of a Duplex may be this small.
			wanted = MinWindow
		}
	case StreamWaiter:
		if w.ExpectsStreams() {
			wanted = outputAdvance
		}
	}
	if wanted == 0 {
		return 0
	}

	size := MaxCredit // The field must fit into the frame.
	for _, part := range parts {
		size += len(part)
	}
	s.mu.Lock()
	isOffered := s.ready && size <= MaxBody
	s.mu.Unlock()
	if !isOffered {
		return 0
	}
	return s.pool.takeSpare(wanted, 3)
}

// acceptAdvance removes the advance from a call of the peer, so that nobody stores it or passes it on.
func (s *Session) acceptAdvance(c *fleetpb.Call) int {
	advance := min(c.Credit, MaxLongWindow)
	c.Credit = 0
	if advance < MinWindow {
		return 0
	}
	return int(advance)
}

// takeAdvance returns the credit that a new stream begins with: zero, or at least MinWindow. The caller holds s.mu.
func (s *Session) takeAdvance(callID uint64, name string) int {
	left := s.inbound[callID]
	if left == 0 || name == downStream || name == "order" { // These belong to our own calls, whose ids may be equal.
		return 0
	}

	taken := left
	if left >= 2*MinWindow {
		switch name {
		case "stderr":
			taken = MinWindow
		case "stdout", "output": // They leave some for stderr, or for events.
			taken = left - MinWindow
		}
	}
	s.inbound[callID] = left - taken
	return taken
}

// claimAdvance moves the credit that an OPEN names from its call to the stream. It returns zero if there is no memory
// for all of it. The caller holds s.mu.
func (s *Session) claimAdvance(m *fleetpb.Open) int {
	if m.Credit < MinWindow || m.Credit > MaxLongWindow {
		return 0
	}
	credit := int(m.Credit)

	w, isAwaited := s.waiters[m.CallId]
	switch {
	case credit <= int(w.advance):
		w.advance -= int32(credit)
		s.waiters[m.CallId] = w
		return credit
	case !isAwaited && credit <= outputAdvance && s.pool.grow(credit): // The call was forgotten, but its job may go on.
		return credit
	}
	return 0
}

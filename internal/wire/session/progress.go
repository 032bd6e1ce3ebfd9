package session

// Progress returns a number that changes whenever bytes arrive, even in the middle of a frame.
func (s *Session) Progress() uint32 { return s.wire.received.Load() }

// SignalProgress changes the peer's Progress. It sends the answer to a heartbeat, which every peer ignores.
func (s *Session) SignalProgress() {
	_ = s.write(TypePong, 0) // An error ends the session.
}

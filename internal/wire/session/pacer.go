package session

import (
	"fmt"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/wire/pace"
)

// A pacer limits the bytes that all streams of a session have in flight together. Credit protects the receiver's
// memory; the pacer keeps the queue in front of the link short, which calls share with the streams.
type pacer struct {
	*pace.Sender

	// carried is the bytes of streams since the last MARK, and sent is what the pacer counted for them. Both belong to
	// the holder of the wire's token.
	carried, sent int
}

// handlePaced acts on a frame of a type from FirstSkipped on.
func (s *Session) handlePaced(h Header, body []byte) error {
	switch h.Type {
	case TypeMark:
		return s.onMark(body)
	case TypeArrival:
		return s.onArrival(body)
	case TypeReturn:
		return s.onReturn(h.ID, body)
	case TypePacked:
		return s.onPacked(h.ID, body)
	}
	s.stats.Skipped.Add(1)
	return nil
}

// awaitRoom waits until the link takes more, and returns how much. The caller holds the wire's token, so the streams
// take turns.
func (st *Stream) awaitRoom() (int, error) {
	p := st.s.pacer.Load()
	if p == nil {
		p = &pacer{Sender: pace.NewSender()}
		st.s.pacer.Store(p)
	}

	room := p.AwaitRoom(st.done)
	if room == 0 {
		return 0, st.cause()
	}
	return room, nil
}

// noteSent counts data that awaitRoom has allowed, and sends a MARK when one is due.
func (s *Session) noteSent(carried, sent int) {
	p := s.pacer.Load()
	p.carried += carried
	p.sent += sent
	offset, isMarked := p.Send(sent)
	if !isMarked {
		return
	}

	window := min(int64(p.Foresee())*int64(p.carried)/int64(p.sent), MaxLongWindow) // Credit counts expanded bytes.
	p.carried, p.sent = 0, 0
	mark := &fleetpb.Mark{Offset: uint64(offset), Window: uint32(window)}
	_ = s.write(TypeMark, 0, encode(mark)) // An error ends the session, and so its streams.
}

func (s *Session) onMark(body []byte) error {
	m := new(fleetpb.Mark)
	if err := decode(TypeMark, body, m); err != nil {
		return err
	}
	s.wantedWindow.Store(int32(min(m.Window, MaxLongWindow)))

	arrival := &fleetpb.Arrival{Offset: m.Offset, ClockUs: uint64(time.Since(s.since).Microseconds())}
	_ = s.write(TypeArrival, 0, encode(arrival)) // An error ends the reader soon.
	return nil
}

func (s *Session) onArrival(body []byte) error {
	m := new(fleetpb.Arrival)
	if err := decode(TypeArrival, body, m); err != nil {
		return err
	}
	p := s.pacer.Load()
	if p == nil || !p.Confirm(int64(m.Offset), time.Duration(m.ClockUs)*time.Microsecond) {
		return fmt.Errorf("%w: an ARRIVAL frame acknowledges %d bytes that were not sent", ErrProtocol, m.Offset)
	}
	return nil
}

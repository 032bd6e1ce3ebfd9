package session

import (
	"fmt"
	"time"

	"dominion/api/fleetpb"
)

// quietAfter is the time within which a sender must use MaxWindow bytes, or return the credit beyond that.
const quietAfter = 2 * time.Second

// creditToGrant returns the credit to grant after n bytes were read, and the bytes by which the window has shrunk. The
// caller holds st.mu, and returns those bytes to the pool afterwards.
func (st *Stream) creditToGrant(n int) (grant, freed int) {
	st.consumed += n
	st.wasDrained = st.wasDrained || n > 0 && len(st.chunks) == 0
	wanted := min(int(st.s.wantedWindow.Load()), st.maxLongWindow)
	due := st.window / 2
	if wanted > MaxWindow { // On a long link, credit that is held back is a part of each round trip lost.
		due = max(st.window/8, MinWindow/2)
	}
	if n == 0 || st.err != nil || st.consumed < due {
		return 0, 0
	}

	grant, st.consumed = st.consumed, 0
	change := st.resizeWindow(wanted, grant)
	st.wasDrained = false
	st.window += change
	st.credit += grant + change
	return grant + change, max(-change, 0)
}

// resizeWindow returns by how much the window changes, and takes any growth from the pool. A window shrinks only by
// bytes that were just read, because credit cannot be withdrawn.
func (st *Stream) resizeWindow(wanted, read int) int {
	isReaderBehind := !st.wasDrained && st.window-st.credit-read > st.window/2
	switch {
	case st.window > st.maxWindow && isReaderBehind:
		return -min(read, st.window-st.maxWindow)
	case st.window > max(st.maxWindow, wanted):
		return -min(read, st.window-max(st.maxWindow, wanted))
	case wanted > st.window && st.wasDrained:
		if spare := st.s.pool.takeSpare(wanted-st.window, 2); spare > 0 {
			return spare
		}
	}

	// The reader waits for the sender: a larger window lets it send more at once.
	growth := min(st.window, st.maxWindow-st.window)
	if st.wasDrained && growth > 0 && st.s.pool.grow(growth) {
		return growth
	}
	return 0
}

// watchQuiet makes a sender return a large credit once it stops using it. Otherwise a followed log or an idle tunnel
// would hold the peer's pool for days. The caller holds st.mu.
func (st *Stream) watchQuiet() {
	if st.quiet == nil && st.credit > MaxWindow && st.err == nil {
		st.spent = 0
		st.quiet = time.AfterFunc(quietAfter, st.returnUnusedCredit)
	}
}

func (st *Stream) returnUnusedCredit() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if unused := st.credit - MaxWindow; unused > 0 && st.spent < MaxWindow && st.err == nil {
		st.credit -= unused
		// Send under the mutex, so that the peer hears of it before the remaining credit is used. After an error the
		// connection is closed.
		_ = st.s.send(TypeReturn, st.id, encode(&fleetpb.Credit{Bytes: uint32(unused)}))
	}
	st.quiet = nil
	st.watchQuiet()
}

func (s *Session) onReturn(id uint64, body []byte) error {
	m := new(fleetpb.Credit)
	if err := decode(TypeReturn, body, m); err != nil {
		return err
	}
	st := s.stream(id)
	if st == nil {
		return s.late(TypeReturn, id)
	}

	freed, err := st.takeCreditBack(m.Bytes)
	s.pool.release(freed)
	return err
}

func (st *Stream) takeCreditBack(n uint32) (freed int, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err != nil {
		return 0, nil // The stream has just ended.
	}
	if st.sender || int64(n) > int64(st.credit-MinWindow) {
		return 0, fmt.Errorf("%w: invalid RETURN frame of %d bytes for stream %d, which has %d bytes of credit",
			ErrProtocol, n, st.id, st.credit)
	}
	st.credit -= int(n)
	st.window -= int(n)
	return int(n), nil
}

package pace

import (
	"sync"
	"time"

	"dominion/internal/sys/await"
)

// A Sender is a Window on the real clock. One goroutine at a time sends, and any other may confirm.
type Sender struct {
	began    time.Time
	reported chan struct{}

	mu     sync.Mutex
	window Window
}

// NewSender returns the Sender of a link about which nothing is known.
func NewSender() *Sender {
	return &Sender{began: time.Now(), reported: make(chan struct{}, 1)}
}

// NewBulkSender is NewSender for a caller that never asks whether the link is slow. It saves the round trips of the
// proof.
func NewBulkSender() *Sender {
	s := NewSender()
	s.window.isBulk = true
	return s
}

// AwaitRoom waits until Window.Room is positive, and returns it. It returns zero if done is closed first.
func (s *Sender) AwaitRoom(done <-chan struct{}) int {
	for {
		s.mu.Lock()
		room := s.window.Room(time.Since(s.began))
		s.mu.Unlock()
		if room > 0 {
			return room
		}

		select {
		case <-s.reported:
		case <-done:
			return 0
		}
	}
}

// Send is Window.Send.
func (s *Sender) Send(n int) (offset int64, isMarked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.Send(time.Since(s.began), n)
}

// Confirm is Window.Confirm.
func (s *Sender) Confirm(offset int64, arrival time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	await.Notify(s.reported)
	return s.window.Confirm(time.Since(s.began), offset, arrival)
}

// IsSlow is Window.IsSlow.
func (s *Sender) IsSlow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.IsSlow()
}

// IsNear reports whether a round trip has shown that the processor limits the link.
func (s *Sender) IsNear() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.baseRTT > 0 && s.window.baseRTT < nearRTT
}

// Foresee is Window.Foresee.
func (s *Sender) Foresee() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.Foresee()
}

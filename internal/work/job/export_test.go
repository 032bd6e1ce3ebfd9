package job

import "time"

// PretendStall makes the process believe that it has not run for some time, and wakes up now.
func (s *Stalls) PretendStall(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest, s.looked = noteLook(s.latest, time.Now().Add(-d), time.Now(), time.Second), time.Now()
}

// NoPartners completes a wire for rollouts without --one-per, which use none of its methods.
type NoPartners struct{ partnerFinder }

// TakesTurns exports takesTurns.
func (p *Plan) TakesTurns() bool { return p.takesTurns() }

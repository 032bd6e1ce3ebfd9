package alerts

import (
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/sys/retry"
)

const (
	firstPause   = time.Second      // Chat services take one message a second.
	maxGather    = 10 * time.Second // This is the longest pause in which alerts gather for one message.
	maxBackoff   = 2 * time.Minute
	maxRefused   = 15 * time.Minute // This follows lasting refusals. Frequent wrong logins lock an account.
	maxInMessage = 500
)

// pace decides which alerts of a queue go next, and when. It has no clock.
//
// A message that is refused for its content must not block its queue. It is halved down to one alert. Then some alerts
// behind that one are tried. An alert is given up only if it is refused again after a later one has passed. So a
// destination that refuses everything loses nothing, even if it is mended in the middle of a round.
type pace struct {
	skip     int           // The next message is a probe, which leaves out so many alerts at the head.
	passed   int64         // This is the id of a probe that was accepted, or zero.
	most     int           // This limits the next message; zero means maxInMessage.
	backoff  retry.Backoff // backoff gives the pauses after failures.
	gather   time.Duration // This was the last pause after a success.
	together bool          // The alerts in the queue have waited through a failure.
}

// limit returns how many alerts the next message may have. A plain webhook gets each event by itself as long as it
// takes them, because its receiver may read only the key "event".
func (p *pace) limit(kind string) int {
	switch {
	case p.skip > 0, p.passed > 0, kind == notify.PagerDuty, kind == notify.Webhook && !p.together:
		return 1
	case p.most > 0:
		return p.most
	}
	return maxInMessage
}

// succeed returns the pause after a message was accepted. The pauses grow while alerts keep coming, so that a fault
// of many machines makes few messages.
func (p *pace) succeed(kind string, left int) time.Duration {
	p.passed, p.most = 0, min(2*p.most, maxInMessage)
	p.backoff.Reset()
	switch {
	case kind == notify.PagerDuty, kind == notify.Alertmanager, kind == notify.Webhook && !p.together:
		return 0
	case left > 0:
		return firstPause
	}
	p.gather = min(max(2*p.gather, firstPause), maxGather)
	return p.gather
}

// fail returns the pause after a message of sent alerts has failed, with left more behind it.
func (p *pace) fail(f *notify.Failure, sent, left int) time.Duration {
	p.together = true
	switch {
	case f.Content && sent > 1:
		p.most = sent / 2
		return firstPause
	case f.Content && left > 0:
		p.skip = 2*p.skip + 1
		return firstPause
	case f.RetryAfter > 0 && !f.Lasting:
		return max(f.RetryAfter, firstPause)
	}
	p.backoff.First, p.backoff.Most = firstPause, maxBackoff
	if f.Lasting {
		p.backoff.Most = maxRefused
	}
	p.skip, p.passed, p.most = 0, 0, 0
	return max(p.backoff.Next(), firstPause, f.RetryAfter)
}

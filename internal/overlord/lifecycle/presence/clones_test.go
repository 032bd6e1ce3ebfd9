package presence

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

func TestOlderSessionStaysOnlyIfBothAnswerWithOneKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                   string
		renewed, ended         bool
		twins                  int
		wantCloned, wantToStay bool
	}{
		{name: "a clone", wantCloned: true, wantToStay: true},
		{name: "one clone too many", twins: maxTwins, wantCloned: true},
		{name: "a new key", renewed: true},
		{name: "an agent that reconnects", ended: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t)
			cert := s.certificate("web1")
			old := s.dial(cert)
			if c.renewed {
				cert = s.certificate("web1")
			}
			newer := s.dial(cert)
			if c.ended {
				old.hangUp()
			}
			for range c.twins {
				s.Fleet.AddTwin("web1", "key", "")
			}
			retired := make(chan struct{})
			go func() {
				defer close(retired)
				s.RetireSession(old.Session, newer.Session)
			}()
			select {
			case <-retired:
				if c.wantToStay {
					t.Errorf("%s: the older session is closed", c.name)
				}
			case <-time.After(cloneProbe / 2):
				if !c.wantToStay {
					t.Errorf("%s: the older session is not retired at once", c.name)
				}
			}
			if text := s.Fleet.CloneText("web1"); (text != "") != c.wantCloned {
				t.Errorf("%s: the fleet says %q; want it cloned: %t", c.name, text, c.wantCloned)
			}
			newer.hangUp()
			if <-retired; !c.ended && call.CodeOf(old.Err()) != call.Conflict {
				t.Errorf("%s: the older session has ended with %v; want a conflict", c.name, old.Err())
			}
		})
	}
}

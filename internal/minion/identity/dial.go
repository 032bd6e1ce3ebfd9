package identity

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/session"
)

// tries is the retry state of one address.
type tries struct {
	wait  retry.Reconnect
	said  string    // the last reason that was logged
	asked time.Time // the last request to replace a certificate that the overlord rejects
	why   string    // the last logged failure of such a request
}

// insteadAgain is the minimum time between two such requests. A machine whose certificate is not valid yet
// asks at each attempt, because the overlord's clock may just have been corrected.
const insteadAgain = time.Minute

// keep holds a session with the overlord at one address until accept ends, and enrols
// when there is no certificate.
func (k *Keeper) keep(accept, work context.Context, addr string) {
	var t tries
	var told *credential // the certificate whose expiry was logged
	for accept.Err() == nil {
		c := k.credentialAt(addr)
		if c == nil && k.recogniseHost(accept, addr) {
			c = k.credentialAt(addr)
		}
		if c == nil || k.cfg.Now().After(c.leaf().NotAfter) {
			if c != nil && c != told {
				told = c
				k.log.Warn("certificate expired; enrolling again", "overlord", c.overlord, "expired", stamp(c.leaf().NotAfter))
			}
			if err := k.enrol(accept, addr, 1); err != nil {
				t.said = k.logRetry(accept, k.enrolmentLacks(addr), addr, err, t.said)
				_ = t.wait.Wait(accept, 0) // the loop checks accept
				continue
			}
			if c = k.credentialAt(addr); c == nil {
				continue
			}
		}
		k.hold(accept, work, addr, c.overlord, &t)
	}
}

// enrolmentLacks names what a failed enrolment leaves this machine without. An enrolled machine also asks at an
// address that it cannot reach, because it does not know yet which overlord is there.
func (s *Store) enrolmentLacks(addr string) string {
	switch {
	case s.credentialAt(addr) != nil:
		return "cannot get a new certificate"
	case len(s.enrolledWith()) > 0:
		return "no session"
	}
	return "not enrolled"
}

// hold dials one address of an overlord, serves the session until it ends, and backs off. If another host
// of that overlord has the session, hold tries to park. Sessions live until work ends.
func (k *Keeper) hold(accept, work context.Context, addr, overlord string, t *tries) {
	if done := k.agent.Done(overlord); done != nil {
		if k.hosts(overlord) == 1 || !k.park(accept, work, addr, overlord) {
			select {
			case <-done:
			case <-time.After(parkAgain + rand.N(parkAgain)):
			case <-accept.Done():
				return
			}
		}
		k.restartBackoff(t) // the overlord was reachable until now
		_ = t.wait.Wait(accept, 0)
		return
	}
	opened, err := k.connect(accept, work, addr, overlord)
	if opened {
		k.restartBackoff(t)
		t.said = ""
	} else if !k.agent.Connected(overlord) {
		t.said = k.logRetry(accept, "no session", addr, err, t.said)
		if k.loan.OnRefused != nil && dial.Alert(err) != nil {
			k.loan.OnRefused()
		}
		if (k.early(overlord) || dial.Alert(err) != nil) && k.replaceRejectedCert(accept, addr, t) {
			return
		}
	}
	var atLeast time.Duration
	if g, ok := errors.AsType[*session.Goaway](err); ok {
		atLeast = g.RetryAfter
	}
	_ = t.wait.Wait(accept, atLeast)
}

// restartBackoff begins the waits anew after a session. A machine that has calls hurries, because their timeouts keep
// running. So does a sub-overlord: there are too few of them for a storm.
func (k *Keeper) restartBackoff(t *tries) {
	t.wait.Reset()
	if len(k.agent.ListCalls()) > 0 || k.agent.IsEmbedded() {
		t.wait.Hurry()
	}
}

// replaceRejectedCert asks to replace a certificate that the overlord rejects, and reports whether it got a new one.
// The old one was granted while a clock was ahead, or by an issuing CA that has been replaced.
func (k *Keeper) replaceRejectedCert(ctx context.Context, addr string, t *tries) bool {
	old := k.credentialAt(addr)
	if k.loan.Certificate != nil || !t.asked.IsZero() && time.Since(t.asked) < insteadAgain && !k.early(old.overlord) {
		return false
	}
	t.asked = time.Now()
	if err := k.enrol(ctx, addr, 1); err != nil {
		t.why = k.logRetry(ctx, "the overlord rejected this machine's certificate and did not issue a new one",
			addr, err, t.why)
		return false
	}
	t.why = ""
	return !k.credentialAt(addr).leaf().Equal(old.leaf())
}

// logRetry logs err as a warning if it differs from said, and returns the new value for said.
func (s *Store) logRetry(ctx context.Context, what, addr string, err error, said string) string {
	if ctx.Err() != nil || err == nil {
		return said
	}
	if err.Error() == said {
		s.log.Debug("trying again", "what", what, "address", addr, "error", err)
		return said
	}
	s.log.Warn("trying again", "what", what, "address", addr, "error", err)
	return err.Error()
}

// connect dials an overlord and serves its sessions until none is left.
func (k *Keeper) connect(accept, work context.Context, addr, overlord string) (opened bool, err error) {
	renewed := k.renewed(overlord) // before the handshake, so that no renewal is missed
	conn, err := k.dialActive(accept, addr, overlord)
	if err != nil {
		return false, err
	}

	// Two addresses may lead to one host. Of two sessions that begin at once, each side might close another one.
	if _, isTaken := k.dialled.LoadOrStore(overlord, true); isTaken {
		conn.Close()
		return false, nil
	}
	defer k.dialled.Delete(overlord)
	return k.serveAcrossRenewals(accept, work, addr, overlord, renewed, conn)
}

// dialActive dials the connection for a session. It never waits at a standby host: behind a balancer or a DNS name, the
// next attempt at the same address may reach the active one.
func (k *Keeper) dialActive(ctx context.Context, addr, overlord string) (*tls.Conn, error) {
	return session.DialWith(ctx, k.cfg.Dialer, addr, session.ParkTLS(k.tlsOptionsFor(overlord), false))
}

// tlsOptionsFor returns the TLS options for a connection to an overlord.
func (k *Keeper) tlsOptionsFor(overlord string) session.TLSOptions {
	return session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) {
			if k.loan.Certificate != nil {
				return k.loan.Certificate(), nil
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			return k.certs[overlord].tls, nil
		},
		Verify: k.agent.VerifyPeer,
	}
}

// parkAgain is the interval between attempts to park at a host while another host has the session. Up to
// the same again is added as jitter.
const parkAgain = 10 * time.Second

// park keeps a connection to a standby host while another host has the session. When the standby takes
// over, the session starts on this connection at once. park returns false if the host is not a standby,
// goes away, or does not take over after the session has ended.
func (k *Keeper) park(accept, work context.Context, addr, overlord string) bool {
	renewed := k.renewed(overlord)
	conn, err := session.DialWith(accept, k.cfg.Dialer, addr, session.ParkTLS(k.tlsOptionsFor(overlord), true))
	if err != nil {
		return false
	}
	if err := k.awaitTakeover(accept, conn, overlord); err != nil {
		return false
	}
	if _, err := k.serveAcrossRenewals(accept, work, addr, overlord, renewed, conn); err != nil && accept.Err() == nil {
		k.log.Debug("session ended", "address", addr, "error", err)
	}
	return true
}

// takeoverTime is how long a machine stays parked without a session. A takeover needs up to 11 s.
const takeoverTime = 15 * time.Second

// awaitTakeover waits until the host of a parked connection is active. It gives up once the machine has lacked a
// session for takeoverTime, because another host may be active at the same address by then.
func (k *Keeper) awaitTakeover(ctx context.Context, conn *tls.Conn, overlord string) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, leave := context.WithCancel(ctx)
	defer leave()

	watching.Go(func() {
		defer leave()
		for done := k.agent.Done(overlord); done != nil && ctx.Err() == nil; done = k.agent.Done(overlord) {
			select {
			case <-done:
				_ = await.Sleep(ctx, takeoverTime) // The loop checks ctx.
			case <-ctx.Done():
			}
		}
	})
	return session.Await(ctx, conn)
}

// hosts returns the number of configured addresses that are known to belong to an overlord.
func (s *Store) hosts(overlord string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, addr := range s.cfg.Overlords {
		if s.overlords[addr] == overlord {
			n++
		}
	}
	return n
}

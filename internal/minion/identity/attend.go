package identity

import (
	"context"
	"crypto/tls"
	"time"

	"dominion/internal/sys/retry"
)

// quietLook is the time between checks for pending calls, before a session is replaced after a renewal.
const quietLook = time.Second

// serveAcrossRenewals serves a session with the overlord at an address until it ends. After a renewal it dials again at
// a moment without calls. The overlord gets the new session before the old one ends, so the machine stays
// reachable.
func (k *Keeper) serveAcrossRenewals(accept, work context.Context, addr, overlord string, renewed <-chan struct{}, conn *tls.Conn) (opened bool, err error) {
	type end struct {
		opened bool
		err    error
	}
	over, sessions := make(chan end), 0
	serve := func(conn *tls.Conn) {
		sessions++
		go func() { // the loop below waits for it
			opened, err := k.agent.ServeAndTell(work, conn, func(peer string) { k.settleMove(peer, addr) })
			over <- end{opened, err}
		}()
	}
	k.addresses.Store(overlord, addr)
	serve(conn)
	var since time.Time // when the fresh certificate came
	var backoff retry.Reconnect
	again := time.NewTimer(0)
	again.Stop()
	defer again.Stop()
	for {
		select {
		case e := <-over:
			sessions--
			opened = opened || e.opened
			if sessions == 0 {
				return opened, e.err
			}
			if !e.opened {
				again.Reset(backoff.Next())
			}
		case <-renewed:
			renewed = k.renewed(overlord)
			since = time.Now()
			backoff.Reset()
			again.Reset(0)
		case <-again.C:
			if k.busy(overlord) && time.Since(since) < k.agent.QuietLimit() {
				again.Reset(quietLook)
				continue
			}
			next, err := k.dialActive(accept, addr, overlord)
			if err != nil {
				k.log.Debug("cannot connect with the renewed certificate yet", "address", addr, "error", err)
				again.Reset(backoff.Next())
				continue
			}
			serve(next)
		}
	}
}

// busy reports whether calls of either side are under way in the session with an overlord.
func (k *Keeper) busy(overlord string) bool {
	l := k.agent.FindLink(overlord)
	if l == nil {
		return false
	}
	ours, theirs := l.Session().Pending()
	return ours+theirs > 0
}

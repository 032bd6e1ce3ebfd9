package routes

import (
	"context"
	"net"
	"slices"

	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/wire/session"
)

// maxWitnesses is how many machines are asked to connect to their overlord again. One success is enough.
const maxWitnesses = 5

// CheckEntrance reports whether a machine on another host has just made a new connection to this overlord.
func (rt *Router) CheckEntrance(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(ctx, probeTime)
	defer stop()

	entered, asked := make(chan bool, maxWitnesses), 0
	for _, s := range rt.Fleet.Sessions() {
		if asked == maxWitnesses {
			break
		}
		if s.Dialled() || IsFromThisHost(s) {
			continue
		}
		asked++
		go func() { // It ends with ctx.
			var answer []byte
			err := subquery.Ask(ctx, rt.Core, s.Peer().Name, session.MethodProbe, nil, &answer)
			entered <- err == nil && probe.Parse(answer).Blocked == ""
		}()
	}

	for range asked {
		if <-entered {
			return true
		}
	}
	return false
}

// IsFromThisHost reports whether the peer of a session has one of this host's addresses.
func IsFromThisHost(s *session.Session) bool {
	host, _, _ := net.SplitHostPort(s.RemoteAddr().String())
	peer := net.ParseIP(host)
	own, _ := net.InterfaceAddrs() // Without them, no peer counts as local.
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(peer)
	})
}

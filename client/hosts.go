package client

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/session"
)

const hostWait = 3 * time.Second // for one of several hosts

// hosts dials the active one of the hosts of an overlord.
type hosts struct {
	addrs []string
	cfg   *tls.Config
	good  atomic.Int64 // the place of the one that was active
}

// newHosts is for the addresses that Address gave.
func newHosts(addrs string, cfg *tls.Config) *hosts {
	cfg = cfg.Clone()
	cfg.NextProtos = []string{"h2", "http/1.1", session.ALPNStandby}
	return &hosts{addrs: strings.Split(addrs, ","), cfg: cfg}
}

// dial implements http.Transport's DialTLSContext, whatever address that asks for.
func (h *hosts) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	var why []string
	first := int(h.good.Load()) // others dial, too
	for i := range h.addrs {
		at := (first + i) % len(h.addrs)
		conn, err := h.one(ctx, h.addrs[at])
		if err == nil {
			h.good.Store(int64(at))
			return conn, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		why = append(why, h.addrs[at]+": "+err.Error())
	}
	return nil, call.Errorf(call.Unavailable, "no host of the overlord is active: %s", strings.Join(why, "; "))
}

func (h *hosts) one(ctx context.Context, addr string) (net.Conn, error) {
	ctx, stop := context.WithTimeout(ctx, hostWait)
	defer stop()
	conn, err := (&tls.Dialer{Config: h.cfg}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if c, ok := conn.(*tls.Conn); ok && c.ConnectionState().NegotiatedProtocol == session.ALPNStandby {
		conn.Close()
		return nil, call.Errorf(call.Unavailable, "it stands by")
	}
	return conn, nil
}

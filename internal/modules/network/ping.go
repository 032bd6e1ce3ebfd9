package network

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"syscall"
	"time"

	"dominion/call"
	"dominion/module"
)

// PingIn is the input of ping.
type PingIn struct {
	Host    string  `json:"host" doc:"name or address" required:"true" min:"1" max:"253" pattern:"[A-Za-z0-9_.:%-]+"`
	Count   int     `json:"count" doc:"number of requests, at least 0.2 s apart" default:"4" min:"1" max:"100"`
	Seconds float64 `json:"seconds" doc:"how long to wait for each reply" default:"1" min:"0.01" max:"50" unit:"seconds"`
}

// Pinged is the answer of ping. Times are in milliseconds, and omitted if no reply arrived.
type Pinged struct {
	Address   string  `json:"address" doc:"the address that was tried"`
	Sent      int     `json:"sent" doc:"number of requests"`
	Received  int     `json:"received" doc:"number of replies"`
	MinMillis float64 `json:"min_millis,omitempty" doc:"the shortest round trip, in milliseconds"`
	AvgMillis float64 `json:"avg_millis,omitempty" doc:"the mean round trip"`
	MaxMillis float64 `json:"max_millis,omitempty" doc:"the longest round trip"`
	Detail    string  `json:"detail,omitempty" doc:"the error, if a request could not be sent"`
}

const pingApart = 200 * time.Millisecond

// ping sends echo requests (RFC 792, RFC 4443), one after the other.
func ping(ctx context.Context, _ *module.Env, in PingIn) (Pinged, error) {
	p, err := newPinger(ctx, in.Host)
	if err != nil {
		return Pinged{}, err
	}
	defer func() { _ = p.conn.Close() }() // nothing is buffered
	stop := context.AfterFunc(ctx, func() { _ = p.conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	out := Pinged{Address: host(p.conn.RemoteAddr()), MinMillis: math.Inf(1)}
	var sum float64
	next := time.NewTimer(0)
	defer next.Stop()
	for n := range in.Count {
		select {
		case <-next.C:
			next.Reset(pingApart)
		case <-ctx.Done():
			return Pinged{}, context.Cause(ctx)
		}
		out.Sent++
		took, err := p.once(ctx, uint16(n), time.Duration(in.Seconds*float64(time.Second)))
		switch {
		case contextEnded(ctx):
			return Pinged{}, context.Cause(ctx)
		case errors.Is(err, os.ErrDeadlineExceeded):
			continue
		case err != nil:
			out.Detail = err.Error()
			continue
		}
		millis := float64(took.Microseconds()) / 1000
		out.Received++
		sum += millis
		out.MinMillis, out.MaxMillis = min(out.MinMillis, millis), max(out.MaxMillis, millis)
	}
	if out.Received == 0 {
		out.MinMillis = 0
		return out, nil
	}
	out.AvgMillis = math.Round(sum/float64(out.Received)*1000) / 1000
	return out, nil
}

// pinger is a socket to one address.
type pinger struct {
	conn           *net.IPConn
	request, reply byte // ICMP message types
	token          [10]byte
}

func newPinger(ctx context.Context, name string) (*pinger, error) {
	all, err := net.DefaultResolver.LookupIPAddr(ctx, name) // unlike LookupNetIP, it keeps the zone
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", name, err)
	}
	p, proto := &pinger{request: 8, reply: 0}, "ip4:1"
	to := all[0]
	if to.IP.To4() == nil {
		p.request, p.reply, proto = 128, 129, "ip6:58"
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, proto, to.String())
	if errors.Is(err, syscall.EPERM) {
		return nil, call.Errorf(call.Failed, "the agent is not permitted to send ICMP echo requests: it needs root, "+
			"or the capability CAP_NET_RAW")
	}
	if err != nil {
		return nil, err
	}
	p.conn = conn.(*net.IPConn) // an "ip" network always gives this type
	rand.Read(p.token[:])       // never fails (crypto/rand since Go 1.24)
	return p, nil
}

// once sends a request and waits for the matching reply. It ignores the host's other packets.
func (p *pinger) once(ctx context.Context, n uint16, patience time.Duration) (time.Duration, error) {
	// Type, code, checksum, identifier (the token's first 2 bytes), sequence number, rest of the token.
	m := append([]byte{p.request, 0, 0, 0}, p.token[:2]...)
	m = append(binary.BigEndian.AppendUint16(m, n), p.token[2:]...)
	if p.request == 8 { // the kernel computes the ICMPv6 checksum
		binary.BigEndian.PutUint16(m[2:], checksum(m))
	}
	if err := p.conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return 0, err
	}
	if err := context.Cause(ctx); err != nil { // SetDeadline may have overwritten the cancellation's deadline
		return 0, err
	}
	began := time.Now()
	if _, err := p.conn.Write(m); err != nil {
		return 0, err
	}
	b := make([]byte, 1500)
	for {
		got, _, err := p.conn.ReadFrom(b) // without the IP header
		if err != nil {
			return 0, err
		}
		if got >= len(m) && b[0] == p.reply && bytes.Equal(b[4:len(m)], m[4:]) {
			return time.Since(began), nil
		}
	}
}

// checksum computes the RFC 1071 checksum of an even number of bytes.
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

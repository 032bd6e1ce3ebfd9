package clock

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"dominion/call"
	"dominion/module"
)

// OffsetIn is the input of offset.
type OffsetIn struct {
	Server  string  `json:"server" doc:"the time server: a name or an address" required:"true" min:"1" max:"253" pattern:"[A-Za-z0-9_.:%-]+"`
	Port    int     `json:"port" doc:"its port" default:"123" min:"1" max:"65535"`
	Samples int     `json:"samples" doc:"number of requests; the fastest response is used" default:"3" min:"1" max:"8"`
	Seconds float64 `json:"seconds" doc:"how long to wait for each response" default:"2" min:"0.01" max:"6" unit:"seconds"`
}

// Offset is the answer of offset.
type Offset struct {
	Server       string    `json:"server" doc:"the address that responded"`
	OffsetMillis float64   `json:"offset_millis" doc:"the server's time minus the machine's"`
	DelayMillis  float64   `json:"delay_millis" doc:"round-trip time; the offset is wrong by at most half of it"`
	Stratum      int       `json:"stratum" doc:"the server's distance from a reference clock"`
	ServerTime   time.Time `json:"server_time" doc:"the server's time, in UTC"`
	Answers      int       `json:"answers" doc:"number of responses"`
}

func offset(ctx context.Context, _ *module.Env, in OffsetIn) (Offset, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "udp", net.JoinHostPort(in.Server, strconv.Itoa(in.Port)))
	if err != nil {
		return Offset{}, fmt.Errorf("query the time server %s: %w", in.Server, err)
	}
	defer conn.Close()
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	var all []sample
	var last error
	for range in.Samples {
		s, err := ask(ctx, conn, time.Duration(in.Seconds*float64(time.Second)))
		if cause := context.Cause(ctx); cause != nil {
			return Offset{}, cause
		}
		if err != nil {
			last = err
			continue
		}
		all = append(all, s)
	}
	if len(all) == 0 {
		return Offset{}, call.Errorf(call.Failed, "query the time server %s (%s): %v", in.Server, host, last)
	}
	best := slices.MinFunc(all, func(a, b sample) int { return cmp.Compare(a.delay, b.delay) })
	return Offset{
		Server: host, OffsetMillis: millis(best.offset), DelayMillis: millis(best.delay), Stratum: best.stratum,
		ServerTime: best.server.UTC().Truncate(time.Millisecond), Answers: len(all),
	}, nil
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// sample is the result of one exchange.
type sample struct {
	offset, delay time.Duration
	stratum       int
	server        time.Time
}

const (
	packetSize = 48
	client     = 0<<6 | 4<<3 | 3 // no warning, version 4, mode client
)

// ask performs one SNTP exchange (RFC 4330). The request's transmit timestamp is random, so it does not
// reveal our clock, and a forger must see the request in order to answer it.
func ask(ctx context.Context, conn net.Conn, wait time.Duration) (sample, error) {
	request := make([]byte, packetSize)
	request[0] = client
	_, _ = rand.Read(request[40:]) // never fails
	if err := conn.SetDeadline(time.Now().Add(wait)); err != nil {
		return sample{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	sent := time.Now()
	if _, err := conn.Write(request); err != nil {
		return sample{}, err
	}
	reply := make([]byte, 512)
	for {
		n, err := conn.Read(reply)
		came := time.Now()
		if err != nil {
			if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
				return sample{}, fmt.Errorf("no response within %s", wait)
			}
			return sample{}, err
		}
		p, err := parsePacket(reply[:n])
		if err != nil {
			return sample{}, err
		}
		if p.origin != binary.BigEndian.Uint64(request[40:]) {
			continue // a late reply, or a reply to another request
		}
		took := came.Sub(sent) // by the monotonic clock
		received, replied := near(p.receive, sent), near(p.transmit, sent)
		delay := max(0, took-replied.Sub(received))
		middle := received.Add(replied.Sub(received) / 2)
		return sample{offset: middle.Sub(sent.Add(took / 2)), delay: delay, stratum: p.stratum, server: replied}, nil
	}
}

var errPacket = errors.New("not a valid NTP response")

// packet holds the relevant fields of a reply. Times are seconds since 1900, with 32 fractional bits.
type packet struct {
	stratum                   int
	origin, receive, transmit uint64
}

// parsePacket parses a reply (RFC 4330 section 4). It refuses a reply without a usable time.
func parsePacket(b []byte) (packet, error) {
	if len(b) < packetSize || b[0]&7 != 4 || b[0]>>3&7 < 1 || b[0]>>3&7 > 4 {
		return packet{}, errPacket
	}
	p := packet{
		stratum: int(b[1]), origin: binary.BigEndian.Uint64(b[24:]), receive: binary.BigEndian.Uint64(b[32:]), transmit: binary.BigEndian.Uint64(b[40:]),
	}
	switch {
	case p.stratum == 0:
		return packet{}, fmt.Errorf("%w: the server sent the code %.4q", errPacket, b[12:16])
	case p.stratum > 15 || b[0]>>6 == 3:
		return packet{}, fmt.Errorf("%w: the server's own clock is not synchronised", errPacket)
	case p.transmit == 0 || p.receive == 0:
		return packet{}, errPacket
	}
	return p, nil
}

// near converts a timestamp to the matching time nearest to ours. The seconds wrap every 136 years.
func near(stamp uint64, ours time.Time) time.Time {
	const from1900 = 2208988800 // seconds from 1900 to 1970
	seconds, part := int64(stamp>>32)-from1900, int64(stamp&0xffffffff)
	const era = int64(1) << 32
	for seconds < ours.Unix()-era/2 {
		seconds += era
	}
	for seconds > ours.Unix()+era/2 {
		seconds -= era
	}
	return time.Unix(seconds, part*int64(time.Second)>>32)
}

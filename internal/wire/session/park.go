package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/wire/dial"
)

// ALPNStandby is the protocol that a standby host chooses if an HTTP client offers it. It means that
// another host of the overlord is active. The connection carries no data.
const ALPNStandby = dial.ALPNStandby

// ALPNPark is offered, with or without fleet/1, by a machine that is willing to keep a connection to a
// standby host. When that host becomes active it sends one byte, and the connection then speaks fleet/1.
// An active host never chooses ALPNPark.
const ALPNPark = dial.ALPNPark

// ALPNParkPing is ALPNPark with heartbeats, so that no proxy or balancer closes the connection. Both sides send
// parkPing. The machine answers goOn with the same byte, which ends its heartbeats.
const ALPNParkPing = ALPNPark + "+ping"

const (
	parkPing   = 0x00
	goOn       = 0x01 // the byte that ends parking
	resumeTime = 10 * time.Second
)

// ParkTLS is ClientTLS that also offers ALPNPark. If alone is set, it offers nothing else.
func ParkTLS(opt TLSOptions, alone bool) *tls.Config {
	cfg := ClientTLS(opt)
	if cfg.NextProtos = []string{ALPN, ALPNParkPing, ALPNPark}; alone {
		cfg.NextProtos = cfg.NextProtos[1:]
	}
	return cfg
}

// speaksFleet reports whether a protocol is, or becomes, fleet/1.
func speaksFleet(proto string) bool { return proto == ALPN || parks(proto) }

func parks(proto string) bool { return proto == ALPNPark || proto == ALPNParkPing }

// Parked reports whether the connection is to a standby host. If so, Await must return before New.
func Parked(conn *tls.Conn) bool { return parks(conn.ConnectionState().NegotiatedProtocol) }

func pingsWhileParked(conn *tls.Conn) bool {
	return conn.ConnectionState().NegotiatedProtocol == ALPNParkPing
}

// Await waits until the host at the other end of a parked connection is active. On error it closes the
// connection.
func Await(ctx context.Context, conn *tls.Conn) error {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	err := awaitGoOn(conn, nil)
	if err == nil && pingsWhileParked(conn) {
		err = writeParked(conn, goOn)
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		conn.Close()
		return fmt.Errorf("wait for a host that stands by: %w", err)
	}
	return nil
}

// Hold keeps a machine's connection until this host is active, and then tells the machine. It returns an
// error if the machine leaves or sends data before that.
func Hold(conn *tls.Conn, active <-chan struct{}) error {
	if !Parked(conn) {
		return errors.New("the machine requested an active session, not a standby connection")
	}
	left := make(chan struct{})
	var waker sync.WaitGroup
	waker.Go(func() {
		select {
		case <-active:
			_ = conn.SetReadDeadline(time.Unix(1, 0)) // ends Read
		case <-left:
		}
	})
	err := awaitGoOn(conn, active)
	close(left)
	waker.Wait()
	if err == nil {
		return fmt.Errorf("%w: the machine sent unexpected data on a standby connection", ErrProtocol)
	} else if !errors.Is(err, errActive) {
		return err
	}
	if err = writeParked(conn, goOn); err == nil && pingsWhileParked(conn) {
		err = awaitGoOn(conn, nil)
	}
	if err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}

var errActive = errors.New("this host is active")

// awaitGoOn exchanges heartbeats, if the peer knows them, until it reads goOn. Whoever closes active must then
// end the read by a deadline. It counts its own heartbeats instead of the time, so that a pause of this process is
// not taken for the peer's silence.
func awaitGoOn(conn *tls.Conn, active <-chan struct{}) error {
	var due time.Time
	pings := pingsWhileParked(conn)
	if pings {
		due = time.Now().Add(PingEvery)
	}
	for unanswered := time.Duration(0); unanswered <= DeadAfter; {
		if err := conn.SetReadDeadline(due); err != nil {
			return err
		}
		if await.Closed(active) {
			return errActive
		}
		var b [1]byte
		switch _, err := conn.Read(b[:]); {
		case err == nil && b[0] == goOn:
			return nil
		case err == nil && b[0] == parkPing && pings:
			unanswered = 0
		case err == nil:
			return fmt.Errorf("%w: unexpected byte %#x on a standby connection", ErrProtocol, b[0])
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case !await.Closed(active):
			if err := writeParked(conn, parkPing); err != nil {
				return err
			}
			due, unanswered = time.Now().Add(PingEvery), unanswered+PingEvery
		}
	}
	return ErrDead
}

func writeParked(conn *tls.Conn, b byte) error {
	if err := conn.SetWriteDeadline(time.Now().Add(resumeTime)); err != nil {
		return err
	}
	_, err := conn.Write([]byte{b})
	return err
}

// standbyTLS changes the configurations of an active host into those of a standby.
func standbyTLS(fleet, http *tls.Config) {
	fleet.NextProtos = []string{ALPNParkPing, ALPNPark}
	if http != nil {
		http.NextProtos = slices.Insert(http.NextProtos, 0, ALPNStandby)
	}
}

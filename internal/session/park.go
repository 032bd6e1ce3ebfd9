package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// ALPNStandby is the protocol that a standby host chooses if an HTTP client offers it. It means that
// another host of the overlord is active. The connection carries no data.
const ALPNStandby = "dominion/standby"

// ALPNPark is offered, with or without fleet/1, by a machine that is willing to keep a connection to a
// standby host. When that host becomes active it sends one byte, and the connection then speaks fleet/1.
// An active host never chooses ALPNPark.
const ALPNPark = "fleet/1+park"

const goOn = 0x01 // the byte that ends parking

// ParkTLS is ClientTLS that also offers ALPNPark. If alone is set, it offers nothing else.
func ParkTLS(opt TLSOptions, alone bool) *tls.Config {
	cfg := ClientTLS(opt)
	if cfg.NextProtos = []string{ALPN, ALPNPark}; alone {
		cfg.NextProtos = cfg.NextProtos[1:]
	}
	return cfg
}

// speaksFleet reports whether a protocol is, or becomes, fleet/1.
func speaksFleet(proto string) bool { return proto == ALPN || proto == ALPNPark }

// Parked reports whether the connection is to a standby host. If so, Await must return before New.
func Parked(conn *tls.Conn) bool { return conn.ConnectionState().NegotiatedProtocol == ALPNPark }

// Await waits until the host at the other end of a parked connection is active. On error it closes the
// connection.
func Await(ctx context.Context, conn *tls.Conn) error {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	var b [1]byte
	_, err := conn.Read(b[:])
	if err == nil && b[0] != goOn {
		err = fmt.Errorf("%w: %#x on a parked connection", ErrProtocol, b[0])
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
		return errors.New("the machine wants a session at once")
	}
	left := make(chan struct{})
	defer close(left)
	go func() {
		select {
		case <-active:
			_ = conn.SetReadDeadline(time.Unix(1, 0)) // ends Read
		case <-left:
		}
	}()
	switch _, err := conn.Read(make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: a parked machine speaks", ErrProtocol)
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return err
	}
	if err := conn.SetDeadline(time.Now().Add(dialTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write([]byte{goOn}); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// standbyTLS changes the configurations of an active host into those of a standby.
func standbyTLS(fleet, http *tls.Config) {
	fleet.NextProtos = []string{ALPNPark}
	if http != nil {
		http.NextProtos = slices.Insert(http.NextProtos, 0, ALPNStandby)
	}
}

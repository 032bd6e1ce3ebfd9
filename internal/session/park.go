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

// ALPNStandby is what an overlord that stands by chooses of what a client of HTTP offers:
// another host of it is active. Nothing is spoken on such a connection.
const ALPNStandby = "dominion/standby"

// ALPNPark is offered by a machine, beside fleet/1 or alone, that would keep a connection
// with a host of an overlord that stands by. Once that is active it sends one byte, and the
// connection is one of fleet/1 from then on. A host that is active does not choose it.
const ALPNPark = "fleet/1+park"

const goOn = 0x01 // the byte

// ParkTLS is ClientTLS for a machine that takes a connection with a host that stands by,
// and with alone nothing else.
func ParkTLS(opt TLSOptions, alone bool) *tls.Config {
	cfg := ClientTLS(opt)
	if cfg.NextProtos = []string{ALPN, ALPNPark}; alone {
		cfg.NextProtos = cfg.NextProtos[1:]
	}
	return cfg
}

// speaksFleet reports whether a protocol is, or becomes, fleet/1.
func speaksFleet(proto string) bool { return proto == ALPN || proto == ALPNPark }

// Parked reports whether the peer stands by: Await has to return before New.
func Parked(conn *tls.Conn) bool { return conn.ConnectionState().NegotiatedProtocol == ALPNPark }

// Await waits until the host at the other end of a parked connection is active. When it
// gives an error, the connection is closed.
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

// Hold keeps a machine's connection until this host is active, and tells it then. The
// error says that the machine has left, or said something.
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

// standbyTLS makes the configurations of an active host those of one that stands by.
func standbyTLS(fleet, http *tls.Config) {
	fleet.NextProtos = []string{ALPNPark}
	if http != nil {
		http.NextProtos = slices.Insert(http.NextProtos, 0, ALPNStandby)
	}
}

package delay_test

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
)

// dialEcho returns a connection over the link to a server that sends back what it gets.
func dialEcho(t *testing.T, link *delay.Link) *net.TCPConn {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
			conn.Close()
		}
	}()

	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", link.To(listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.(*net.TCPConn)
}

func echo(t *testing.T, conn net.Conn, message []byte) {
	t.Helper()
	if _, err := conn.Write(message); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(message))
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, message) {
		t.Fatalf("the echo of %d bytes differs, or failed: %v", len(message), err)
	}
}

func TestHandshakeAndEachQuestionCostARoundTrip(t *testing.T) {
	link := delay.New(t)
	link.Set(10*time.Millisecond, 0)
	began := time.Now()
	conn := dialEcho(t, link)
	for range 3 {
		echo(t, conn, []byte("hello"))
	}

	want := delay.Counts{RoundTrips: 4, Connections: 1, Up: 15, Down: 15, PeakUp: 5, PeakDown: 5}
	if got, took := link.Counts(), time.Since(began); got != want || took < 40*time.Millisecond {
		t.Errorf("three questions took %v and count as %+v; want at least 40 ms and %+v", took, got, want)
	}

	link.Set(0, 0)
	echo(t, conn, []byte("hi"))
	want = delay.Counts{RoundTrips: 1, Up: 2, Down: 2, PeakUp: 2, PeakDown: 2}
	if got := link.Counts(); got != want {
		t.Errorf("after Set, one question counts as %+v; want %+v", got, want)
	}
}

func TestThinLinkTakesItsTimeAndPassesTheEndOn(t *testing.T) {
	link := delay.New(t)
	link.Set(0, 8)
	conn := dialEcho(t, link)

	began := time.Now()
	echo(t, conn, bytes.Repeat([]byte("0123456789"), 5000))
	if took := time.Since(began); took < 50*time.Millisecond {
		t.Errorf("50 KB crossed 8 Mbit/s in %v; want at least 50 ms", took)
	}

	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(conn); err != nil || len(rest) > 0 {
		t.Errorf("after its end the connection brought %q, %v; want only the end", rest, err)
	}
}

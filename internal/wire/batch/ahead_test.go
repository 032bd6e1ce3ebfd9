package batch

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// connectBusy returns an Ahead that expects much data, and the other end of its connection.
func connectBusy(t *testing.T) (*Ahead, *net.TCPConn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return &Ahead{Conn: near, isBusy: true}, far.(*net.TCPConn)
}

func TestAheadHasABufferOnlyForUnreadBytes(t *testing.T) {
	a, far := connectBusy(t)
	_, _ = far.Write([]byte("abc"))
	got := make([]byte, 3)
	if _, err := a.Read(got[:1]); err != nil || len(a.unread) != 2 {
		t.Fatalf("after a read of one byte: %v, and %d bytes were read ahead; want 2", err, len(a.unread))
	}
	if _, err := a.Read(got[1:]); err != nil || string(got) != "abc" || a.buf != nil {
		t.Fatalf("read %q, %v; has a buffer: %t", got, err, a.buf != nil)
	}

	if a.isBusy {
		t.Error("three bytes leave the connection busy")
	}
	isDone := true
	_ = a.raw.Control(func(fd uintptr) { isDone = a.tryRead(fd) })
	if isDone || a.buf != nil {
		t.Errorf("without data, the read is done: %t; has a buffer: %t", isDone, a.buf != nil)
	}
}

func TestAheadEndsLikeAConnection(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(near net.Conn, far *net.TCPConn)
		want error
	}{
		"end":      {func(_ net.Conn, far *net.TCPConn) { far.Close() }, io.EOF},
		"closed":   {func(near net.Conn, _ *net.TCPConn) { near.Close() }, net.ErrClosed},
		"deadline": {func(near net.Conn, _ *net.TCPConn) { _ = near.SetDeadline(time.Now()) }, os.ErrDeadlineExceeded},
	} {
		a, far := connectBusy(t)
		c.end(a, far)
		_, err := a.Read(make([]byte, 1))
		_, plain := a.Conn.Read(make([]byte, 1))
		if !errors.Is(err, c.want) || err.Error() != plain.Error() {
			t.Errorf("%s: %v; want %v", name, err, plain)
		}
	}
}

type countedConn struct {
	net.Conn
	writes int
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes++
	return c.Conn.Write(p)
}

func TestWriteSendsManyRecordsAtOnce(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	tcp, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	counted := &countedConn{Conn: tcp}
	config := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.ServerName = "example.com"
	conn := tls.Client(&Conn{Conn: counted}, config)
	if err := conn.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}

	counted.writes = 0
	n, err := Write(conn, bytes.Repeat([]byte("A"), Size))
	if n != Size || err != nil || counted.writes != 1 {
		t.Errorf("Write = %d, %v, in %d writes; want %d bytes in one", n, err, counted.writes, Size)
	}
}

package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// link is a connection from a client to a server on another host.
type link struct {
	t              *testing.T
	client, server *Process
	near, far      net.Conn
}

func withLink(t *testing.T, test func(t *testing.T, l *link)) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		l := &link{t: t, client: n.AddHost().NewProcess(), server: n.AddHost().NewProcess()}
		ln, err := l.server.Listen("tcp", l.server.host.Address(80))
		wantError(t, err, nil)
		l.near = l.dialFrom(l.client, nil)
		l.far, err = ln.Accept()
		wantError(t, err, nil)
		test(t, l)
	})
}

func (l *link) dialFrom(p *Process, want error) net.Conn {
	l.t.Helper()
	c, err := p.Dial(l.t.Context(), &net.Dialer{Timeout: time.Minute}, "tcp", l.server.host.Address(80))
	wantError(l.t, err, want)
	return c
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("the error is %v; want %v", got, want)
	}
}

func TestBytesArriveInOrderBeforeTheEnd(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		sent := bytes.Repeat([]byte("abc"), bufferSize)
		go func() {
			l.near.Write(sent)
			l.near.Close()
		}()
		if got, err := io.ReadAll(l.far); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("read %d bytes, %v; want the %d that were sent", len(got), err, len(sent))
		}

		_, err := l.far.Write(sent)
		wantError(t, err, syscall.EPIPE)
	})
}

func TestWriteWaitsAtAFullBuffer(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		l.near.SetWriteDeadline(time.Now().Add(time.Minute))
		n, err := l.near.Write(make([]byte, bufferSize+1))
		wantError(t, err, os.ErrDeadlineExceeded)
		if n != bufferSize {
			t.Errorf("wrote %d bytes; want %d", n, bufferSize)
		}
	})
}

func TestSilenceHoldsEverythingUntilItHeals(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		heal := l.server.host.Cut(Silence)
		l.near.Write([]byte("late"))
		l.near.Close()
		l.far.SetDeadline(time.Now().Add(time.Hour))
		_, err := l.far.Read(make([]byte, 1))
		wantError(t, err, os.ErrDeadlineExceeded)
		l.dialFrom(l.client, context.DeadlineExceeded)
		l.dialFrom(l.server, nil)

		time.AfterFunc(time.Second, heal)
		l.dialFrom(l.client, nil)
		l.far.SetDeadline(time.Time{})
		if got, err := io.ReadAll(l.far); err != nil || string(got) != "late" {
			t.Errorf("read %q, %v; want late", got, err)
		}
	})
}

func TestResetBreaksOnlyItsLink(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		heal := l.server.host.CutLink(l.client.host, Reset)
		l.dialFrom(l.client, syscall.ECONNREFUSED)
		l.dialFrom(l.client.network.AddHost().NewProcess(), nil)

		heal()
		l.dialFrom(l.client, nil)
		for _, old := range []net.Conn{l.near, l.far} {
			_, err := old.Read(make([]byte, 1))
			wantError(t, err, syscall.ECONNRESET)
		}
	})
}

func TestExitClosesConnectionsAndFreesThePort(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		next, address := l.server.host.NewProcess(), l.server.host.Address(80)
		_, err := next.Listen("tcp", address)
		wantError(t, err, syscall.EADDRINUSE)

		l.server.Exit()
		_, err = l.near.Read(make([]byte, 1))
		wantError(t, err, io.EOF)
		_, err = next.Listen("tcp", address)
		wantError(t, err, nil)
		l.dialFrom(l.server, syscall.ECONNREFUSED)
	})
}

func TestControlCanRefuseADial(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		guarded := &net.Dialer{Control: func(string, string, syscall.RawConn) error { return os.ErrPermission }}
		_, err := l.client.Dial(t.Context(), guarded, "tcp", l.server.host.Address(80))
		wantError(t, err, os.ErrPermission)
	})
}

func TestUnixSocketServesOnlyItsHost(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		path := filepath.Join(t.TempDir(), "socket")
		ln, err := l.server.Listen("unix", path)
		wantError(t, err, nil)
		_, err = l.server.Dial(t.Context(), new(net.Dialer), "unix", path)
		wantError(t, err, nil)
		_, err = l.client.Dial(t.Context(), new(net.Dialer), "unix", path)
		wantError(t, err, syscall.ECONNREFUSED)

		ln.Close()
		_, err = l.server.Dial(t.Context(), new(net.Dialer), "unix", path)
		wantError(t, err, os.ErrNotExist)
	})
}

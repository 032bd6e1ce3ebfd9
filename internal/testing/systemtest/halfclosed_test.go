//go:build system

package systemtest_test

import (
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/testing/fleettest/program"
)

// received is what a server has read.
type received struct {
	text string
	err  error
}

// halfClosedServer greets, ends its output, and reports its input.
func halfClosedServer(t *testing.T) (port string, got <-chan received) {
	all := make(chan received, 8)
	return tcpServer(t, func(c *net.TCPConn) {
		io.WriteString(c, "hello\n")
		c.CloseWrite()
		b, err := io.ReadAll(c)
		all <- received{string(b), err}
	}), all
}

// dialAndRead connects, and reads the output to its end.
func dialAndRead(t *testing.T, address string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(hang))
	_, err = io.ReadAll(c)
	noError(t, err)
	return c.(*net.TCPConn)
}

func (s *site) awaitNoOpenJob() {
	s.t.Helper()
	s.until("no job is open", func() bool {
		open, err := s.conn.Jobs(s.t.Context(), client.JobFilter{Open: true})
		return err == nil && len(open) == 0
	})
}

func TestFleetHalfClosedTunnelLosesNoByte(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	port, got := halfClosedServer(t)
	// The rest of the input comes only after the reader has seen the end of the output, and after a pause.
	s.root.shell().run("-c", `mkfifo over; (echo aaa; cat over; sleep 1; echo bbb) |
		(exec dominion connect m01:`+port+` >over)`).exits(0)
	if r := <-got; r.text != "aaa\nhello\nbbb\n" || r.err != nil {
		t.Errorf("the server of connect reads %q, %v", r.text, r.err)
	}
	_, local := s.root.forward("m01:" + port)
	c := dialAndRead(t, local)
	time.Sleep(time.Second)
	io.WriteString(c, "late")
	c.CloseWrite()
	if r := <-got; r.text != "late" || r.err != nil {
		t.Errorf("the server of forward reads %q, %v", r.text, r.err)
	}
}

func TestFleetTunnelReportsLostBytes(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)

	// A single write to a server that has closed succeeds, and is lost.
	closes := tcpServer(t, func(*net.TCPConn) {})
	port, _ := strconv.Atoi(closes)
	st, err := s.stream(s.conn, "m01", "tunnel.connect", map[string]int{"port": port})
	noError(t, err)
	io.ReadAll(st)
	st.Write([]byte("lost"))
	st.CloseWrite()
	if status, err := st.Wait(); status != 1 || err != nil {
		t.Errorf("input for a server that has closed gives the status %d, %v; want 1", status, err)
	}
	st.Close()

	// A client that keeps such a connection holds no place.
	forward, local := s.root.forward("m01:" + closes)
	dialAndRead(t, local)
	s.awaitNoOpenJob()
	if told := forward.err.String(); strings.Contains(told, "reset") {
		t.Errorf("a connection that lost nothing is reported: %s", told)
	}

	forward, local = s.root.forward("m01:" + echoServer(t))
	c, err := net.Dial("tcp", local)
	noError(t, err)
	defer c.Close()
	io.ReadFull(c, make([]byte, len("hello\n")))
	forward.signal(syscall.SIGKILL)
	if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client of a killed forward reads %v; want a reset", err)
	}

	ended := make(chan error, 1)
	held := s.root.hold("m01:" + tcpServer(t, func(c *net.TCPConn) {
		io.WriteString(c, "hello")
		_, err := io.ReadAll(c)
		ended <- err
	}))
	agent.kill()
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server behind a killed agent reads %v; want a reset", err)
	}
	held.exits(1)
}

func TestFleetTunnelsLeavePlacesToTerminals(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "streams: {per_operator: 3}"))
	s.minion("m01", "--config", s.write("two.yaml", "max_streams: 2"))
	s.minion("m02")
	s.await(2)
	echo := echoServer(t)
	s.root.hold("m01:" + echo)
	s.root.run("connect", "m01:"+echo).exits(1).tells("for terminals (max_streams)")
	s.root.run("run", "-t", "m01", "--", "true").exits(0)
	s.root.hold("m02:" + echo)
	s.root.run("connect", "m02:"+echo).exits(1).tells("for terminals (streams: per_operator)")
	s.root.run("run", "-t", "m02", "--", "true").exits(0)
}

func TestFleetTunnelReachesOwnAddresses(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	listen := func(address string) (port string) {
		ln, err := net.Listen("tcp", address)
		noError(t, err)
		t.Cleanup(func() { ln.Close() })
		go func() {
			for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
				io.WriteString(c, c.LocalAddr().String())
				c.Close()
			}
		}()
		_, port, _ = net.SplitHostPort(ln.Addr().String())
		return port
	}
	// The test holds the port on 127.0.0.1 without listening, so that no other test gets it.
	held, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	noError(t, err)
	defer syscall.Close(held)
	noError(t, syscall.Bind(held, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(held)
	noError(t, err)
	port := listen("127.0.1.1:" + strconv.Itoa(bound.(*syscall.SockaddrInet4).Port))

	s.root.run("connect", "m01:"+port).exits(0).prints("127.0.1.1:")
	listen("127.0.1.2:" + port)
	s.root.run("connect", "m01:"+port).exits(1).tells("[127.0.1.1 127.0.1.2]", "--address")
	s.root.run("connect", "m01:"+port, "--address", "127.0.1.2").exits(0).prints("127.0.1.2:")
	s.root.run("connect", "m01:"+port, "--address", "127.0.1.3").exits(1).tells("nothing listens")
	s.root.run("connect", "m01:"+port, "--address", "db1").exits(2)
}

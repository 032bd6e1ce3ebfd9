package sockets

import (
	"net"
	"testing"
)

func TestPlainContextGivesTheKernelsSockets(t *testing.T) {
	n := From(t.Context())
	ln, err := n.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	conn, err := n.Dial(t.Context(), new(net.Dialer), "tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, isReal := conn.(*net.TCPConn); !isReal || n.IsSimulated() {
		t.Errorf("Dial() = %T, IsSimulated() = %t; want a socket of the kernel", conn, n.IsSimulated())
	}
}

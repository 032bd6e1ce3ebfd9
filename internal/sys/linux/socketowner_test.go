//go:build linux

package linux_test

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"

	"dominion/internal/sys/linux"
)

func TestOnlyAnOpenSocketHasAnOwner(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1).To4()})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	near, far := client.LocalAddr().(*net.TCPAddr).AddrPort(), client.RemoteAddr().(*net.TCPAddr).AddrPort()

	if err := client.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if uid, err := linux.FindSocketOwner(near, far); err != nil || int(uid) != os.Geteuid() {
		t.Errorf("the owner of a half-closed socket is %d, %v; want %d", uid, err, os.Geteuid())
	}
	if uid, err := linux.FindSocketOwner(far, far); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("a listening socket stands in for a connection: %d, %v", uid, err)
	}

	client.Close()
	if uid, err := linux.FindSocketOwner(near, far); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("the owner of a closed socket is %d, %v; want ENOENT", uid, err)
	}
}

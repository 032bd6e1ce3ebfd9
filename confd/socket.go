package confd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// socket reads datagrams and writes replies. A wildcard socket learns each datagram's destination address
// and replies from it. Otherwise the kernel would choose the source, and the client might not recognize
// the peer.
type socket struct {
	conn *net.UDPConn
	info bool
	oob  [64]byte
	n    int // bytes of oob that came with the last datagram
}

// Listen opens a UDP socket for Serve on HOST:PORT; without HOST, on all addresses of both families. Serve
// accepts any socket, but another wildcard socket may reply from the wrong address to datagrams that
// arrive before Serve starts.
func Listen(ctx context.Context, addr string) (*net.UDPConn, error) {
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		_ = enablePktinfo(raw) // without it the kernel chooses the source address
		return nil
	}}
	conn, err := lc.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for confd queries: %w", err)
	}
	return conn.(*net.UDPConn), nil // always so for udp
}

// enablePktinfo makes a socket report each datagram's destination address.
func enablePktinfo(raw syscall.RawConn) error {
	var failed error
	err := raw.Control(func(fd uintptr) {
		// An IPv6 socket reports both families; an IPv4 socket rejects the first option.
		failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, ipv6RecvPktinfo, 1)
		if failed != nil {
			failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_PKTINFO, 1)
		}
	})
	return errors.Join(err, failed)
}

// newSocket wraps conn, and enables packet info if it is a wildcard socket.
func newSocket(conn *net.UDPConn) *socket {
	s := &socket{conn: conn}
	local, ok := conn.LocalAddr().(*net.UDPAddr)
	if !ok || !local.IP.IsUnspecified() {
		return s
	}
	raw, err := conn.SyscallConn()
	s.info = err == nil && enablePktinfo(raw) == nil
	return s
}

func (s *socket) read(b []byte) (int, netip.AddrPort, error) {
	if !s.info {
		return s.conn.ReadFromUDPAddrPort(b)
	}
	n, oobn, _, from, err := s.conn.ReadMsgUDPAddrPort(b, s.oob[:])
	s.n = oobn
	return n, from, err
}

// write replies to the last datagram that was read.
func (s *socket) write(b []byte, to netip.AddrPort) error {
	if !s.info || s.n == 0 {
		_, err := s.conn.WriteToUDPAddrPort(b, to)
		return err
	}
	anyInterface(s.oob[:s.n])
	_, _, err := s.conn.WriteMsgUDPAddrPort(b, s.oob[:s.n], to)
	return err
}

// anyInterface clears the interface index in a received control message, so that routing chooses the
// reply's interface. It keeps the index for a link-local address. The rest of the message suits the reply
// as it is. After the cmsghdr it holds struct in_pktinfo {int ifindex; in_addr spec_dst, addr} or struct
// in6_pktinfo {in6_addr addr; int ifindex}.
func anyInterface(oob []byte) {
	const head = syscall.SizeofCmsghdr
	if len(oob) < head+syscall.SizeofInet4Pktinfo {
		return
	}
	clearAt := head
	if len(oob) >= head+syscall.SizeofInet6Pktinfo {
		if addr, ok := netip.AddrFromSlice(oob[head : head+16]); ok && addr.IsLinkLocalUnicast() {
			return
		}
		clearAt = head + 16
	}
	clear(oob[clearAt : clearAt+4])
}

package network

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// These are the sizes of struct inet_diag_req_v2 and struct inet_diag_msg; see sock_diag(7).
const (
	diagRequestSize = 56
	diagMessageSize = 72
)

// askForListeners lists the listening sockets. Unlike /proc/net/tcp, it costs nothing for each connection of a busy
// server.
func askForListeners() (all []socket, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd) //nolint:errcheck // It has nothing to flush.
	page := make([]byte, 8<<10)
	for _, q := range []struct {
		name                    string
		family, protocol, state uint8
	}{
		{"tcp", unix.AF_INET, unix.IPPROTO_TCP, tcpListen},
		{"tcp", unix.AF_INET6, unix.IPPROTO_TCP, tcpListen},
		{"udp", unix.AF_INET, unix.IPPROTO_UDP, udpClosed},
		{"udp", unix.AF_INET6, unix.IPPROTO_UDP, udpClosed},
	} {
		var request [unix.NLMSG_HDRLEN + diagRequestSize]byte
		binary.NativeEndian.PutUint32(request[0:], uint32(len(request)))
		binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
		binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
		request[16], request[17] = q.family, q.protocol
		binary.NativeEndian.PutUint32(request[20:], 1<<q.state)
		if _, err := unix.Write(fd, request[:]); err != nil {
			return nil, err
		}
		if all, err = appendAnswers(all, fd, page, q.name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func appendAnswers(all []socket, fd int, page []byte, protocol string) ([]socket, error) {
	for {
		n, err := unix.Read(fd, page)
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(page[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE && len(m.Data) >= 4 && binary.NativeEndian.Uint32(m.Data) == 0 {
				return all, nil
			}
			if m.Header.Type != unix.SOCK_DIAG_BY_FAMILY || len(m.Data) < diagMessageSize {
				return nil, errors.ErrUnsupported
			}
			address := netip.AddrFrom16([16]byte(m.Data[8:]))
			if m.Data[0] == unix.AF_INET {
				address = netip.AddrFrom4([4]byte(m.Data[8:]))
			}
			all = append(all, socket{Port: Port{
				Protocol: protocol, Address: address.String(), Port: int(binary.BigEndian.Uint16(m.Data[4:])),
				UID: binary.NativeEndian.Uint32(m.Data[64:]),
			}})
		}
	}
}

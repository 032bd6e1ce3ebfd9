//go:build linux

package linux

import (
	"encoding/binary"
	"math"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// diagRequest is a netlink header and a struct inet_diag_req_v2; see sock_diag(7).
type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	Socket           diagSocket
}

// diagSocket is a struct inet_diag_sockid. Its ports are in network byte order.
type diagSocket struct {
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                uint64
}

// diagAnswer is a netlink header and a struct inet_diag_msg.
type diagAnswer struct {
	Header     unix.NlMsghdr
	_          [4]byte
	Socket     diagSocket
	_          [3]uint32
	UID, Inode uint32
}

// FindSocketOwner returns the user of the TCP socket on this computer that has two addresses. The error is ENOENT if
// there is none, or if its process has closed it.
func FindSocketOwner(local, remote netip.AddrPort) (uid uint32, _ error) {
	request := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: math.MaxUint32}
	if local.Addr().Is4() {
		request.Family = unix.AF_INET
	}
	request.Header = unix.NlMsghdr{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	request.Header.Len = uint32(binary.Size(request))
	request.Socket.Cookie = math.MaxUint64 // It matches any socket.
	copy(request.Socket.Local[:], local.Addr().AsSlice())
	copy(request.Socket.Remote[:], remote.Addr().AsSlice())
	binary.BigEndian.PutUint16(request.Socket.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(request.Socket.RemotePort[:], remote.Port())

	answer, err := askSocketDiag(request)
	if err != nil {
		return 0, err
	}
	// A closed socket has no inode, and looks like root's. Without a match, the kernel offers a listening socket.
	if answer.Inode == 0 || answer.Socket.RemotePort != request.Socket.RemotePort {
		return 0, unix.ENOENT
	}
	return answer.UID, nil
}

func askSocketDiag(request diagRequest) (answer diagAnswer, _ error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return answer, err
	}
	defer unix.Close(fd) //nolint:errcheck // It has nothing to flush.

	encoded, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return answer, err
	}
	if _, err := unix.Write(fd, encoded); err != nil {
		return answer, err
	}

	page := make([]byte, 1<<10)
	if _, err := unix.Read(fd, page); err != nil {
		return answer, err
	}
	if _, err := binary.Decode(page, binary.NativeEndian, &answer); err != nil {
		return answer, err
	}
	if answer.Header.Type == unix.NLMSG_ERROR {
		return answer, syscall.Errno(-int32(binary.NativeEndian.Uint32(page[unix.NLMSG_HDRLEN:])))
	}
	return answer, nil
}

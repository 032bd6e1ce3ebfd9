package mac

import (
	"errors"
	"net"
)

// ErrInfiniBand is wrapped by the error of Parse for an address that ParseCard accepts.
var ErrInfiniBand = errors.New("nodes can boot only over Ethernet")

// guidSize is the length of an InfiniBand port's GUID, in bytes.
const guidSize = 8

// ParseCard reads the address of an Ethernet interface as Parse does, or that of an InfiniBand port:
//
//	00:02:c9:03:00:0c:78:11   the port's GUID; also 0002:c903:000c:7811 and 0x0002c903000c7811
//	80:00:02:08:fe:80:…:11    20 octets that end with the GUID, from ip link or a DHCP client id
//	20:00:02:c9:03:…:11       the hardware type and the GUID
//
// For InfiniBand it returns the GUID, because the other octets change when the driver is loaded again.
func ParseCard(s string) (net.HardwareAddr, error) {
	if id := guid(s); id != nil {
		return id, nil
	}
	return Parse(s)
}

// IsInfiniBand reports whether an address from ParseCard belongs to an InfiniBand port.
func IsInfiniBand(hw net.HardwareAddr) bool { return len(hw) == guidSize }

// guid returns the GUID in an InfiniBand address, or nil.
func guid(s string) net.HardwareAddr {
	if len(s) > maxText {
		return nil
	}
	hw := octets(s)
	if len(hw) == 20 || len(hw) == 1+guidSize && hw[0] == 32 {
		hw = hw[len(hw)-guidSize:]
	}
	if len(hw) != guidSize || hw[0]&1 != 0 || [guidSize]byte(hw) == [guidSize]byte{} {
		return nil
	}
	return hw
}

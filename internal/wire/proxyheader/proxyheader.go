// Package proxyheader reads the header of the PROXY protocol, by which a balancer tells a server where a TCP
// connection comes from. The source is proxy-protocol.txt of HAProxy, sections 2.1 and 2.2.
//
// Version 1 is a line of at most 107 bytes:
//
//	PROXY TCP4|TCP6 SOURCE DESTINATION SOURCE-PORT DESTINATION-PORT\r\n
//	PROXY UNKNOWN ...\r\n
//
// Version 2 is binary, with numbers in big endian:
//
//	12 bytes  the signature
//	 1 byte   0x20 for the balancer's own connection, 0x21 for a client's
//	 1 byte   0x11 for TCP over IPv4, 0x21 for TCP over IPv6
//	 2 bytes  the length of the rest
//	          source and destination address, source and destination port, and extensions
package proxyheader

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
)

// Errors of Read.
var (
	ErrMissing   = errors.New("the connection does not begin with a PROXY header")
	ErrMalformed = errors.New("malformed PROXY header")
)

const (
	signature1 = "PROXY"
	signature2 = "\r\n\r\n\x00\r\nQUIT\n"
	maxLine    = 107
)

// Begins reports whether the first five bytes of a connection are those of a header.
func Begins(first [5]byte) bool {
	return string(first[:]) == signature1 || string(first[:]) == signature2[:len(first)]
}

// Read reads one header and not a byte more, at most 64 KiB. It returns the client's address, or the zero
// address if the header names none, as in a balancer's health check. The errors of r are returned unchanged.
func Read(r io.Reader) (netip.AddrPort, error) {
	var first [5]byte
	if _, err := io.ReadFull(r, first[:]); err != nil {
		return netip.AddrPort{}, err
	}
	switch {
	case !Begins(first):
		return netip.AddrPort{}, ErrMissing
	case string(first[:]) == signature1:
		return readVersion1(r)
	}
	return readVersion2(r, len(first))
}

func readVersion1(r io.Reader) (netip.AddrPort, error) {
	line := append(make([]byte, 0, maxLine), signature1...)
	for line[len(line)-1] != '\n' {
		if len(line) == maxLine {
			return netip.AddrPort{}, fmt.Errorf("%w: the line is too long", ErrMalformed)
		}
		line = append(line, 0)
		if _, err := io.ReadFull(r, line[len(line)-1:]); err != nil {
			return netip.AddrPort{}, err
		}
	}
	text, whole := strings.CutSuffix(string(line), "\r\n")
	switch f := strings.Split(text, " "); {
	case !whole || len(f) < 2 || f[0] != signature1:
	case f[1] == "UNKNOWN":
		return netip.AddrPort{}, nil
	case len(f) == 6:
		source, ok := parseEnd(f[1], f[2], f[4])
		if _, known := parseEnd(f[1], f[3], f[5]); ok && known {
			return source, nil
		}
	}
	return netip.AddrPort{}, fmt.Errorf("%w: %q", ErrMalformed, line)
}

func parseEnd(family, address, port string) (netip.AddrPort, bool) {
	a, notAddress := netip.ParseAddr(address)
	p, notPort := strconv.ParseUint(port, 10, 16)
	fits := family == "TCP4" && a.Is4() || family == "TCP6" && a.Is6() && a.Zone() == ""
	return netip.AddrPortFrom(a.Unmap(), uint16(p)), notAddress == nil && notPort == nil && fits
}

func readVersion2(r io.Reader, read int) (netip.AddrPort, error) {
	var fixed [16]byte
	if _, err := io.ReadFull(r, fixed[read:]); err != nil {
		return netip.AddrPort{}, err
	}
	command, family, length := fixed[12], fixed[13], int(binary.BigEndian.Uint16(fixed[14:]))
	if string(fixed[read:12]) != signature2[read:] || command != 0x20 && command != 0x21 {
		return netip.AddrPort{}, fmt.Errorf("%w: unknown signature, version or command", ErrMalformed)
	}
	var ends []byte // It stays empty for a connection that has no TCP client.
	switch {
	case command == 0x21 && family == 0x11:
		ends = make([]byte, 2*4+4)
	case command == 0x21 && family == 0x21:
		ends = make([]byte, 2*16+4)
	}
	if length < len(ends) {
		return netip.AddrPort{}, fmt.Errorf("%w: the header is too short to contain the addresses", ErrMalformed)
	}
	if _, err := io.ReadFull(r, ends); err != nil {
		return netip.AddrPort{}, err
	}
	if _, err := io.CopyN(io.Discard, r, int64(length-len(ends))); err != nil || len(ends) == 0 {
		return netip.AddrPort{}, err
	}
	size := len(ends)/2 - 2
	source, _ := netip.AddrFromSlice(ends[:size]) // The size is that of an address.
	return netip.AddrPortFrom(source.Unmap(), binary.BigEndian.Uint16(ends[2*size:])), nil
}

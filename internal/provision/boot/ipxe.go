package boot

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"dominion/internal/provision/mac"
)

// Kind is what a machine does when it boots.
type Kind string

// The kinds of boot.
const (
	Provision Kind = "provision" // load kernel and initramfs, and ask for its script
	Local     Kind = "local"     // its own disk
	Hold      Kind = "hold"      // wait, and ask again
)

// IPXE holds the values for an iPXE script. They are checked, so none can inject a command.
type IPXE struct {
	Kind   Kind
	Files  string // host:port that serves /boot/; required
	HWAddr string // of the interface that booted, with colons; required
	Node   string // its name, for the screen; empty: none is shown
	Why    string // with Hold: the reason to display; only printable ASCII is kept

	// The rest is for Provision.
	VNFS   string // the capsule whose kernel and initramfs are used; empty: the default ones
	Server string // host:port of provision/1, for dominion.server=; required
	Pin    string // for dominion.pin=; required
	Nonce  string // for dominion.nonce=; required
	Args   string // extra kernel arguments, on any number of lines
	// KernelSum and InitramfsSum are SHA-256 digests in hex. The node then gets these files, even if they
	// are replaced between its two requests. Empty: it gets the files that are there.
	KernelSum, InitramfsSum string
}

// ErrText is wrapped by every error about a value that is not allowed in its place.
var ErrText = errors.New("invalid boot setting")

// HoldTime is how many seconds a held machine waits before it asks again.
const HoldTime = 15

// Script returns the text. Errors wrap ErrText.
func (b IPXE) Script() ([]byte, error) {
	if err := b.check(); err != nil {
		return nil, err
	}
	b.HWAddr = strings.ToLower(b.HWAddr) // as the kernel shows it
	var s strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	who := b.HWAddr
	if b.Node != "" {
		who = b.Node + " (" + b.HWAddr + ")"
	}
	line("#!ipxe")
	switch b.Kind {
	case Local:
		line("echo dominion: %s boots from its own disk", who)
		// UEFI moves on to the next device. A BIOS has to be told to boot the disk.
		line("iseq ${platform} efi && exit 1 ||")
		line("sanboot --no-describe --drive 0x80 || exit 1")
	case Hold:
		line("echo dominion: %s is held: %s", who, printable(b.Why))
		b.again(line)
	default:
		of := ""
		if b.VNFS != "" {
			of = "/" + b.VNFS
		}
		args := "initrd=initramfs dominion.mac=" + b.HWAddr + " dominion.server=" + b.Server + " dominion.pin=" + b.Pin + " dominion.nonce=" + b.Nonce
		args += " dominion.ip=${netX/ip}" // the nonce is bound to this address, so init requests it again
		for _, arg := range splitArgs(b.Args) {
			args += " " + arg
		}
		line("echo dominion: %s is provisioned", who)
		line("imgfree")
		line("kernel http://%s/boot/kernel%s %s || goto again", b.Files, of+sumQuery(b.KernelSum), args)
		line("initrd --name initramfs http://%s/boot/initramfs%s || goto again", b.Files, of+sumQuery(b.InitramfsSum))
		line("boot || goto again")
		line(":again")
		line("echo dominion: that did not work")
		b.again(line)
	}
	return []byte(s.String()), nil
}

func sumQuery(sum string) string {
	if sum == "" {
		return ""
	}
	return "?sha256=" + sum
}

// again retries after HoldTime. If that fails too, the script returns to the firmware.
func (b IPXE) again(line func(string, ...any)) {
	line("sleep %d", HoldTime)
	line("chain --replace --autofree http://%s/boot/ipxe?mac=%s || exit 1", b.Files, b.HWAddr)
}

func (b IPXE) check() error {
	if err := checkAddress("boot file server address", b.Files); err != nil {
		return err
	}
	if hw, err := mac.Parse(b.HWAddr); err != nil || !strings.EqualFold(hw.String(), b.HWAddr) {
		return fmt.Errorf("%w: MAC address %.40q", ErrText, b.HWAddr)
	}
	if b.Node != "" && !word(b.Node, ".-_") {
		return fmt.Errorf("%w: name %.80q", ErrText, b.Node)
	}
	switch b.Kind {
	case Local, Hold:
		return nil
	case Provision:
	default:
		return fmt.Errorf("%w: unknown boot mode %.40q", ErrText, b.Kind)
	}
	if b.VNFS != "" && (!word(b.VNFS, ".-_") || b.VNFS[0] == '.') {
		return fmt.Errorf("%w: VNFS %.80q", ErrText, b.VNFS)
	}
	if err := checkAddress("server address", b.Server); err != nil {
		return err
	}
	if !word(b.Pin, ":") || !word(b.Nonce, "-_=") {
		return fmt.Errorf("%w: the pin %.80q or the nonce is malformed", ErrText, b.Pin)
	}
	if sums := b.KernelSum + b.InitramfsSum; sums != "" && !word(sums, "") {
		return fmt.Errorf("%w: digests %.140q", ErrText, sums)
	}
	return CheckArgs(b.Args)
}

// checkAddress accepts only HOST:PORT.
func checkAddress(what, s string) error {
	host, port, err := net.SplitHostPort(s)
	if n, perr := strconv.ParseUint(port, 10, 16); err != nil || perr != nil || n == 0 {
		return fmt.Errorf("%w: %s %.80q is not HOST:PORT", ErrText, what, s)
	}
	if _, err := netip.ParseAddr(host); err != nil && !word(host, ".-") {
		return fmt.Errorf("%w: %s %.80q", ErrText, what, s)
	}
	if strings.Contains(host, "%") {
		return fmt.Errorf("%w: %s %.80q must not contain an IPv6 zone", ErrText, what, s)
	}
	return nil
}

// word reports whether s is 1 to 255 letters, digits and bytes of others.
func word(s, others string) bool {
	for _, c := range []byte(s) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', strings.IndexByte(others, c) >= 0:
		default:
			return false
		}
	}
	return s != "" && len(s) <= 255
}

// printable keeps only the characters that iPXE treats as plain text.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || strings.ContainsRune(";${}|&#\\\"'", r) {
			return -1
		}
		return r
	}, s)
	return strings.TrimSpace(s[:min(len(s), 200)])
}

package hardware

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Memory is the module in a memory slot.
type Memory struct {
	Slot      string `json:"slot" doc:"the socket, as the board names it"`
	SizeBytes uint64 `json:"size_bytes" doc:"size of the module"`
	Type      string `json:"type,omitempty" doc:"its type, such as DDR4"`
	Speed     int    `json:"speed,omitempty" doc:"its speed in millions of transfers a second"`
	Vendor    string `json:"vendor,omitempty" doc:"its vendor"`
	Model     string `json:"model,omitempty" doc:"its part number"`
	Serial    string `json:"serial,omitempty" doc:"its serial number"`
}

// system reads the DMI data in sysfs. The model falls back to the device tree.
func (s source) system() System {
	dmi := func(name string) string {
		switch v := s.text("sys/class/dmi/id/" + name); strings.ToLower(v) {
		case "none", "not specified", "default string", "to be filled by o.e.m.", "system product name", "system manufacturer":
			return "" // a placeholder that the vendor left in the firmware
		default:
			return v
		}
	}
	out := System{
		Vendor: dmi("sys_vendor"), Model: dmi("product_name"), Version: dmi("product_version"), Serial: dmi("product_serial"), UUID: strings.ToLower(dmi("product_uuid")),
		BoardVendor: dmi("board_vendor"), BoardModel: dmi("board_name"), BIOSVendor: dmi("bios_vendor"), BIOSVersion: dmi("bios_version"), BIOSDate: dmi("bios_date"),
	}
	if n, err := strconv.Atoi(dmi("chassis_type")); err == nil && n > 0 && n < len(forms) {
		out.Form = forms[n]
	}
	if out.Model == "" {
		out.Model = s.text("sys/firmware/devicetree/base/model")
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		out.Architecture = clip(unix.ByteSliceToString(u.Machine[:]))
	}
	return out
}

// forms names the chassis types by number (SMBIOS reference specification, section 7.4.1). Types 1 and 2
// carry no information.
var forms = [...]string{
	0: "", 1: "", 2: "", 3: "desktop", 4: "low profile desktop", 5: "pizza box", 6: "mini tower", 7: "tower", 8: "portable", 9: "laptop", 10: "notebook",
	11: "hand held", 12: "docking station", 13: "all in one", 14: "sub notebook", 15: "space-saving", 16: "lunch box", 17: "main server", 18: "expansion",
	19: "sub chassis", 20: "bus expansion", 21: "peripheral", 22: "raid", 23: "rack", 24: "sealed-case pc", 25: "multi-system", 26: "compact pci",
	27: "advanced tca", 28: "blade", 29: "blade enclosure", 30: "tablet", 31: "convertible", 32: "detachable", 33: "iot gateway", 34: "embedded pc", 35: "mini pc", 36: "stick pc",
}

// memory reads the firmware's table of memory devices, structures of type 17.
func (s source) memory() []Memory {
	var all []Memory
	for i := range maxModules {
		b, err := s.read(fmt.Sprintf("sys/firmware/dmi/entries/17-%d/raw", i), maxSmall)
		if err != nil {
			break
		}
		if m, ok := parseModule(b); ok {
			all = append(all, m)
		}
	}
	return all
}

// parseModule parses a structure of type 17 (section 7.18). ok is false if it is malformed or the slot is
// empty. Its strings follow it, each NUL-terminated, and are numbered from 1.
func parseModule(b []byte) (m Memory, ok bool) {
	if len(b) < 4 || b[0] != 17 || int(b[1]) > len(b) || b[1] < 0x15 {
		return m, false
	}
	head, texts := b[:b[1]], strings.Split(string(b[b[1]:]), "\x00")
	text := func(at int) string {
		if at >= len(head) || head[at] == 0 || int(head[at]) > len(texts) {
			return ""
		}
		return clip(texts[head[at]-1])
	}
	size := uint64(binary.LittleEndian.Uint16(head[0x0c:]))
	switch {
	case size == 0 || size == 0xffff: // empty slot, or unknown size
		return m, false
	case size == 0x7fff && len(head) >= 0x20:
		size = uint64(binary.LittleEndian.Uint32(head[0x1c:])&0x7fffffff) << 20
	case size&0x8000 != 0:
		size = (size & 0x7fff) << 10
	default:
		size <<= 20
	}
	m = Memory{Slot: text(0x10), SizeBytes: size, Type: memoryTypes[head[0x12]], Vendor: text(0x17), Serial: text(0x18), Model: text(0x1a)}
	if len(head) >= 0x17 {
		m.Speed = int(binary.LittleEndian.Uint16(head[0x15:]))
	}
	return m, true
}

// memoryTypes names the types that are still in use (section 7.18.2).
var memoryTypes = map[byte]string{
	0x0f: "SDRAM", 0x12: "DDR", 0x13: "DDR2", 0x14: "DDR2 FB-DIMM", 0x18: "DDR3", 0x1a: "DDR4", 0x1b: "LPDDR", 0x1c: "LPDDR2", 0x1d: "LPDDR3", 0x1e: "LPDDR4",
	0x20: "HBM", 0x21: "HBM2", 0x22: "DDR5", 0x23: "LPDDR5", 0x24: "HBM3",
}

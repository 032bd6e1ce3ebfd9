package hardware

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/module"
)

// ask calls a method as an agent does.
func ask[In, Out any](t *testing.T, method func(m module.Method) bool, in In) (out Out) {
	t.Helper()
	for _, m := range Module.Methods {
		if !method(m) {
			continue
		}
		args, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		b, err := m.Run(t.Context(), nil, args)
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(b, &out); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

func named(name string) func(module.Method) bool {
	return func(m module.Method) bool { return m.Name() == name }
}

// TestHere: what every machine has.
func TestHere(t *testing.T) {
	info := ask[none, Info](t, named("info"), none{})
	if info.CPU.Count < 1 || info.CPU.Count < runtime.NumCPU() || info.MemoryBytes < 1<<26 || info.System.Architecture == "" {
		t.Errorf("info: %+v", info)
	}
	pci, err := filepath.Glob("/sys/bus/pci/devices/*")
	if err != nil {
		t.Fatal(err)
	}
	found := ask[devicesIn, Devices](t, named("devices"), devicesIn{Bus: "pci"})
	if len(found.Devices) != len(pci) {
		t.Errorf("%d devices; /sys has %d", len(found.Devices), len(pci))
	}
	for _, d := range found.Devices {
		if d.Bus != "pci" || len(d.VendorID) != 4 || len(d.ModelID) != 4 || len(d.ClassID) != 4 {
			t.Errorf("%+v", d)
		}
	}
}

// dimm is a structure of type 17 as firmwares write it, with texts from 1 on.
func dimm(size uint16, texts ...string) []byte {
	b := make([]byte, 0x28)
	b[0], b[1] = 17, 0x28
	b[0x0c], b[0x0d] = byte(size), byte(size>>8)
	b[0x10], b[0x12], b[0x15], b[0x16], b[0x17], b[0x18], b[0x1a] = 1, 0x1a, 0x80, 0x0c, 2, 3, 4
	b[0x1d] = 0x80 // 32768 MB, when size says so
	return append(b, strings.Join(texts, "\x00")+"\x00\x00"...)
}

// laptop is a machine with what the one that runs the tests may not have.
func laptop(t *testing.T) machine {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"proc/cpuinfo":                       "processor\t: 0\nvendor_id\t: GenuineIntel\nmodel name\t: Some  CPU\ncpu MHz\t\t: 800.1\nphysical id\t: 0\ncore id\t\t: 0\nbogomips\t: 4800.00\n\nprocessor\t: 1\nphysical id\t: 0\ncore id\t\t: 0\n\nprocessor\t: 2\nphysical id\t: 0\ncore id\t\t: 1\n",
		"proc/meminfo":                       "MemTotal:       16000000 kB\nMemFree: 1 kB\nSwapTotal:       1024 kB\nHugePages_Total:       0\n",
		"sys/class/dmi/id/sys_vendor":        "Maker\n",
		"sys/class/dmi/id/product_name":      "Book 7\n",
		"sys/class/dmi/id/product_version":   "Not Specified\n",
		"sys/class/dmi/id/chassis_type":      "10\n",
		"sys/firmware/dmi/entries/17-0/raw":  string(dimm(0x4000, "DIMM A", "Chips", "123", "P-1  ")),
		"sys/firmware/dmi/entries/17-1/raw":  string(dimm(0)),
		"sys/firmware/dmi/entries/17-2/raw":  string(dimm(0x7fff, "DIMM B")),
		"sys/devices/u/1-2/idVendor":         "046d\n",
		"sys/devices/u/1-2/idProduct":        "c31c\n",
		"sys/devices/u/1-2/bDeviceClass":     "00\n",
		"sys/devices/u/1-2/bDeviceSubClass":  "00\n",
		"sys/devices/u/1-2/product":          "Its own word\n",
		"sys/devices/u/1-2/1-2:1.0/x":        "",
		"sys/devices/p/vendor":               "0x8086\n",
		"sys/devices/p/device":               "0x1533\n",
		"sys/devices/p/class":                "0x020000\n",
		"usr/share/misc/usb.ids":             "# a list\n046d  Logitech, Inc.\n\tc31c  Keyboard K120\n",
		"usr/share/misc/pci.ids":             "1533  Wrong\n8086  Intel Corporation\n\t1533  I210\n\t\t8086 0001  A card\nC 02  Network controller\n\t00  Ethernet controller\n",
		"sys/bus/usb/devices/usb1-no-device": "",
		"sys/bus/pci/devices/.keep":          "",
	} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, to := range map[string]string{
		"sys/bus/usb/devices/1-2":          "../../../devices/u/1-2",
		"sys/bus/pci/devices/0000:01:00.0": "../../../devices/p",
		"sys/devices/p/driver":             "../../bus/pci/drivers/igb",
		"sys/devices/u/1-2/driver":         "../../../bus/usb/drivers/usb",
		"sys/devices/u/1-2/1-2:1.0/driver": "../../../../bus/usb/drivers/usbhid",
	} {
		if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return machine{dir}
}

func TestLaptop(t *testing.T) {
	m := laptop(t)
	info, err := m.info(t.Context(), nil, none{})
	if err != nil {
		t.Fatal(err)
	}
	info.System.Architecture = ""
	want := Info{
		System: System{Vendor: "Maker", Model: "Book 7", Form: "notebook"},
		CPU:    CPU{Vendor: "GenuineIntel", Model: "Some  CPU", Count: 3, Cores: 2, Sockets: 1, MHz: 800, BogoMIPS: 4800}, MemoryBytes: 16000000 << 10, SwapBytes: 1 << 20,
		Modules: []Memory{{Slot: "DIMM A", SizeBytes: 16 << 30, Type: "DDR4", Speed: 3200, Vendor: "Chips", Serial: "123", Model: "P-1"}, {Slot: "DIMM B", SizeBytes: 32 << 30, Type: "DDR4", Speed: 3200}},
	}
	if d := cmp.Diff(want, info); d != "" {
		t.Errorf("info (-want +got):\n%s", d)
	}
	devices, err := m.devices(t.Context(), nil, devicesIn{})
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff([]Device{
		{Bus: "pci", Address: "0000:01:00.0", Class: "Ethernet controller", Vendor: "Intel Corporation", Model: "I210", Driver: "igb", ClassID: "0200", VendorID: "8086", ModelID: "1533"},
		{Bus: "usb", Address: "1-2", Vendor: "Logitech, Inc.", Model: "Its own word", Driver: "usbhid", ClassID: "0000", VendorID: "046d", ModelID: "c31c"},
	}, devices.Devices); d != "" {
		t.Errorf("devices (-want +got):\n%s", d)
	}
}

// Nothing that a firmware or kernel writes breaks the readers.
func FuzzParse(f *testing.F) {
	f.Add(dimm(0x4000, "a", "b"))
	f.Add([]byte("processor: 0\nbogomips: 1e300\nMemTotal: 99999999999999999999 kB\n"))
	f.Add([]byte("8086  Intel\n\t1533  I210\nC 02  Net\n\t00  Ethernet\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := parseModule(b); ok && m.SizeBytes == 0 && b[0x0c] != 0xff && b[0x0d]&0x80 == 0 {
			t.Errorf("a module without a size: %+v of %x", m, b)
		}
		if c := parseCPU(string(b)); c.Count < 0 || c.BogoMIPS < 0 {
			t.Errorf("%+v", c)
		}
		for key := range parseIDs(strings.NewReader(string(b)), []Device{{VendorID: "8086", ModelID: "1533", ClassID: "0200"}}) {
			if key != "8086" && key != "8086:1533" && key != "C 02" && key != "C 02:00" {
				t.Errorf("a name that nobody asked for: %q", key)
			}
		}
	})
}

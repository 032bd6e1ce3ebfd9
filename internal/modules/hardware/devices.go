package hardware

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"dominion/module"
)

const (
	maxDevices = 2000     // in one answer, which leaves some 500 bytes for each
	maxIDs     = 32 << 20 // bytes of pci.ids or usb.ids; the real files have about 1.5 MB
)

type devicesIn struct {
	Bus string `json:"bus" doc:"only devices on this bus" enum:"pci,usb"`
}

// Devices is the answer of devices.
type Devices struct {
	Devices []Device `json:"devices" doc:"the devices, by bus and address; at most 2000"`
	Cut     int      `json:"cut,omitempty" doc:"number of devices omitted from the list"`
}

// Device is a device on a bus. Numbers have the form that lspci -n and lsusb show.
type Device struct {
	Bus               string `json:"bus" doc:"pci or usb"`
	Address           string `json:"address" doc:"its address on the bus, as the kernel names it"`
	Class             string `json:"class,omitempty" doc:"its class, such as Ethernet controller"`
	Vendor            string `json:"vendor,omitempty" doc:"its vendor"`
	Model             string `json:"model,omitempty" doc:"its model"`
	Driver            string `json:"driver,omitempty" doc:"the kernel driver in use"`
	ClassID           string `json:"class_id,omitempty" doc:"id of its class and subclass, such as 0200"`
	VendorID          string `json:"vendor_id" doc:"id of its vendor, such as 8086"`
	ModelID           string `json:"model_id" doc:"id of its model"`
	SubsystemVendorID string `json:"subsystem_vendor_id,omitempty" doc:"on PCI: id of the card's vendor"`
	SubsystemModelID  string `json:"subsystem_model_id,omitempty" doc:"on PCI: id of the card"`
}

func (m machine) devices(ctx context.Context, _ *module.Env, in devicesIn) (Devices, error) {
	root, err := os.OpenRoot(m.root)
	if err != nil {
		return Devices{}, fmt.Errorf("read devices: %w", err)
	}
	defer root.Close()
	s := source{root}
	out := Devices{Devices: []Device{}}
	for _, bus := range []struct {
		name string
		read func(dir string) Device
	}{{"pci", s.pci}, {"usb", s.usb}} {
		if in.Bus != "" && in.Bus != bus.name {
			continue
		}
		found := []Device{}
		dir := "sys/bus/" + bus.name + "/devices"
		for _, name := range s.names(dir) {
			if err := context.Cause(ctx); err != nil {
				return Devices{}, err
			}
			d := bus.read(dir + "/" + name)
			if d.VendorID == "" {
				continue // a USB interface, or a device that was just unplugged
			}
			if len(out.Devices)+len(found) == maxDevices {
				out.Cut++
				continue
			}
			d.Bus, d.Address, d.Driver = bus.name, clip(name), s.driver(dir+"/"+name)
			found = append(found, d)
		}
		s.name(bus.name, found)
		out.Devices = append(out.Devices, found...)
	}
	return out, nil
}

// pci reads a device's ids, such as 0x8086. The class has three bytes; the last one, the programming
// interface, is dropped.
func (s source) pci(dir string) Device {
	number := func(file string) string { return strings.TrimPrefix(s.text(dir+"/"+file), "0x") }
	d := Device{VendorID: number("vendor"), ModelID: number("device"), SubsystemVendorID: number("subsystem_vendor"), SubsystemModelID: number("subsystem_device")}
	if class := number("class"); len(class) == 6 {
		d.ClassID = class[:4]
	}
	return d
}

// usb reads a device's ids and the names that the device reports.
func (s source) usb(dir string) Device {
	return Device{
		VendorID: s.text(dir + "/idVendor"), ModelID: s.text(dir + "/idProduct"), ClassID: s.text(dir+"/bDeviceClass") + s.text(dir+"/bDeviceSubClass"),
		Vendor: s.text(dir + "/manufacturer"), Model: s.text(dir + "/product"),
	}
}

// driver returns the name of a device's driver. Every USB device has the driver "usb", so there it prefers
// the driver of the first interface that has one.
func (s source) driver(dir string) string {
	to, err := s.root.Readlink(dir + "/driver")
	if err != nil {
		return ""
	}
	driver := path.Base(to)
	if driver != "usb" {
		return clip(driver)
	}
	device := path.Base(dir)
	for _, name := range s.names(dir) {
		if strings.HasPrefix(name, device+":") {
			if to, err := s.root.Readlink(dir + "/" + name + "/driver"); err == nil {
				return clip(path.Base(to))
			}
		}
	}
	return driver
}

// name adds vendor, model and class names from pci.ids or usb.ids, if the machine has that file. It keeps
// the names that a device reports itself.
func (s source) name(bus string, devices []Device) {
	if len(devices) == 0 {
		return
	}
	for _, dir := range []string{"usr/share/hwdata", "usr/share/misc"} {
		f, err := s.root.Open(dir + "/" + bus + ".ids")
		if err != nil {
			continue
		}
		defer f.Close()
		names := parseIDs(io.LimitReader(f, maxIDs), devices)
		for i := range devices {
			d := &devices[i]
			fill := func(to *string, keys ...string) {
				for _, k := range keys {
					if *to == "" {
						*to = names[k]
					}
				}
			}
			fill(&d.Vendor, d.VendorID)
			fill(&d.Model, d.VendorID+":"+d.ModelID)
			if len(d.ClassID) == 4 {
				fill(&d.Class, "C "+d.ClassID[:2]+":"+d.ClassID[2:], "C "+d.ClassID[:2])
			}
		}
		return
	}
}

// parseIDs returns the names for these devices from pci.ids or usb.ids. A line with a vendor's id and name
// is followed by its models, each indented by a tab. Classes have the same form, after a C. The keys look
// like "8086", "8086:1533", "C 02" and "C 02:00".
func parseIDs(r io.Reader, devices []Device) map[string]string {
	wanted := map[string]bool{}
	for _, d := range devices {
		wanted[d.VendorID], wanted[d.VendorID+":"+d.ModelID] = true, true
		if len(d.ClassID) == 4 {
			wanted["C "+d.ClassID[:2]], wanted["C "+d.ClassID[:2]+":"+d.ClassID[2:]] = true, true
		}
	}
	names := map[string]string{}
	group := ""
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line := lines.Text()
		if line == "" || line[0] == '#' || strings.HasPrefix(line, "\t\t") {
			continue
		}
		inner, isInner := strings.CutPrefix(line, "\t")
		key, name, _ := strings.Cut(inner, "  ")
		if isInner {
			key = group + ":" + key
		} else {
			group = key
		}
		if wanted[key] && names[key] == "" {
			names[key] = clip(name)
		}
	}
	return names
}

package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/sys/mountinfo"
	"dominion/internal/text/truncate"
	"dominion/module"
)

type devicesIn struct {
	All bool `json:"all" doc:"include empty loop devices and RAM disks"`
}

// Devices is the answer of devices.
type Devices struct {
	Devices []Device `json:"devices" doc:"disks, each before its partitions, by name"`
	Cut     int      `json:"cut,omitempty" doc:"number of disks omitted from the list"`
}

// Device is a block device.
type Device struct {
	Name       string   `json:"name" doc:"its name below /dev"`
	Type       string   `json:"type" doc:"disk, partition, rom, loop, ram, raid, mapped or zram"`
	Parent     string   `json:"parent,omitempty" doc:"for a partition: the disk that contains it"`
	SizeBytes  uint64   `json:"size_bytes" doc:"its size"`
	Sector     uint64   `json:"sector,omitempty" doc:"logical sector size in bytes"`
	ReadOnly   bool     `json:"read_only,omitempty" doc:"whether the device is read-only"`
	Removable  bool     `json:"removable,omitempty" doc:"whether the medium is removable"`
	Rotational bool     `json:"rotational,omitempty" doc:"whether the device reports rotating media, as virtual disks often do"`
	Model      string   `json:"model,omitempty" doc:"its model"`
	Serial     string   `json:"serial,omitempty" doc:"its serial number, where the kernel knows it"`
	Label      string   `json:"label,omitempty" doc:"the name of a mapped device below /dev/mapper"`
	Holders    []string `json:"holders,omitempty" doc:"devices that are stacked on top of this one"`
	Mounts     []string `json:"mounts,omitempty" doc:"where it is mounted, or [SWAP]; at most 20. The mounts of a btrfs file system are listed for each of its disks"`
}

func devices(ctx context.Context, _ *module.Env, in devicesIn) (Devices, error) {
	mounts, err := mountinfo.Read()
	if err != nil {
		return Devices{}, err
	}
	sys, err := os.OpenRoot("/sys")
	if err != nil {
		return Devices{}, fmt.Errorf("read block devices: %w", err)
	}
	defer sys.Close()
	swaps, _ := os.ReadFile("/proc/swaps") // a kernel without swap lacks it
	return scan(ctx, sys, in.All, mountPoints(sys, mounts, string(swaps), deviceNumber))
}

// scan reads /sys/block. Its links stay within /sys. where is the result of mountPoints.
func scan(ctx context.Context, sys *os.Root, all bool, where map[string][]string) (Devices, error) {
	out := Devices{Devices: []Device{}}
	disks, err := names(sys, "block")
	if err != nil {
		return Devices{}, fmt.Errorf("read block devices: %w", err)
	}
	out.Cut = max(0, len(disks)-maxDevices)
	for _, name := range disks[:min(len(disks), maxDevices)] {
		if err := context.Cause(ctx); err != nil {
			return Devices{}, err
		}
		s := source{sys, "block/" + name}
		d := s.device(name, where)
		if d.SizeBytes == 0 && !all && (d.Type == "loop" || d.Type == "ram") {
			continue
		}
		d.Model, d.Serial, d.Label = s.text("device/model"), s.first("device/serial", "serial"), s.text("dm/name")
		out.Devices = append(out.Devices, d)
		parts, err := names(sys, s.dir)
		if err != nil {
			continue // unplugged in the meantime
		}
		for _, part := range parts {
			if p := (source{sys, s.dir + "/" + part}); strings.HasPrefix(part, name) && p.text("partition") != "" {
				d := p.device(part, where)
				d.Type, d.Parent = "partition", name
				out.Devices = append(out.Devices, d)
			}
		}
	}
	return out, nil
}

// names returns the sorted names in a directory.
func names(sys *os.Root, dir string) ([]string, error) {
	f, err := sys.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // such as a container without block devices
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list, err := f.Readdirnames(-1)
	slices.Sort(list)
	return list, err
}

// source is the directory of a device below /sys.
type source struct {
	sys *os.Root
	dir string
}

// text reads a one-line file. It returns "" on any error.
func (s source) text(name string) string {
	f, err := s.sys.Open(s.dir + "/" + name)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, 4096))
	if err != nil {
		return ""
	}
	return truncate.Bytes(strings.TrimSpace(string(b)), maxText)
}

func (s source) first(files ...string) string {
	for _, f := range files {
		if t := s.text(f); t != "" {
			return t
		}
	}
	return ""
}

func (s source) number(name string) uint64 {
	n, err := strconv.ParseUint(s.text(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func (s source) device(name string, where map[string][]string) Device {
	d := Device{
		Name: truncate.Bytes(name, maxText), Type: kind(name), SizeBytes: s.number("size") * 512, // sysfs counts 512-byte units, whatever the sector size
		Sector: s.number("queue/logical_block_size"), ReadOnly: s.number("ro") == 1, Removable: s.number("removable") == 1,
		Rotational: s.number("queue/rotational") == 1, Mounts: where[s.text("dev")],
	}
	if d.Holders, _ = names(s.sys, s.dir+"/holders"); len(d.Holders) > 20 {
		d.Holders = d.Holders[:20]
	}
	return d
}

// kind derives a device's type from its kernel name (Documentation/admin-guide/devices.txt).
func kind(name string) string {
	for prefix, k := range map[string]string{"loop": "loop", "ram": "ram", "zram": "zram", "sr": "rom", "md": "raid", "dm-": "mapped"} {
		if rest, ok := strings.CutPrefix(name, prefix); ok && strings.Trim(rest, "0123456789_dp") == "" {
			return k
		}
	}
	return "disk"
}

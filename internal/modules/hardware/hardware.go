// Package hardware describes a machine from /sys and /proc: its firmware data (DMI or a device tree),
// processors, memory and bus devices. It runs no program and queries no device.
package hardware

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"

	"dominion/internal/text/truncate"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "hardware",
	Doc: "Shows the hardware as the kernel reports it. Some of the data is missing in containers and virtual " +
		"machines. For disks, see disk.devices.",
	Methods: []module.Method{
		module.Func("info", "Shows the machine, its processors and its memory.", module.Read, here.info, module.MethodOptions{}),
		module.Func("devices", "Lists PCI and USB devices, with their names if pci.ids and usb.ids are installed.", module.Read, here.devices, module.MethodOptions{}),
	},
}

const (
	maxText    = 256      // bytes per text field
	maxSmall   = 64 << 10 // bytes of a file below /sys
	maxCPUInfo = 16 << 20
	maxModules = 512 // memory modules
)

// machine is the local machine or, in tests, a directory that imitates one.
type machine struct{ root string }

var here = machine{"/"}

type none struct{}

// Info is the answer of info.
type Info struct {
	System      System   `json:"system" doc:"vendor, model and other details, as the firmware reports them"`
	CPU         CPU      `json:"cpu" doc:"the processors"`
	MemoryBytes uint64   `json:"memory_bytes" doc:"memory that the kernel manages"`
	SwapBytes   uint64   `json:"swap_bytes" doc:"swap space"`
	Modules     []Memory `json:"modules,omitempty" doc:"the memory modules, if the firmware reports them and the agent is root"`
}

// System is the firmware's description of the machine. Fields that the firmware omits are empty.
type System struct {
	Vendor       string `json:"vendor,omitempty" doc:"vendor of the machine"`
	Model        string `json:"model,omitempty" doc:"its model"`
	Version      string `json:"version,omitempty" doc:"its version"`
	Serial       string `json:"serial,omitempty" doc:"its serial number; only if the agent runs as root"`
	UUID         string `json:"uuid,omitempty" doc:"its unique id; only if the agent runs as root"`
	Form         string `json:"form,omitempty" doc:"its form factor, such as rack, blade or laptop"`
	BoardVendor  string `json:"board_vendor,omitempty" doc:"vendor of the board"`
	BoardModel   string `json:"board_model,omitempty" doc:"model of the board"`
	BIOSVendor   string `json:"bios_vendor,omitempty" doc:"vendor of the firmware"`
	BIOSVersion  string `json:"bios_version,omitempty" doc:"version of the firmware"`
	BIOSDate     string `json:"bios_date,omitempty" doc:"date of the firmware, in its own format"`
	Architecture string `json:"architecture" doc:"machine type as in uname, such as x86_64"`
}

// CPU describes the processors.
type CPU struct {
	Vendor   string  `json:"vendor,omitempty" doc:"vendor of the first processor, such as GenuineIntel"`
	Model    string  `json:"model,omitempty" doc:"its model"`
	Count    int     `json:"count" doc:"logical processors"`
	Cores    int     `json:"cores,omitempty" doc:"number of cores, if the kernel reports it"`
	Sockets  int     `json:"sockets,omitempty" doc:"number of sockets, if the kernel reports it"`
	MHz      int     `json:"mhz,omitempty" doc:"maximum frequency of the first processor, or else the current one"`
	BogoMIPS float64 `json:"bogomips,omitempty" doc:"BogoMIPS of the first processor"`
}

func (m machine) info(context.Context, *module.Env, none) (Info, error) {
	root, err := os.OpenRoot(m.root)
	if err != nil {
		return Info{}, fmt.Errorf("read hardware: %w", err)
	}
	defer root.Close()
	s := source{root}
	b, err := s.read("proc/cpuinfo", maxCPUInfo)
	if err != nil {
		return Info{}, fmt.Errorf("read processors: %w", err)
	}
	out := Info{System: s.system(), CPU: parseCPU(string(b)), Modules: s.memory()}
	if khz, err := strconv.Atoi(s.text("sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq")); err == nil {
		out.CPU.MHz = khz / 1000
	}
	var memory procfs.Meminfo
	proc, err := procfs.NewFS(filepath.Join(m.root, "proc"))
	if err == nil {
		memory, err = proc.Meminfo()
	}
	if err != nil {
		return Info{}, fmt.Errorf("read memory: %w", err)
	}
	out.MemoryBytes = *cmp.Or(memory.MemTotalBytes, new(uint64))
	out.SwapBytes = *cmp.Or(memory.SwapTotalBytes, new(uint64))
	return out, nil
}

// Processors describes this machine's processors from /proc/cpuinfo.
func Processors() (CPU, error) {
	root, err := os.OpenRoot(here.root)
	if err != nil {
		return CPU{}, err
	}
	defer root.Close()
	b, err := source{root}.read("proc/cpuinfo", maxCPUInfo)
	return parseCPU(string(b)), err
}

// parseCPU parses /proc/cpuinfo, which has a paragraph for each logical processor. The keys depend on the
// architecture.
func parseCPU(text string) CPU {
	var c CPU
	first := map[string]string{}
	sockets, cores := map[string]bool{}, map[[2]string]bool{}
	socket := ""
	for line := range strings.Lines(text) {
		key, value, ok := strings.Cut(line, ":")
		if !ok {
			continue
		}
		key, value = strings.ToLower(strings.TrimSpace(key)), clip(value)
		if first[key] == "" {
			first[key] = value
		}
		switch key {
		case "processor":
			if _, err := strconv.Atoi(value); err == nil { // some architectures also put the model under this key
				c.Count++
			}
			socket = ""
		case "physical id":
			socket = value
			sockets[value] = true
		case "core id":
			cores[[2]string{socket, value}] = true
		}
	}
	or := func(keys ...string) string {
		for _, k := range keys {
			if first[k] != "" {
				return first[k]
			}
		}
		return ""
	}
	c.Vendor, c.Model = or("vendor_id", "cpu implementer"), or("model name", "cpu model", "cpu", "hardware")
	c.Cores, c.Sockets = len(cores), len(sockets)
	mhz, _ := strconv.ParseFloat(strings.TrimSuffix(or("cpu mhz", "clock"), "MHz"), 64)
	if mhz > 0 && mhz < 1e6 {
		c.MHz = int(mhz)
	}
	if n, err := strconv.ParseFloat(first["bogomips"], 64); err == nil && n > 0 && n < 1e9 {
		c.BogoMIPS = n
	}
	return c
}

// source reads files in /sys and /proc.
type source struct{ root *os.Root }

func (s source) read(name string, limit int64) ([]byte, error) {
	f, err := s.root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// text reads a one-line file. It returns "" on any error.
func (s source) text(name string) string {
	b, err := s.read(name, maxSmall)
	if err != nil {
		return ""
	}
	return clip(string(b))
}

// names returns the sorted names in a directory, or nil if it cannot be opened.
func (s source) names(dir string) []string {
	f, err := s.root.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	list, _ := f.Readdirnames(-1)
	slices.Sort(list)
	return list
}

// clip trims a text and makes it short, valid UTF-8. Strings in a device tree end in NUL.
func clip(s string) string {
	return truncate.Bytes(strings.Trim(s, " \t\n\x00"), maxText)
}

package modules

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

// hardware answers with the keys of smolt, whose values are all texts.
func hardware() funcd.Module {
	inventory := func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
		info, err := profile(ctx, env, true)
		delete(info, "bogomips") // it changes at each boot
		return info, err
	}
	return funcd.Module{
		Name: "hardware", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows the machine's hardware.",
		Methods: []funcd.Method{
			{
				Name: "info", Doc: "Shows the machine and its devices.", Effect: module.Read,
				Args: []funcd.Arg{{Name: "with_devices", Type: "boolean", Optional: true, Default: true}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					return profile(ctx, env, funcd.Args(args).Bool(0, true))
				},
			},
			{
				Name: "hal_info", Doc: "Describes each device in one line, by its path under /sys.",
				Effect: module.Read, Run: halInfo,
			},
			{
				Name: "inventory", Doc: "Shows the hardware details that do not change over time.",
				Effect: module.Read, Run: inventory,
			},
			{Name: "grep", Doc: "Returns the entries that contain a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}}, Run: grepHardware},
		},
	}
}

// part is a device in the answer of hardware.devices.
type part struct {
	Bus, Address, Class, Vendor, Model, Driver string

	VendorID          string `json:"vendor_id"`
	ModelID           string `json:"model_id"`
	SubsystemVendorID string `json:"subsystem_vendor_id"`
}

func (p part) description() string {
	return strings.TrimSpace(strings.TrimSpace(p.Vendor) + " " + p.Model)
}

func profile(ctx context.Context, env *funcd.Env, withDevices bool) (map[string]any, error) {
	var h struct {
		System struct{ Vendor, Model, Form, Architecture string }
		CPU    struct {
			Vendor, Model string
			Count, MHz    int
			BogoMIPS      float64
		}
		Memory uint64 `json:"memory_bytes"`
		Swap   uint64 `json:"swap_bytes"`
	}
	if err := env.Call(ctx, "hardware.info", nil, &h); err != nil {
		return nil, err
	}
	var facts struct{ OS, Version, Kernel string }
	if err := env.Call(ctx, "facts.all", nil, &facts); err != nil {
		return nil, err
	}
	enabled, enforce := selinux("/sys/fs/selinux/enforce")
	out := map[string]any{}
	for key, value := range map[string]string{
		"os": strings.TrimSpace(facts.OS + " " + facts.Version), "defaultRunlevel": RunLevel(), "bogomips": strconv.FormatFloat(h.CPU.BogoMIPS, 'f', 2, 64),
		"cpuVendor": h.CPU.Vendor, "cpuModel": h.CPU.Model, "numCpus": strconv.Itoa(h.CPU.Count), "cpuSpeed": strconv.Itoa(h.CPU.MHz),
		"systemMemory": strconv.FormatUint(h.Memory>>20, 10), "systemSwap": strconv.FormatUint(h.Swap>>20, 10), "kernelVersion": facts.Kernel,
		"language": language("/etc/locale.conf", "/etc/default/locale"), "platform": h.System.Architecture, "systemVendor": h.System.Vendor,
		"systemModel": h.System.Model, "formfactor": h.System.Form, "selinux_enabled": enabled, "selinux_enforce": enforce,
	} {
		out[key] = xmlrpc.Text(value)
	}
	if !withDevices {
		return out, nil
	}
	parts, err := devices(ctx, env)
	list := make([]any, len(parts))
	for i, p := range parts {
		list[i] = map[string]any{
			"VendorID": p.VendorID, "DeviceID": p.ModelID, "SubsysVendorID": p.SubsystemVendorID, "Bus": p.Bus, "Driver": p.Driver,
			"Type": xmlrpc.Text(p.Class), "Description": xmlrpc.Text(p.description()),
		}
	}
	out["devices"] = list
	return out, err
}

func devices(ctx context.Context, env *funcd.Env) ([]part, error) {
	var out struct{ Devices []part }
	err := env.Call(ctx, "hardware.devices", nil, &out)
	return out.Devices, err
}

func halInfo(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
	parts, err := devices(ctx, env)
	out := map[string]any{}
	for _, p := range parts {
		out["/sys/bus/"+p.Bus+"/devices/"+p.Address] = xmlrpc.Text(fmt.Sprintf("%s: %s, driver %s", p.Class, p.description(), p.Driver))
	}
	return out, err
}

// grepHardware returns a one-member struct for each value that contains the word.
func grepHardware(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	info, err := profile(ctx, env, true)
	if err != nil {
		return nil, err
	}
	word := strings.ToLower(strings.TrimSpace(funcd.Args(args).Text(0, "")))
	out := []any{}
	look := func(m map[string]any) {
		keys := make([]string, 0, len(m))
		for k := range m {
			keys = append(keys, k)
		}
		slices.Sort(keys)
		for _, k := range keys {
			if s, ok := m[k].(string); ok && strings.Contains(strings.ToLower(s), word) {
				out = append(out, map[string]any{k: s})
			}
		}
	}
	look(info)
	list, _ := info["devices"].([]any)
	for _, d := range list {
		if m, ok := d.(map[string]any); ok {
			look(m)
		}
	}
	return out, nil
}

// RunLevel returns the runlevel that corresponds to systemd's default target; empty if none does.
func RunLevel() string {
	for _, dir := range []string{"/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"} {
		to, err := os.Readlink(dir + "/default.target")
		if err != nil {
			continue
		}
		return map[string]string{"graphical.target": "5", "multi-user.target": "3", "rescue.target": "1"}[filepath.Base(to)]
	}
	return ""
}

// selinux returns whether SELinux is enabled, and its mode.
func selinux(file string) (enabled, enforce string) {
	switch first(file) {
	case "":
		return "False", "Disabled"
	case "0":
		return "True", "Permissive"
	}
	return "True", "Enforcing"
}

// language returns LANG of the first file that has one (locale.conf(5)).
func language(files ...string) string {
	for _, file := range files {
		for line := range strings.Lines(first(file)) {
			if value, ok := strings.CutPrefix(strings.TrimSpace(line), "LANG="); ok {
				return strings.Trim(value, `"'`)
			}
		}
	}
	return ""
}

// first returns the beginning of a small file; empty when there is none.
func first(file string) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, 4096))
	return strings.TrimSpace(string(b))
}

package modules_test

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestHardware(t *testing.T) {
	m := newMachine(t)
	got, err := m.call(t, "hardware.info")
	if err != nil {
		t.Fatal(err)
	}
	info := got.(map[string]any)
	for _, key := range strings.Fields("os defaultRunlevel bogomips cpuVendor cpuModel numCpus cpuSpeed systemMemory systemSwap kernelVersion language platform systemVendor systemModel formfactor selinux_enabled selinux_enforce") {
		if _, ok := info[key].(string); !ok {
			t.Errorf("%s is %v; want a text", key, info[key])
		}
	}
	if n, err := strconv.Atoi(info["numCpus"].(string)); err != nil || n < runtime.NumCPU() {
		t.Errorf("numCpus is %v", info["numCpus"])
	}
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil || info["kernelVersion"] != strings.TrimSpace(string(release)) {
		t.Errorf("kernelVersion is %v; want %s, %v", info["kernelVersion"], release, err)
	}
	pci, _ := filepath.Glob("/sys/bus/pci/devices/*")
	list := info["devices"].([]any)
	if len(list) < len(pci) {
		t.Errorf("%d devices; want %d at least", len(list), len(pci))
	}
	for _, d := range list {
		for _, key := range []string{"VendorID", "DeviceID", "SubsysVendorID", "Bus", "Driver", "Type", "Description"} {
			if _, ok := d.(map[string]any)[key].(string); !ok {
				t.Errorf("device %v has no %s", d, key)
			}
		}
	}
	if got, err := m.call(t, "hardware.info", "false"); err != nil || got.(map[string]any)["devices"] != nil {
		t.Errorf("without devices: %v, %v", got, err)
	}
	if got, err := m.call(t, "hardware.inventory"); err != nil || got.(map[string]any)["bogomips"] != nil || got.(map[string]any)["devices"] == nil {
		t.Errorf("inventory: %v, %v", got, err)
	}
	hits, err := m.call(t, "hardware.grep", strings.ToUpper(info["kernelVersion"].(string)))
	if err != nil || !slices.ContainsFunc(hits.([]any), func(h any) bool { return h.(map[string]any)["kernelVersion"] == info["kernelVersion"] }) {
		t.Errorf("grep: %v, %v", hits, err)
	}
}

//go:build system

package boot

import (
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

// compressed runs a compressor.
func compressed(t testing.TB, tool, content string) string {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("SKIPPED %s is missing; tools/setup.sh installs it", tool)
	}
	cmd := exec.CommandContext(t.Context(), tool, "-c", "-1")
	cmd.Stdin = strings.NewReader(content)
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// Each case adds files to a stock kernel, and names what the archive must hold.
func TestDrivers(t *testing.T) {
	const igb, dir = "M/kernel/drivers/net/ethernet/intel/igb/igb.ko", "lib/modules/" + testVersion
	stock, vendor := stockKernel(t)[igb], ko(t, "x=register_netdev", "depends=vendor_core")
	core, newer := ko(t, "x=core"), ko(t, "version=2")
	older := ko(t, "x=register_netdev", "vermagic=6.0 SMP modversions")
	asks := ko(t, "firmware=a/one.bin", "firmware=two.bin")
	for name, tt := range map[string]struct {
		files, want tree // in want, empty content stands for a missing file
		warning     string
		extra, omit string
	}{
		"xz":           {files: tree{igb: "", igb + ".xz": compressed(t, "xz", stock)}, want: tree{igb: stock}},
		"zstd":         {files: tree{igb: "", igb + ".zst": compressed(t, "zstd", stock)}, want: tree{igb: stock}},
		"a rare maker": {files: tree{"M/kernel/drivers/net/ethernet/sfc/sfc.ko": core}, want: tree{"M/kernel/drivers/net/ethernet/sfc/sfc.ko": core}},
		"DKMS":         {files: tree{"M/updates/dkms/igb.ko.zst": compressed(t, "zstd", newer)}, want: tree{"M/updates/dkms/igb.ko": newer, igb: ""}},
		"extra":        {files: tree{"M/extra/igb.ko": newer}, want: tree{"M/extra/igb.ko": newer, igb: ""}},
		"a search order": {
			files: tree{"M/extra/igb.ko": newer, "usr/lib/depmod.d/a.conf": "search extra", "etc/depmod.d/a.conf": "# ours\nsearch built-in \\\n extra\n"},
			want:  tree{igb: stock},
		},
		"weak-updates lose": {files: tree{"M/weak-updates/igb.ko": newer}, want: tree{igb: stock}},
		"an override": {
			files: tree{"M/weak-updates/kmod/igb.ko": newer, "etc/depmod.d/igb.conf": "override igb 6.1.* weak-updates/kmod\noverride igb 7.0 extra"},
			want:  tree{"M/weak-updates/kmod/igb.ko": newer},
		},
		"an absolute link": {
			files: tree{"usr/lib/modules/6.0/extra/nic.ko.xz": compressed(t, "xz", older), "M/weak-updates/nic.ko.xz": "-> /lib/modules/6.0/extra/nic.ko.xz"},
			want:  tree{"M/weak-updates/nic.ko": older},
		},
		"a link to a directory": {
			files: tree{"opt/v/nic.ko": vendor, "opt/v/vendor-core.ko": core, "opt/v/again": "-> .", "M/extra": "-> ../../../../../../opt/v"},
			want:  tree{"M/extra/nic.ko": vendor, "M/extra/vendor-core.ko": core},
		},
		"a dangling link":  {files: tree{"M/updates/igb.ko": "-> /bin/sh"}, want: tree{igb: stock}, warning: "skipping updates/igb.ko"},
		"a loop":           {files: tree{"M/updates/igb.ko": "-> igb.ko"}, want: tree{igb: stock}, warning: "skipping updates/igb.ko"},
		"a stale build":    {files: tree{"M/updates/nic.ko": older}, want: tree{"M/updates/nic.ko": older}, warning: "built for kernel 6.0"},
		"no network card":  {files: tree{"M/updates/zfs.ko": core}, want: tree{"M/updates/zfs.ko": ""}, warning: "not Ethernet drivers: zfs"},
		"named":            {files: tree{"M/updates/zfs.ko": core}, extra: "zfs", want: tree{"M/updates/zfs.ko": core}},
		"half of a vendor": {files: tree{"M/updates/nic.ko": vendor}, want: tree{"M/updates/nic.ko": ""}, warning: "skipping the module nic: it needs the module vendor_core"},
		"omitted":          {omit: "igb,failover", want: tree{igb: "", "M/kernel/drivers/net/virtio_net.ko": ""}},
		"modprobe.d": {
			files: tree{"etc/modprobe.d/a.conf": "options igb RSS=4\noptions zfs a=1\nblacklist virtio-net\nblacklist igb\n", "etc/modprobe.d/b.conf": "-> /dev/null"},
			extra: "igb", want: tree{"etc/modprobe.d/dominion.conf": "options igb RSS=4\nblacklist virtio_net\n"}, warning: "blacklists virtio_net",
		},
		"compressed firmware": {
			files: tree{igb: asks, "usr/lib/firmware/a/one.bin.xz": compressed(t, "xz", "1"), "lib/firmware/two.bin.zst": compressed(t, "zstd", "2"), "lib/firmware/three": "3"},
			want:  tree{"lib/firmware/a/one.bin": "1", "lib/firmware/two.bin": "2", "lib/firmware/three": ""},
		},
		"updated and linked firmware": {
			files: tree{igb: asks, "lib/firmware/two.bin": "old", "lib/firmware/updates/two.bin": "new", "lib/firmware/a/one.bin": "-> /lib/firmware/updates/two.bin"},
			want:  tree{"lib/firmware/a/one.bin": "new", "lib/firmware/two.bin": "new"},
		},
		"firmware by a pattern": {
			files: tree{igb: ko(t, "firmware=a/*.bin"), "lib/firmware/a/x.bin": "x", "lib/firmware/a/y.txt": "y"},
			want:  tree{"lib/firmware/a/x.bin": "x", "lib/firmware/a/y.txt": ""},
		},
		"firmware of a built-in driver": {
			files: tree{"M/modules.builtin": "kernel/builtin_thing.ko kernel/drivers/net/ethernet/tg3.ko", "M/modules.builtin.modinfo": "tg3.firmware=t\x00gpu.firmware=g\x00", "lib/firmware/t": "t", "lib/firmware/g": "g"},
			want:  tree{"lib/firmware/t": "t", "lib/firmware/g": ""},
		},
		"some firmware": {files: tree{igb: asks, "lib/firmware/two.bin": "2"}, want: tree{"lib/firmware/two.bin": "2"}, warning: "igb (1 of 2 files)"},
		"no firmware":   {files: tree{"M/kernel/drivers/net/ethernet/bnx2x.ko": asks}, want: tree{igb: stock}, warning: "firmware-bnx2x: bnx2x"},
	} {
		for _, lib := range []string{"usr/lib", "lib"}[:night.Or(1, 2)] {
			i := partsOf(t, stockKernel(t).with(tt.files).write(t, lib))
			i.Extra, i.Omit = []string{tt.extra}, []string{tt.omit}
			archive, built := build(t, i)
			read := unpack(t, archive)
			for file, want := range tt.want {
				if got := read(file); got != want {
					t.Errorf("%s in %s: %s is %.40q; want %.40q. Modules: %v", name, lib, file, got, want, built.Modules)
				}
			}
			if len(built.Warnings) != min(len(tt.warning), 1) || tt.warning != "" && !strings.Contains(built.Warnings[0], tt.warning) {
				t.Errorf("%s in %s: warnings %q; want %q", name, lib, built.Warnings, tt.warning)
			}
			if dep := read(dir + "/modules.dep"); strings.Count(dep, "\n") != len(built.Modules) {
				t.Errorf("%s in %s: modules.dep is\n%s\nfor %v", name, lib, dep, built.Modules)
			}
		}
	}
}

//go:build system

package boot

import (
	"slices"
	"testing"
)

func TestKernelLayouts(t *testing.T) {
	x86, arm, other := bzImage(testVersion), armImage(testVersion), bzImage("5.10")
	gz := string(zipped(t, []byte(arm)))
	for name, tt := range map[string]struct {
		lib, file, image string
		more             tree
	}{
		"Debian 12, Ubuntu": {"lib", "boot/vmlinuz-" + testVersion, x86, tree{"lib/modules/5.10/modules.dep": "left behind"}},
		"Debian 13":         {"usr/lib", "boot/vmlinuz-" + testVersion, x86, nil},
		"merged /usr":       {"usr/lib", "boot/vmlinuz-" + testVersion, x86, tree{"lib": "-> /usr/lib"}},
		"RHEL":              {"lib", "M/vmlinuz", x86, tree{"boot/vmlinuz-0-rescue": other}},
		"Fedora":            {"usr/lib", "M/vmlinuz", x86, tree{"lib": "-> usr/lib"}},
		"openSUSE":          {"usr/lib", "opt/k", x86, tree{"boot/vmlinuz-" + testVersion: "-> /opt/k"}},
		"Alpine":            {"lib", "boot/vmlinuz-virt", x86, tree{"boot/vmlinuz-lts": other, "lib/modules/firmware": "-> /lib/firmware", "lib/firmware/a": "a"}},
		"ARM64":             {"usr/lib", "M/Image", arm, nil},
		"ARM64 with gzip":   {"lib", "boot/vmlinuz-" + testVersion, gz + "signature", nil},
		"zboot with gzip":   {"lib", "M/vmlinuz", zboot("gzip", gz), nil},
		"zboot with zstd":   {"lib", "M/vmlinuz", zboot("zstd22", compressed(t, "zstd", arm)), nil},
		"zboot with xz":     {"lib", "M/vmlinuz", zboot("xzkern", compressed(t, "xz", arm)), nil},
	} {
		root := stockKernel(t).with(tt.more).with(tree{tt.file: tt.image}).write(t, tt.lib)
		if versions, err := root.Versions(); err != nil || !slices.Equal(versions, []string{testVersion}) {
			t.Errorf("%s: versions %v, %v", name, versions, err)
		}
		if image, err := root.Kernel(t.Context(), testVersion); err != nil || string(image) != tt.image {
			t.Errorf("%s: %v, or another image", name, err)
		}
	}
}

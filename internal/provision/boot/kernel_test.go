package boot

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"
)

// bzImage makes the least x86 kernel that names a version.
func bzImage(version string) string {
	b := make([]byte, 4096)
	b[bzSetupSectors] = 3
	binary.LittleEndian.PutUint32(b[bzSystemSize:], 2048/16)
	copy(b[bzMagic:], "HdrS")
	binary.LittleEndian.PutUint16(b[bzVersion:], 0x100)
	copy(b[0x300:], version+" (builder@example.org) #1 SMP")
	return string(b)
}

func armImage(version string) string {
	return "MZ\x00Linux version %s\x00Linux version " + version + " (builder@example.org)"
}

func zboot(compression, payload string) string {
	b := make([]byte, 64)
	copy(b, "MZ\x00\x00zimg")
	binary.LittleEndian.PutUint32(b[8:], 64)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(payload)+4))
	copy(b[24:], compression)
	return string(b) + payload + "size" + "signature"
}

func TestKernelRefused(t *testing.T) {
	for image, want := range map[string]string{
		"":                          "specify the image with --kernel FILE",
		"<html>not found</html>":    "not a Linux kernel",
		bzImage("5.10"):             "is kernel 5.10, not " + testVersion,
		bzImage(testVersion + "1"):  "is kernel " + testVersion + "1, not",
		bzImage(testVersion)[:3000]: "truncated",
	} {
		root := stockKernel(t).with(tree{"boot/vmlinuz-" + testVersion: image}).write(t, "lib")
		if _, err := root.Kernel(t.Context(), testVersion); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}

func FuzzKernelVersion(f *testing.F) {
	for _, image := range []string{bzImage("6.1"), armImage("6.1"), zboot("gzip", string(zipped(f, []byte(armImage("6.1"))))), "MZ\x00\x00zimg"} {
		f.Add([]byte(image))
	}
	f.Fuzz(func(t *testing.T, image []byte) {
		version, err := kernelVersion(t.Context(), image)
		if err != nil && !errors.Is(err, ErrKernel) || err == nil && !isVersion(version) {
			t.Fatalf("%q, %v", version, err)
		}
	})
}

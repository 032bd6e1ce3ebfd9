//go:build system

package boot

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// unpack extracts the libraries and the configuration of an archive with busybox's cpio, and returns a
// function that reads them. A missing file is empty.
func unpack(t *testing.T, archive []byte) func(name string) string {
	t.Helper()
	if _, err := exec.LookPath("busybox"); err != nil {
		t.Skip("SKIPPED busybox is missing; tools/setup.sh installs it")
	}
	cmd := exec.CommandContext(t.Context(), "busybox", "cpio", "-i", "-d", "lib/*", "etc/*")
	cmd.Dir, cmd.Stdin = t.TempDir(), bytes.NewReader(archive)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cpio: %v: %s", err, out)
	}
	return func(name string) string {
		text, err := Root(cmd.Dir).text(strings.Replace(name, "M/", "lib/modules/"+testVersion+"/", 1))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
}

func build(t *testing.T, i Initramfs) ([]byte, Built) {
	t.Helper()
	var b bytes.Buffer
	built, err := i.Write(t.Context(), &b)
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(&b)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(z)
	if err != nil || int64(len(plain)) != built.Size {
		t.Fatalf("%d bytes, %v; want %d", len(plain), err, built.Size)
	}
	return plain, built
}

// The archive is what busybox's cpio reads, with all that it should hold.
func TestWrite(t *testing.T) {
	i := partsOf(t, stockKernel(t).write(t, "lib"))
	i.Extra, i.Pin = []string{"raid-thing.ko, virtio"}, testPin
	plain, built := build(t, i)
	again, _ := build(t, i)
	if !bytes.Equal(plain, again) {
		t.Error("the same parts give other bytes")
	}
	want := []string{"helper", "virtio_ring", "virtio", "virtio_pci", "failover", "net_failover", "virtio_net", "igb", "raid_thing"}
	if got := slices.Sorted(slices.Values(built.Modules)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("modules %v; want %v", got, want)
	}
	for _, pair := range [][2]string{{"virtio_ring", "virtio"}, {"failover", "net_failover"}, {"net_failover", "virtio_net"}, {"helper", "virtio_pci"}} {
		if slices.Index(built.Modules, pair[0]) > slices.Index(built.Modules, pair[1]) {
			t.Errorf("%s comes after %s, which needs it: %v", pair[0], pair[1], built.Modules)
		}
	}
	cpio, err := exec.LookPath("busybox")
	if err != nil {
		t.Skip("SKIPPED busybox is missing; tools/setup.sh installs it")
	}
	dir := t.TempDir()
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), cpio, append([]string{"cpio"}, args...)...)
		cmd.Dir, cmd.Stdin = dir, bytes.NewReader(plain)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("cpio: %v: %s", err, out)
		}
		return string(out)
	}
	out := run("-t")
	run("-i", "-d", "lib/*", "init") // devices are root's to make
	for _, name := range []string{"init", "bin/busybox", "sbin/provisiond", "dev/console", "newroot", "etc/dominion/pin", "lib/modules/6.1.0-1-cloud/kernel/net/core/failover.ko"} {
		if !slices.Contains(strings.Fields(out), name) {
			t.Errorf("the archive has no %s:\n%s", name, out)
		}
	}
	dep, err := os.ReadFile(dir + "/lib/modules/6.1.0-1-cloud/modules.dep")
	if err != nil {
		t.Fatal(err)
	}
	line := "kernel/drivers/net/virtio_net.ko: kernel/drivers/net/net_failover.ko kernel/net/core/failover.ko kernel/drivers/virtio/virtio.ko kernel/drivers/virtio/virtio_ring.ko\n"
	if !strings.Contains(string(dep), line) {
		t.Errorf("modules.dep is\n%s\nwithout\n%s", dep, line)
	}
	alias, err := os.ReadFile(dir + "/lib/modules/6.1.0-1-cloud/modules.alias")
	if err != nil || !strings.Contains(string(alias), "alias pci:v00001AF4d* virtio_pci\n") || strings.Contains(string(alias), "bad alias") {
		t.Errorf("modules.alias is %q, %v", alias, err)
	}
	if init, err := os.Stat(dir + "/init"); err != nil || init.Mode().Perm() != 0o755 {
		t.Errorf("init: %v, %v", init, err)
	}
}

// Our scripts are what a POSIX shell reads.
func TestShell(t *testing.T) {
	for name, text := range map[string][]byte{"init": initScript, "udhcpc.script": dhcpScript, "network.sh": networkScript} {
		for _, shell := range [][]string{{"sh", "-n"}, {"busybox", "sh", "-n"}} {
			if _, err := exec.LookPath(shell[0]); err != nil {
				t.Skipf("SKIPPED %s is missing; tools/setup.sh installs it", shell[0])
			}
			cmd := exec.CommandContext(t.Context(), shell[0], shell[1:]...)
			cmd.Stdin = bytes.NewReader(text)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s, %s: %v: %s", name, shell[0], err, out)
			}
		}
	}
}

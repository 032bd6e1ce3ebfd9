package boot

import (
	"bytes"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// object makes the least ELF file that has a section .modinfo.
func object(t testing.TB, info ...string) []byte {
	t.Helper()
	text := []byte(strings.Join(info, "\x00") + "\x00")
	names := []byte("\x00.modinfo\x00.shstrtab\x00")
	h := elf.Header64{Type: uint16(elf.ET_REL), Machine: uint16(elf.EM_X86_64), Version: 1, Ehsize: 64, Shentsize: 64, Shnum: 3, Shstrndx: 2}
	copy(h.Ident[:], elf.ELFMAG)
	h.Ident[elf.EI_CLASS], h.Ident[elf.EI_DATA], h.Ident[elf.EI_VERSION] = byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), 1
	h.Shoff = uint64(64 + len(text) + len(names))
	sections := []elf.Section64{
		{},
		{Name: 1, Type: uint32(elf.SHT_PROGBITS), Off: 64, Size: uint64(len(text))},
		{Name: 10, Type: uint32(elf.SHT_STRTAB), Off: uint64(64 + len(text)), Size: uint64(len(names))},
	}
	var b bytes.Buffer
	for _, v := range []any{h, text, names, sections} {
		if err := binary.Write(&b, binary.LittleEndian, v); err != nil {
			t.Fatal(err)
		}
	}
	return b.Bytes()
}

// static makes an ELF file that check takes for a static program.
func static(t testing.TB) []byte { return object(t, "x=y") }

func zipped(t testing.TB, b []byte) []byte {
	t.Helper()
	var z bytes.Buffer
	w := gzip.NewWriter(&z)
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return z.Bytes()
}

// tree maps paths in a root to their content. M/ stands for the directory of the modules, and content
// that begins with "-> " makes a symbolic link.
type tree map[string]string

const testVersion = "6.1.0-1-cloud"

func ko(t testing.TB, info ...string) string { return string(object(t, info...)) }

// with returns a copy that has other files too. Empty content removes a file.
func (files tree) with(more tree) tree {
	all := maps.Clone(files)
	maps.Copy(all, more)
	maps.DeleteFunc(all, func(_, content string) bool { return content == "" })
	return all
}

// write creates the files, with the modules below lib, which is "lib" or "usr/lib".
func (files tree) write(t testing.TB, lib string) Root {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		if rest, ok := strings.CutPrefix(name, "M/"); ok {
			name = filepath.Join(lib, "modules", testVersion, rest)
		}
		name = filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if to, ok := strings.CutPrefix(content, "-> "); ok {
			err = errors.Join(err, os.Symlink(to, name))
		} else {
			err = errors.Join(err, os.WriteFile(name, []byte(content), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return Root(dir)
}

func stockKernel(t testing.TB) tree {
	return tree{
		"M/kernel/drivers/net/virtio_net.ko":                       ko(t, "alias=virtio:d00000001v*", "depends=net-failover,virtio,virtio_ring"),
		"M/kernel/drivers/net/net_failover.ko":                     ko(t, "depends=failover"),
		"M/kernel/net/core/failover.ko.gz":                         string(zipped(t, object(t, "depends="))),
		"M/kernel/drivers/virtio/virtio.ko":                        ko(t, "depends=virtio_ring"),
		"M/kernel/drivers/virtio/virtio_ring.ko":                   ko(t, "depends="),
		"M/kernel/drivers/virtio/virtio_pci.ko":                    ko(t, "depends=virtio,virtio_ring,builtin_thing", "alias=pci:v00001AF4d*", "alias=bad alias", "softdep=post: x pre: helper missing"),
		"M/kernel/lib/helper.ko":                                   ko(t),
		"M/kernel/drivers/net/ethernet/intel/igb/igb.ko":           ko(t, "alias=pci:v00008086d*", "vermagic="+testVersion+" SMP modversions"),
		"M/kernel/drivers/net/ethernet/intel/igb/notes.ko.orig":    "x",
		"M/kernel/drivers/net/ethernet/mellanox/mlxsw/spectrum.ko": ko(t),
		"M/kernel/drivers/md/raid-thing.ko":                        ko(t),
		"M/modules.builtin":                                        "kernel/lib/builtin-thing.ko\n",
		"M/build":                                                  "-> /usr/src/linux",
	}
}

// partsOf returns an initramfs for a root.
func partsOf(t testing.TB, root Root) Initramfs {
	return Initramfs{Busybox: static(t), Provisiond: static(t), Root: root, Version: testVersion}
}

func TestWriteRefuses(t *testing.T) {
	self, err := os.ReadFile("/bin/sh") // needs a loader
	if err != nil {
		t.Fatal(err)
	}
	arm := object(t)
	binary.LittleEndian.PutUint16(arm[18:], uint16(elf.EM_AARCH64))
	const driver = "M/kernel/drivers/net/virtio_net.ko"
	for name, tt := range map[string]struct {
		files  tree
		change func(*Initramfs)
		want   string
	}{
		"no busybox": {nil, func(i *Initramfs) { i.Busybox = nil }, "busybox: not a Linux executable"},
		"a dynamic provisiond": {nil, func(i *Initramfs) { i.Provisiond = self }, "provisiond: the program is " +
			"linked dynamically"},
		"a foreign busybox": {nil, func(i *Initramfs) { i.Busybox = arm }, "busybox is built for aarch64, but " +
			"provisiond for x86_64"},
		"no version": {nil, func(i *Initramfs) { i.Version = "../x" }, "not a valid kernel version"},
		"a bad pin":  {nil, func(i *Initramfs) { i.Pin = "x" }, "pin"},
		"a misspelt module": {nil, func(i *Initramfs) { i.Extra = []string{"raidthing"} }, "missing from the " +
			"kernel; did you mean raid_thing?"},
		"no modules":            {nil, func(i *Initramfs) { i.Version = "7" }, "none found"},
		"a foreign kernel":      {tree{driver: string(arm)}, nil, "virtio_net is built for aarch64"},
		"a broken module":       {tree{driver: "x"}, nil, "--omit-module virtio_net"},
		"broken gzip":           {tree{"M/kernel/net/core/failover.ko.gz": "x"}, nil, "failover.ko.gz"},
		"broken zstd":           {tree{driver: "", driver + ".zst": "x"}, nil, "virtio_net.ko.zst"},
		"broken xz":             {tree{driver: "", driver + ".xz": "x"}, nil, "virtio_net.ko.xz"},
		"broken firmware":       {tree{driver: ko(t, "firmware=a"), "lib/firmware/a.zst": "x"}, nil, "firmware of virtio_net"},
		"another kernel's file": {tree{driver: ko(t, "vermagic=5.10 SMP")}, nil, "built for kernel 5.10"},
		"a missing dependency": {
			tree{"M/kernel/net/core/failover.ko.gz": ""},
			func(i *Initramfs) { i.Extra = []string{"virtio_net"} },
			"virtio_net: net_failover: the module failover is required",
		},
	} {
		i := partsOf(t, stockKernel(t).with(tt.files).write(t, "lib"))
		if tt.change != nil {
			tt.change(&i)
		}
		if _, err := i.Write(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want %q", name, err, tt.want)
		}
	}
	if _, err := partsOf(t, "").Write(t.Context(), broken{}); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a writer that fails: %v", err)
	}
}

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func FuzzParseModule(f *testing.F) {
	f.Add(object(f, "depends=a,b-c", "alias=pci:*", "softdep=pre: x", "firmware=../x", "firmware=a/b"))
	f.Add([]byte("\x7fELF"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseModule(b)
		if err != nil {
			if !errors.Is(err, ErrModule) {
				t.Fatalf("error %v does not wrap ErrModule", err)
			}
			return
		}
		for _, n := range m.needs {
			if !word(n, "_") {
				t.Fatalf("it needs %q", n)
			}
		}
		for _, name := range m.firmware {
			if !filepath.IsLocal(name) {
				t.Fatalf("firmware %q", name)
			}
		}
		for _, a := range m.aliases {
			if strings.ContainsAny(a, " \n\r\t\x00") {
				t.Fatalf("alias %q", a)
			}
		}
	})
}

func FuzzInitramfsVersion(f *testing.F) {
	var b bytes.Buffer
	a := newArchive(&b)
	a.file("init", 0o755, []byte("x"))
	a.file("lib/modules/6.1/a.ko", 0o644, nil)
	if got := initramfsVersion(bytes.NewReader(zipped(f, b.Bytes()))); got != "6.1" {
		f.Errorf("the version is %q; want 6.1", got)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		if version := initramfsVersion(bytes.NewReader(zipped(t, b))); version != "" && !isVersion(version) {
			t.Fatalf("version %q", version)
		}
	})
}

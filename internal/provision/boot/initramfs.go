package boot

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"debug/elf"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
)

//go:embed initramfs/init
var initScript []byte

//go:embed initramfs/udhcpc.script
var dhcpScript []byte

//go:embed initramfs/network.sh
var networkScript []byte

// Names in an initramfs.
const (
	dhcpFile = "etc/udhcpc.script"
	pinFile  = "etc/dominion/pin"
)

// Initramfs lists the parts of an initramfs.
type Initramfs struct {
	Busybox    []byte // a static busybox with modprobe, ip, udhcpc and switch_root; required
	Provisiond []byte // the static program; required
	// Root has the modules and the firmware of the kernel Version. Without Root the kernel must have its
	// drivers built in.
	Root    Root
	Version string
	Extra   []string // more modules, by name
	Omit    []string // modules to leave out, with all that need them
	Pin     string   // of the fleet's root, stored as /etc/dominion/pin; overrides the kernel's command line; empty: none

	inherited []string // inherited has the files of the shared initramfs; see Inherit.
}

// Built describes a finished initramfs.
type Built struct {
	Modules         []string            // names, each after its dependencies
	Firmware        []string            // paths below lib/firmware
	MissingFirmware map[string][]string // by driver, the files that Root lacks
	Warnings        []string            // about everything that could not be packed
	Size            int64               // bytes before compression
}

// Write writes the archive with gzip, which every kernel reads. The same parts give the same bytes.
func (i Initramfs) Write(ctx context.Context, w io.Writer) (Built, error) {
	var built Built
	machine, err := i.check()
	if err != nil {
		return built, fmt.Errorf("build the initramfs: %w", err)
	}
	z := gzip.NewWriter(w)
	a := newArchive(z)
	a.device("dev/console", 0o600, 5, 1)
	a.device("dev/null", 0o666, 1, 3)
	for _, d := range []string{"proc", "sys", "run", "tmp", "newroot", "root", "usr/bin", "usr/sbin"} {
		a.dir(d, 0o755)
	}
	a.file("init", 0o755, initScript)
	a.file("bin/busybox", 0o755, i.Busybox)
	a.link("bin/sh", "busybox")
	a.file("sbin/provisiond", 0o755, i.Provisiond)
	a.file(dhcpFile, 0o755, dhcpScript)
	a.file("etc/network.sh", 0o644, networkScript)
	if i.Pin != "" {
		a.file(pinFile, 0o644, []byte(i.Pin+"\n"))
	}
	if i.Root != "" {
		if built, err = i.drivers(ctx, a, machine); err != nil {
			return built, fmt.Errorf("build the initramfs: %w", err)
		}
	}
	if err := errors.Join(a.close(), z.Close()); err != nil {
		return built, fmt.Errorf("build the initramfs: %w", err)
	}
	built.Size = a.at
	return built, nil
}

// check returns the processor that the programs are for.
func (i Initramfs) check() (elf.Machine, error) {
	busybox, err := checkStatic(i.Busybox)
	if err != nil {
		return 0, fmt.Errorf("busybox: %w", err)
	}
	provisiond, err := checkStatic(i.Provisiond)
	if err != nil {
		return 0, fmt.Errorf("provisiond: %w", err)
	}
	if busybox != provisiond && (busybox != elf.EM_386 || provisiond != elf.EM_X86_64) {
		return 0, fmt.Errorf("busybox is built for %s, but provisiond for %s; specify matching programs with "+
			"--busybox or --provisiond", processor(busybox), processor(provisiond))
	}
	if i.Root != "" && !isVersion(i.Version) {
		return 0, fmt.Errorf("%.80q is not a valid kernel version", i.Version)
	}
	if i.Pin != "" {
		err = pki.CheckPin(i.Pin)
	}
	return provisiond, err
}

// checkStatic returns a program's processor. It refuses a dynamically linked program, since the initramfs
// has no loader.
func checkStatic(b []byte) (elf.Machine, error) {
	f, err := elf.NewFile(bytes.NewReader(b))
	if err != nil {
		return 0, fmt.Errorf("not a Linux executable: %w", err)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return 0, errors.New("the program is linked dynamically; use a static build (Debian: busybox-static; " +
				"Go: CGO_ENABLED=0)")
		}
	}
	return f.Machine, nil
}

// processor returns a name such as x86_64.
func processor(m elf.Machine) string { return strings.ToLower(strings.TrimPrefix(m.String(), "EM_")) }

// drivers adds the modules, their configuration and their firmware.
func (i Initramfs) drivers(ctx context.Context, a *archive, machine elf.Machine) (Built, error) {
	var built Built
	c, err := readCatalog(i.Root, i.Version)
	if err != nil {
		return built, err
	}
	named := moduleNames(i.Extra)
	c.omit = moduleNames(i.Omit)
	if err := c.takeNamed(ctx, named); err != nil {
		return built, err
	}
	c.takeInherited(ctx, i.inherited)
	if err := c.takeNetwork(ctx); err != nil {
		return built, err
	}
	for _, m := range c.order {
		if err := context.Cause(ctx); err != nil {
			return built, err
		}
		if m.machine != machine {
			return built, fmt.Errorf("the module %s is built for %s, but provisiond for %s; specify programs for "+
				"%[2]s with --busybox and --provisiond",
				m.name, processor(m.machine), processor(machine))
		}
		a.file(c.path(m.file)[1:], 0o644, m.content)
		built.Modules = append(built.Modules, m.name)
	}
	a.file(c.path("modules.dep")[1:], 0o644, c.dep())
	a.file(c.path("modules.alias")[1:], 0o644, c.alias())
	a.file("etc/modprobe.d/dominion.conf", 0o644, c.modprobeConfig(named))
	err = c.packFirmware(ctx, a, &built)
	built.Warnings = c.warnings
	return built, cmp.Or(err, i.checkInheritedFirmware(built))
}

// moduleNames reads lists of modules as people write them, also as file names.
func moduleNames(lists []string) []string {
	names := input.List(strings.Join(lists, ","))
	for n, text := range names {
		name, _ := moduleName(text)
		names[n] = cmp.Or(name, canonical(text))
	}
	return names
}

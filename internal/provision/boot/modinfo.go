package boot

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// ErrModule is wrapped by every error about a kernel module that cannot be read.
var ErrModule = errors.New("not a kernel module")

// module is one kernel module.
type module struct {
	name     string // as the kernel calls it: _ for -
	file     string // below lib/modules/VERSION/, without a compression suffix
	content  []byte // the object itself
	machine  elf.Machine
	vermagic []string // the version of its kernel, and that kernel's options
	needs    []string
	likes    []string // soft dependencies, loaded first if they exist
	aliases  []string
	firmware []string // paths or patterns below lib/firmware
}

// canonical returns a module's name as the kernel has it.
func canonical(s string) string { return strings.ReplaceAll(s, "-", "_") }

// moduleName returns the module that a file holds.
func moduleName(p string) (string, bool) {
	base := path.Base(p)
	for _, end := range []string{".ko", ".ko.gz", ".ko.xz", ".ko.zst"} {
		if name, ok := strings.CutSuffix(base, end); ok && word(name, "-_") {
			return canonical(name), true
		}
	}
	return "", false
}

// parseModule reads the section .modinfo, which holds NUL-terminated NAME=VALUE strings. Errors wrap
// ErrModule.
func parseModule(b []byte) (*module, error) {
	f, err := elf.NewFile(bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrModule, err)
	}
	s := f.Section(".modinfo")
	if s == nil || s.Type == elf.SHT_NOBITS || s.Size > 16<<20 {
		return nil, fmt.Errorf("%w: the file has no .modinfo section", ErrModule)
	}
	info, err := s.Data()
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrModule, err)
	}
	m := &module{content: b, machine: f.Machine}
	for text := range bytes.SplitSeq(info, []byte{0}) {
		key, value, _ := strings.Cut(string(text), "=")
		m.set(key, value)
	}
	return m, nil
}

// set takes one entry of .modinfo.
func (m *module) set(key, value string) {
	switch key {
	case "depends":
		m.need(strings.Split(value, ",")...)
	case "softdep":
		m.likes = append(m.likes, loadedFirst(strings.Fields(value))...)
	case "alias":
		if plainLine(value) {
			m.aliases = append(m.aliases, value)
		}
	case "firmware":
		if name := path.Clean(value); fs.ValidPath(name) && name != "." && !slices.Contains(m.firmware, name) {
			m.firmware = append(m.firmware, name)
		}
	case "vermagic":
		m.vermagic = strings.Fields(value)
	}
}

func (m *module) need(names ...string) {
	for _, n := range names {
		if n = canonical(n); word(n, "_") && !slices.Contains(m.needs, n) {
			m.needs = append(m.needs, n)
		}
	}
}

// loadedFirst returns the modules after "pre:" in a soft dependency.
func loadedFirst(words []string) []string {
	var names []string
	pre := false
	for _, w := range words {
		switch {
		case w == "pre:", w == "post:":
			pre = w == "pre:"
		case pre:
			names = append(names, canonical(w))
		}
	}
	return names
}

// drivesEthernet reports whether the module creates network interfaces that are not wireless.
func (m *module) drivesEthernet() bool {
	if slices.Contains(m.needs, "cfg80211") || slices.Contains(m.needs, "mac80211") {
		return false
	}
	// The names of the kernel's functions that a module calls are in its string table.
	return slices.ContainsFunc([]string{"register_netdev", "register_netdevice", "alloc_etherdev_mqs", "usbnet_probe"}, func(symbol string) bool {
		return bytes.Contains(m.content, []byte(symbol+"\x00"))
	})
}

func plainLine(s string) bool {
	for _, c := range []byte(s) {
		if c <= ' ' || c > '~' {
			return false
		}
	}
	return s != ""
}

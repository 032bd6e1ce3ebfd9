package boot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// firmwareDir is where the kernel looks for firmware.
const firmwareDir = "/lib/firmware"

// firmwarePacker adds firmware to an initramfs. It decompresses the files, since not every kernel can.
type firmwarePacker struct {
	*catalog
	archive *archive
	packed  map[string]bool     // by path below firmwareDir
	first   map[string]string   // a file on this host to the path that holds its content in the archive
	missing map[string][]string // by driver
}

// packFirmware adds the files that the packed and the built-in network drivers ask for.
func (c *catalog) packFirmware(ctx context.Context, a *archive, built *Built) error {
	builtin, err := c.builtinDrivers()
	if err != nil {
		return err
	}
	p := firmwarePacker{catalog: c, archive: a, packed: map[string]bool{}, first: map[string]string{}, missing: map[string][]string{}}
	drivers := slices.Concat(c.order, builtin)
	for _, m := range drivers {
		for _, pattern := range m.firmware {
			if err := p.pack(ctx, m.name, pattern); err != nil {
				return fmt.Errorf("firmware of %s: %w", m.name, err)
			}
		}
	}
	p.warnOfMissing(drivers)
	built.Firmware, built.MissingFirmware = slices.Sorted(maps.Keys(p.packed)), p.missing
	return nil
}

// builtinDrivers returns the network drivers inside the kernel. Their .modinfo is in one file, with the
// module's name before each key.
func (c *catalog) builtinDrivers() ([]*module, error) {
	text, err := c.root.text(c.path("modules.builtin.modinfo"))
	if err != nil {
		return nil, err
	}
	var drivers []*module
	for entry := range strings.SplitSeq(text, "\x00") {
		name, file, ok := strings.Cut(entry, ".firmware=")
		if !ok || !isNetworkModule(name, c.builtin[name]) {
			continue
		}
		if len(drivers) == 0 || drivers[len(drivers)-1].name != name {
			drivers = append(drivers, &module{name: name})
		}
		drivers[len(drivers)-1].set("firmware", file)
	}
	return drivers, nil
}

// dirs returns the directories in which the kernel looks, in its order.
func (p firmwarePacker) dirs() []string {
	return []string{path.Join(firmwareDir, "updates", p.version), firmwareDir + "/updates", path.Join(firmwareDir, p.version), firmwareDir}
}

// pack adds the files for one entry of a driver, which may have wildcards.
func (p firmwarePacker) pack(ctx context.Context, driver, pattern string) error {
	names, err := p.expand(pattern)
	if err != nil {
		return err
	}
	found := false
	for _, name := range names {
		if err := p.packFile(ctx, name); err != nil {
			return err
		}
		found = found || p.packed[name]
	}
	if !found {
		p.missing[driver] = append(p.missing[driver], pattern)
	}
	return nil
}

func (p firmwarePacker) expand(pattern string) ([]string, error) {
	if !strings.ContainsAny(pattern, "*?[") {
		return []string{pattern}, nil
	}
	var names []string
	for _, dir := range p.dirs() {
		entries, err := p.root.list(path.Join(dir, path.Dir(pattern)))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			name := path.Join(path.Dir(pattern), strings.TrimSuffix(strings.TrimSuffix(e.Name(), ".xz"), ".zst"))
			if matches, _ := path.Match(pattern, name); matches { // a bad pattern matches nothing
				names = append(names, name)
			}
		}
	}
	return names, nil
}

// packFile adds one file if the root has it. Several names for one file become links.
func (p firmwarePacker) packFile(ctx context.Context, name string) error {
	if p.packed[name] {
		return nil
	}
	host, suffix, err := p.find(name)
	if err != nil || host == "" {
		return err
	}
	to := path.Join(firmwareDir, name)
	p.packed[name] = true
	if first, ok := p.first[host]; ok {
		p.archive.link(to[1:], first)
		return nil
	}
	content, err := readCompressed(ctx, host, suffix)
	if err != nil {
		return err
	}
	p.first[host] = to
	p.archive.file(to[1:], 0o644, content)
	return nil
}

// find returns the file that the kernel would load, and the suffix of its compression. host is empty if
// there is none.
func (p firmwarePacker) find(name string) (host, suffix string, err error) {
	for _, suffix := range []string{"", ".zst", ".xz"} {
		for _, dir := range p.dirs() {
			host, info, err := p.root.resolve(path.Join(dir, name) + suffix)
			if err == nil && info.Mode().IsRegular() {
				return host, suffix, nil
			}
			if err != nil && !isMissing(err) {
				return "", "", err
			}
		}
	}
	return "", "", nil
}

// warnOfMissing names the drivers that lack firmware, and the packages that have it.
func (p firmwarePacker) warnOfMissing(drivers []*module) {
	byPackage := map[string][]string{}
	for _, m := range drivers {
		text, missing := m.name, len(p.missing[m.name])
		if missing == 0 {
			continue
		}
		if missing < len(m.firmware) {
			text = fmt.Sprintf("%s (%d of %d files)", m.name, missing, len(m.firmware))
		}
		debian := debianFirmwarePackage(m.name)
		byPackage[debian] = append(byPackage[debian], text)
	}
	if len(byPackage) == 0 {
		return
	}
	var lines strings.Builder
	for _, debian := range slices.Sorted(maps.Keys(byPackage)) {
		fmt.Fprintf(&lines, "\n  %s: %s", debian, strings.Join(byPackage[debian], ", "))
	}
	p.warn("%s is missing firmware for these drivers, so their network cards may not work. If your nodes have such "+
		"cards, add the package "+
		"(these are Debian's names; other systems use linux-firmware) and build again:%s", p.root, lines.String())
}

func debianFirmwarePackage(driver string) string {
	return cmp.Or(map[string]string{
		"bnx2": "firmware-bnx2", "bnx2x": "firmware-bnx2x", "qed": "firmware-qlogic", "bna": "firmware-qlogic",
		"netxen_nic": "firmware-netxen", "qlcnic": "firmware-netxen",
		"r8169": "firmware-realtek", "r8152": "firmware-realtek", "myri10ge": "firmware-myricom", "liquidio": "firmware-cavium",
		"nfp": "firmware-netronome", "ice": "firmware-intel-misc or firmware-misc-nonfree", "e100": "firmware-intel-misc or firmware-misc-nonfree",
	}[driver], "firmware-misc-nonfree")
}

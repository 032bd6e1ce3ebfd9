package packages

import (
	"slices"
	"strings"

	sections "dominion/internal/machine/inventory"
)

// parseUpgrades parses the output of dnf check-update. A row has NAME.ARCH, version and repository; dnf 4
// continues a long row on an indented line. Below the heading "Obsoleting", each row is followed by indented rows
// with the packages that it replaces.
func parseUpgrades(out string, installed inventory) []Update {
	var all []Update
	var cells []string
	var successor Update
	var isObsoleting, isIndented bool
	for line := range strings.Lines(out) {
		isObsoleting = isObsoleting || strings.HasPrefix(line, "Obsoleting ")
		if !strings.HasPrefix(line, " ") {
			cells = nil
		}
		if len(cells) == 0 {
			isIndented = strings.HasPrefix(line, " ")
		}
		if cells = append(cells, strings.Fields(line)...); len(cells) != 3 {
			continue
		}

		u := Update{To: plainVersion(cells[1]), Origin: cells[2]}
		u.Name, u.Arch, _ = cutArch(cells[0])
		u.From, cells = installed.findNewestVersion(u.Name, u.Arch), nil
		switch {
		case isObsoleting && !isIndented:
			successor = u
		case u.From == "" || u.Arch == "src":
		case !isObsoleting:
			all = append(all, u)
		case successor.From != "" && sections.RPM.Compare(successor.From, successor.To) > 0:
			// Only an earlier version of the successor has replaced it, which dnf would not install.
		case successor.Name != u.Name && !slices.ContainsFunc(all, func(v Update) bool { return v.Name == u.Name }):
			u.To, u.Origin, u.ReplacedBy = successor.To, successor.Origin, successor.Name
			all = append(all, u)
		}
	}
	return all
}

// findNewestVersion prefers the architecture, which an update may change. It returns "" for an absent name.
func (v inventory) findNewestVersion(name, arch string) string {
	same := v.where(func(p Package) bool { return p.Name == name })
	if exact := same.where(func(p Package) bool { return p.Arch == arch }); len(exact) > 0 {
		same = exact
	}
	if len(same) == 0 {
		return ""
	}
	return slices.MaxFunc(same, func(a, b Package) int { return compareVersions(a.Version, b.Version) }).Version
}

// compareVersions orders the installed versions of one package, such as kernels: 5.14.0-70 before 5.14.0-427.
func compareVersions(a, b string) int {
	numbers := func(version string) []string {
		all := strings.FieldsFunc(version, func(r rune) bool { return r < '0' || r > '9' })
		for i, n := range all {
			all[i] = strings.Repeat("0", max(0, 20-len(n))) + n
		}
		return all
	}
	return slices.Compare(numbers(a), numbers(b))
}

// cutArch splits NAME.ARCH. The name may have dots too.
func cutArch(word string) (name, arch string, ok bool) {
	if i := strings.LastIndexByte(word, '.'); i > 0 {
		return word[:i], word[i+1:], true
	}
	return "", "", false
}

// row is a row of dnf's transaction table.
type row struct {
	Change
	replaces bool // it replaces the installed version of its package
	older    bool
}

// parseTable parses the transaction table of dnf 4 and dnf5. It has sections such as "Upgrading:", and rows
// with name, architecture, version, repository and size. A row begins with one space. A line with deeper
// indentation continues a row that was too long, or names a package that the row replaces.
func parseTable(out string) []row {
	var all []row
	var section string // its verb; empty: it has no changes
	var cells []string
	end := func() {
		if len(cells) >= 3 {
			all = append(all, rowOf(section, cells))
		}
		cells = nil
	}
	for line := range strings.Lines(out) {
		switch f := strings.Fields(line); {
		case !strings.HasPrefix(line, " "):
			end()
			section = sectionOf(f)
		case section == "":
		case !strings.HasPrefix(line, "  "):
			end()
			cells = f
		case len(f) == 3 && f[0] == "replacing": // dnf 4: replacing NAME.ARCH VERSION
			if name, arch, ok := cutArch(f[1]); ok {
				all = append(all, rowOf("Removing", []string{name, arch, f[2]}))
			}
		case len(f) > 3 && f[0] == "replacing": // dnf5: replacing NAME ARCH VERSION REPOSITORY SIZE
			all = append(all, rowOf("Removing", f[1:]))
		default:
			cells = append(cells, f...)
		}
	}
	end()
	return all
}

// sectionOf returns the verb of a heading whose rows are packages that change. It returns "" for the
// summary, skipped packages, groups and modules.
func sectionOf(words []string) string {
	if len(words) == 0 {
		return ""
	}
	verb, last := strings.TrimSuffix(words[0], ":"), words[len(words)-1]
	if slices.Contains([]string{"Installing", "Upgrading", "Downgrading", "Reinstalling", "Removing"}, verb) &&
		(last == verb+":" || last == "dependencies:" || last == "packages:") {
		return verb
	}
	return ""
}

func rowOf(section string, cells []string) row {
	c := Change{Name: cells[0], Arch: cells[1], To: plainVersion(cells[2])}
	if section == "Removing" {
		c.From, c.To = c.To, ""
	}
	return row{Change: c, replaces: section != "Removing" && section != "Installing", older: section == "Downgrading"}
}

// apply returns the packages that are installed after the rows of a table.
func apply(rows []row, installed inventory) inventory {
	var added inventory
	left := slices.Clone(installed)
	for _, r := range rows {
		same := func(p Package) bool { return p.Name == r.Name && p.Arch == r.Arch }
		newArch := !installed.has(same)
		left = slices.DeleteFunc(left, func(p Package) bool {
			return same(p) && plainVersion(p.Version) == r.From || r.replaces && (same(p) || newArch && p.Name == r.Name)
		})
		if r.To != "" {
			added = append(added, Package{Name: r.Name, Arch: r.Arch, Version: r.To})
		}
	}
	return append(left, added...)
}

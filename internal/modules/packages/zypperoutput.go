package packages

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	sections "dominion/internal/machine/inventory"
)

// zypperStream is the output of zypper --xmlout. zypper installs its schema as xmlout.rnc.
type zypperStream struct {
	Messages []struct {
		Type string `xml:"type,attr"`
		Text string `xml:",chardata"`
	} `xml:"message"`
	Problems []string     `xml:"prompt>description"` // The solver could not choose for these.
	Updates  []solvable   `xml:"update-status>update-list>update"`
	Blocked  []solvable   `xml:"update-status>blocked-update-list>update"` // These patches wait for one of zypper itself.
	Found    []solvable   `xml:"search-result>solvable-list>solvable"`
	Locks    []zypperLock `xml:"locks>lock"`
	Summary  *struct {
		Groups []struct {
			XMLName   xml.Name   // It is to-install, to-upgrade, to-remove and so on.
			Solvables []solvable `xml:"solvable"`
		} `xml:",any"`
	} `xml:"install-summary"`
}

// A solvable is a package, a patch, a pattern or a product.
type solvable struct {
	Type       string `xml:"type,attr"`
	Name       string `xml:"name,attr"`
	Arch       string `xml:"arch,attr"`
	Version    string `xml:"edition,attr"`
	OldVersion string `xml:"edition-old,attr"`
	Repository string `xml:"repository,attr"`
	Source     struct {
		Alias string `xml:"alias,attr"`
	} `xml:"source"`
}

func parseZypper(out string) (s zypperStream, _ error) {
	// A package's description, or the output of one of zypper's plugins, may have bytes that XML forbids.
	out = strings.Map(func(r rune) rune {
		if r < ' ' && r != '\n' {
			return ' '
		}
		return r
	}, out)

	if err := xml.Unmarshal([]byte(out), &s); err != nil {
		return s, fmt.Errorf("read the output of zypper: %w", err)
	}
	return s, nil
}

// describeErrors returns zypper's reasons for a failure as one line.
func (s zypperStream) describeErrors() string {
	var texts []string
	for _, m := range s.Messages {
		if m.Type == "error" {
			texts = append(texts, m.Text)
		}
	}
	return strings.Join(strings.Fields(strings.Join(slices.Concat(s.Problems, texts), " ")), " ")
}

// listRows returns the changes of packages in the summary of a transaction.
func (s zypperStream) listRows() (rows []row) {
	if s.Summary == nil {
		return nil
	}
	for _, group := range s.Summary.Groups {
		for _, p := range group.Solvables {
			r := row{Change: Change{Name: p.Name, Arch: p.Arch, From: p.OldVersion, To: p.Version}}
			r.older = strings.HasPrefix(group.XMLName.Local, "to-downgrade")
			if group.XMLName.Local == "to-remove" {
				r.From, r.To = p.Version, ""
			}
			if p.Type == "package" && p.Name != "" && !slices.ContainsFunc(rows, r.isSameChange) {
				rows = append(rows, r)
			}
		}
	}
	return rows
}

// isSameChange finds a package that is in two groups, as one that changes its architecture is.
func (r row) isSameChange(other row) bool { return r.Change == other.Change }

// fixes has, by NAME or NAME.ARCH, the newest version that a patch demands.
type fixes map[string]string

// parseFixes reads the output of zypper info for patches, which has no XML form. A patch conflicts with the versions
// that it replaces:
//
//	Conflicts   : [2]
//	    openssl.x86_64 < 3.1.4-5.1
//	    srcpackage:openssl < 3.1.4-5.1
func parseFixes(out string) fixes {
	all, key := make(fixes), ""
	for line := range strings.Lines(out) {
		if !strings.HasPrefix(line, " ") {
			key, line, _ = strings.Cut(line, ":")
		}
		f := strings.Fields(line)
		if strings.TrimSpace(key) != "Conflicts" || len(f) != 3 || f[1] != "<" {
			continue
		}
		if known, ok := all[f[0]]; !ok || sections.RPM.Compare(known, f[2]) < 0 {
			all[f[0]] = f[2]
		}
	}
	return all
}

// isLackedBy reports whether the installed version of an update lacks a fix.
func (f fixes) isLackedBy(u Update) bool {
	return slices.ContainsFunc([]string{u.Name, u.Name + "." + u.Arch}, func(name string) bool {
		fixed, ok := f[name]
		return ok && sections.RPM.Compare(u.From, fixed) < 0
	})
}

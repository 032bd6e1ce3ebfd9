// Package inventory defines what an agent reports of its machine: sections of named items, and their differences.
// DESIGN.md describes the way from a look to an answer.
package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The sections.
const (
	Packages = "packages"
	Updates  = "updates"
	Reboot   = "reboot"
	Kernel   = "kernel"
	Services = "services"
	Ports    = "ports"
	Users    = "users"
	Keys     = "keys"
	Files    = "files"

	Sources    = "sources"
	Unfinished = "unfinished"
	Lists      = "lists"
	Security   = "security"
)

// The items of Lists.
const (
	ListsDate   = "date"   // Its value is the day of the package lists, in UTC.
	ListsFrozen = "frozen" // It exists if the repositories are those of one release, and get no updates.
)

// UnfinishedMark follows a version in Packages and Sources if the package is only partly installed.
const UnfinishedMark = "(unfinished)"

// OldLists is the age at which package lists get a warning. Security archives publish more often.
const OldLists = 7 * 24 * time.Hour

// Sections lists all sections.
func Sections() []string {
	return []string{
		Packages, Updates, Reboot, Kernel, Services, Ports, Users, Keys, Files, Sources, Unfinished, Lists, Security,
	}
}

// IsPackageDetail reports whether a section says more about Packages or Updates.
func IsPackageDetail(section string) bool {
	return section == Sources || section == Unfinished || section == Lists || section == Security
}

// DependsOnLists reports whether a section is only as current as the machine's package lists.
func DependsOnLists(section string) bool { return section == Updates || section == Security }

// HasVersions reports whether each value of a section is a list of versions.
func HasVersions(section string) bool {
	return section == Packages || section == Sources || DependsOnLists(section)
}

// CheckSections returns an error that lists the sections if one of names is none.
func CheckSections(names ...string) error {
	for _, name := range names {
		if !slices.Contains(Sections(), name) {
			return fmt.Errorf("%.40q is not an inventory section; available: %s", name, strings.Join(Sections(), ", "))
		}
	}
	return nil
}

// ErrUnsettled is the error of a source that an order is still changing. The agent looks again later.
var ErrUnsettled = errors.New("a running job is still changing this section")

// LastingError is the error of a source that would fail again until its stamp changes. The agent does not retry it.
type LastingError string

func (e LastingError) Error() string { return string(e) }

// Source reads one section on a machine. Its functions are never called at the same time.
type Source struct {
	Section string
	// Stamp returns a text that changes whenever the section may have. If it is nil, each look reads the section.
	Stamp func() string
	// Read returns the values by name.
	Read func(context.Context) (map[string]string, error)
	// Slow says that no order may wait for Read.
	Slow bool
}

package packages

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	sections "dominion/internal/machine/inventory"
)

// dnf and zypper touch these files of a repository whenever they find its list current.
var (
	dnfLists    = []string{"/var/cache/dnf/*/repodata/*primary*", "/var/cache/libdnf5/*/repodata/*primary*"}
	zypperLists = []string{zypperCache + "*/repodata/repomd.xml", zypperCache + "*/content"}
)

const zypperCache = "/var/cache/zypp/raw/"

// listState says how far the package lists of a machine can be believed.
type listState struct {
	date     time.Time // date is zero if no list was found.
	isFrozen bool      // isFrozen reports whether the repositories are those of one release, and get no updates.
}

func (m machine) globLists(patterns ...string) (files []string) {
	for _, pattern := range patterns {
		found, _ := filepath.Glob(m.root + pattern) // The patterns are valid.
		files = append(files, found...)
	}
	return files
}

func findNewestTime(files []string) (newest time.Time) {
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.ModTime().After(newest) {
			newest = info.ModTime()
		}
	}
	return newest
}

// findOldestRepo takes the files of each repository, so that one which answers cannot hide one which does not.
func findOldestRepo(repos [][]string) (oldest time.Time) {
	for _, files := range repos {
		if t := findNewestTime(files); !t.IsZero() && (oldest.IsZero() || t.Before(oldest)) {
			oldest = t
		}
	}
	return oldest
}

// listEnabledRepos reads the files in which dnf or zypper define their repositories.
func (m machine) listEnabledRepos(patterns ...string) (names []string) {
	for _, file := range m.globLists(patterns...) {
		text, _ := os.ReadFile(file) // The manager reports a file that cannot be read.
		names = append(names, parseEnabledRepos(string(text))...)
	}
	return names
}

// parseEnabledRepos returns the aliases of the enabled sections of a .repo file.
func parseEnabledRepos(text string) (aliases []string) {
	var alias string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		key, value, _ := strings.Cut(strings.ToLower(strings.ReplaceAll(line, " ", "")), "=")
		switch {
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			alias = strings.TrimSpace(line[1 : len(line)-1])
			aliases = append(aliases, alias)
		case key == "enabled" && slices.Contains([]string{"0", "no", "false", "off", "never"}, value):
			aliases = slices.DeleteFunc(aliases, func(other string) bool { return other == alias })
		}
	}
	return aliases
}

// formatDate returns the day of the lists, or "".
func (l listState) formatDate() string {
	if l.date.IsZero() {
		return ""
	}
	return l.date.UTC().Format(time.DateOnly)
}

const (
	noLists = "apt has no package lists; use refresh=true to fetch them"
	frozen  = "Amazon Linux keeps this machine at one release, which gets no updates; to use the newest release, " +
		"specify releasever=latest, or put latest in /etc/dnf/vars/releasever"
)

// describeAge returns a warning if the lists are missing or old. The manager itself finds no updates then. dnf and
// zypper fetch missing lists themselves.
func (l listState) describeAge(manager string) string {
	switch {
	case l.date.IsZero() && manager == "apt":
		return noLists
	case !l.date.IsZero() && time.Since(l.date) > sections.OldLists:
		return manager + " has package lists from " + l.formatDate() + "; use refresh=true to update them"
	}
	return ""
}

func (m machine) isAmazonLinux() bool { return m.matchRelease(`(?m)^ID=["']?amzn["']?$`) }

func (m machine) isSUSE() bool { return m.matchRelease(`(?m)^ID(_LIKE)?=.*suse`) }

func (m machine) matchRelease(pattern string) bool {
	release, _ := os.ReadFile(m.root + "/etc/os-release") // Both systems have it.
	return regexp.MustCompile(pattern).Match(release)
}

// releaseFiles can hold dnf's variable releasever. The last one wins.
var releaseFiles = []string{"/etc/yum/vars/releasever", "/etc/dnf/vars/releasever"}

// isFrozen follows "Deterministic upgrades" in the guide of Amazon Linux 2023. A call that names a release has
// chosen it.
func (m machine) isFrozen() bool {
	if m.releasever != "" || !m.isAmazonLinux() {
		return false
	}

	var release string
	for _, file := range releaseFiles {
		if text, err := os.ReadFile(m.root + file); err == nil {
			release = strings.TrimSpace(string(text))
		}
	}
	return release != "latest"
}

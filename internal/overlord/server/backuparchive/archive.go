// Package backuparchive makes, verifies and restores the archive of an overlord.
//
// An archive is a tar file, compressed with gzip, and perhaps encrypted with age. Its entries come in this order:
//
//	manifest.json   the Manifest
//	overlord.yaml   the configuration, if there is one
//	state/…         files of the state directory; store.db is a snapshot of either engine
//	files/…         files from elsewhere, by their absolute paths
//	digest          SHA-256 in hex of the name, type, mode, link target and content of all entries before it
//
// The digest and gzip's checksum find damage, not forgery. An archive has hooks and keys, so whoever can write one
// can become root where it is restored.
package backuparchive

import (
	"archive/tar"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/overlord/shared/statedir"
)

// format grows when an older program would restore an archive wrongly.
const format = 1

// Names in an archive.
const (
	entryManifest = "manifest.json"
	entryConfig   = "overlord.yaml"
	entryDigest   = "digest"
	belowState    = "state/"
	belowFiles    = "files/"
	entryStore    = belowState + statedir.Store
)

// Limits of an archive.
const (
	maxManifest = 4 << 20 // bytes
	maxEntries  = 200_000
	maxBytes    = 1 << 50
	maxName     = 2048    // bytes of a name, and of a link's target
	maxGrowth   = 4 << 20 // bytes that files may gain between the manifest and their entries
)

// ErrArchive is wrapped by the error about a file that is no archive, or a damaged one.
var ErrArchive = errors.New("not a valid backup")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrArchive, fmt.Sprintf(format, args...))
}

// The roles of the host that made an archive.
const (
	RoleOverlord = "overlord"     // It has the root key.
	RoleSub      = "sub-overlord" // It has a parent.
	RoleStandby  = "standby host" // It has joined another host, and lacks the root key.
)

// Manifest describes an archive.
type Manifest struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // It is the version of the program that made the archive.
	Time    time.Time `json:"time"`    // Every change that was confirmed before it is in the archive.
	Host    string    `json:"host"`
	Identity

	State      string            `json:"state"`                 // It is the path of the state directory.
	Config     string            `json:"config,omitempty"`      // It is the path of the configuration.
	Policy     string            `json:"policy,omitempty"`      // It is the path of the policy, if the archive has one.
	Store      string            `json:"store,omitempty"`       // It is a URL, or empty for SQLite.
	StoreFiles map[string]string `json:"store_files,omitempty"` // See pgurl.FilesOf.
	Paths      []string          `json:"paths"`                 // They are the files and folders below files/.
	LeftOut    []Omission        `json:"left_out"`

	// AuditProblem is the fault that the audit log had when the backup was made. Any other fault is damage.
	AuditProblem string `json:"audit_problem,omitempty"`

	Entries int   `json:"entries"` // Manifest and digest do not count.
	Bytes   int64 `json:"bytes"`   // It is the size of these entries, up to maxGrowth.
}

// Omission is something that an archive or a host lacks.
type Omission struct {
	Path string `json:"path"`
	Why  string `json:"why"`
}

// check validates the fields that say where a restore writes, and how much.
func (m *Manifest) check() error {
	if m.Format < 1 || m.Entries < 0 || m.Entries > maxEntries || m.Bytes < 0 || m.Bytes > maxBytes {
		return damaged("its manifest has values out of range (format %d, %d entries, %d bytes)",
			m.Format, m.Entries, m.Bytes)
	}
	paths := append([]string{m.State}, m.Paths...)
	if m.Config != "" {
		paths = append(paths, m.Config)
	}
	for _, p := range paths {
		if rest, absolute := strings.CutPrefix(p, "/"); !absolute || !isPlainName(rest) {
			return damaged("its manifest contains the invalid path %.200q", p)
		}
	}
	for _, p := range m.StoreFiles {
		if !m.covers(p) {
			return damaged("its manifest contains the invalid path %.200q", p)
		}
	}
	return nil
}

// covers reports whether an absolute path is one of Paths, or below one.
func (m *Manifest) covers(p string) bool {
	return path.Clean(p) == p && slices.ContainsFunc(m.Paths, func(top string) bool { return isWithin(p, top) })
}

// isPlainName reports whether a relative path is clean and leads downwards. It need not be UTF-8.
func isPlainName(name string) bool {
	return len(name) <= maxName && name != "." && !strings.Contains(name, "\x00") &&
		fs.ValidPath(strings.ToValidUTF8(name, "?"))
}

// isWithin reports whether a clean path is top, or below it.
func isWithin(p, top string) bool { return p == top || strings.HasPrefix(p, top+"/") }

// hashHeader adds what a restore uses of a header to the digest.
func hashHeader(digest hash.Hash, h *tar.Header) {
	fmt.Fprintf(digest, "%q %c %o %q %d\n", h.Name, h.Typeflag, h.Mode, h.Linkname, h.Size)
}

package callargs

import (
	"io/fs"
	"slices"
	"strconv"

	"dominion/blob"
	"dominion/internal/sys/closedfile"
)

// UnknownMode is the argument new_mode for content whose source has no mode, and so may be a secret.
const UnknownMode = "unknown"

// IsClosedMode reports whether the argument mode is an octal mode that keeps some users from reading a file.
func IsClosedMode(text string) bool {
	mode, err := strconv.ParseUint(text, 8, 12)
	return err == nil && closedfile.HasClosedMode(fs.FileMode(mode))
}

// HasClosedEntry reports whether a file or directory of a copy is closed in its source.
func HasClosedEntry(m *blob.Manifest) bool {
	return slices.ContainsFunc(m.Entries, func(e blob.Entry) bool {
		switch e.Type {
		case blob.File:
			return closedfile.HasClosedMode(fs.FileMode(e.Mode))
		case blob.Dir:
			return closedfile.HasClosedMode(fs.FileMode(e.Mode) | fs.ModeDir)
		}
		return false
	})
}

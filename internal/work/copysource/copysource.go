// Package copysource decides what a copy of local files means: where it goes, which files it takes, and whether it may
// delete. The command copy and the copy step both use it.
package copysource

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"dominion/internal/text/filepattern"
	"dominion/internal/work/callargs"
)

// ErrOtherName says that a copy would delete without a limit in a directory that is not named like its source. Users of
// rsync expect the files of "site" to go into /var/www/site, not to replace all sites in /var/www.
var ErrOtherName = errors.New("has a different name than the source")

// Resolve returns the path of a copy on the machine. in has the path as it was typed, and the patterns in Spare.
// If the error wraps ErrOtherName, all else is in order, and the caller may go on with the operator's consent.
func Resolve(from string, in callargs.PutIn) (to string, _ error) {
	whole, err := filepath.Abs(from)
	if err != nil {
		return "", err
	}
	to, name := in.Path, filepath.Base(whole)
	if strings.HasSuffix(to, "/") {
		to = path.Join(to, name)
	}
	if !in.Delete {
		return to, nil
	}

	if info, err := os.Stat(from); err == nil && !info.IsDir() { // Walk reports a source that is missing.
		return "", fmt.Errorf("deleting requires a directory as the source, but %s is not a directory", from)
	}
	if err := filepattern.CheckSpared(in.Spare, whole, to); err != nil {
		return "", fmt.Errorf("the pattern %w", err)
	}
	if in.MaxDelete == "" && name != path.Base(path.Clean(to)) {
		return to, fmt.Errorf("this deletes everything that is not in %s from %s, which %w", from, to, ErrOtherName)
	}
	return to, nil
}

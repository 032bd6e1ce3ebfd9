package filepattern

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"unicode"

	"dominion/internal/text/shellword"
)

// CheckSpared refuses valid patterns that were most likely meant otherwise, because a copy would delete the files that
// they miss. source is the absolute path of the local directory, and to that on the machine.
func CheckSpared(patterns []string, source, to string) error {
	for _, pattern := range patterns {
		for _, separator := range []string{",", ";", "|"} {
			if strings.Contains(strings.ReplaceAll(pattern, "["+separator+"]", ""), separator) {
				return fmt.Errorf("%s is one pattern, not a list; specify each pattern separately, or use [%s] to "+
					"match that character",
					shellword.Quote(pattern), separator)
			}
		}
		if strings.ContainsFunc(strings.ReplaceAll(pattern, "[ ]", ""), unicode.IsSpace) {
			return fmt.Errorf("%q contains white space; specify each pattern separately, or use [ ] to match a space",
				pattern)
		}

		name := filepath.Base(source)
		for _, start := range []string{to, source, "/" + name, name} {
			first, _, _ := strings.Cut(strings.TrimPrefix(start, "/"), "/")
			if _, err := os.Lstat(filepath.Join(source, first)); err == nil { // The pattern can match as it is.
				continue
			}
			if err := CheckStart(pattern, start); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckStart refuses a pattern that begins with the path of the directory below which it applies.
func CheckStart(pattern, dir string) error {
	rest, found := strings.CutPrefix(pattern, path.Clean(dir)+"/")
	if !found || rest == "" {
		return nil
	}
	return fmt.Errorf("%s would match nothing, because patterns are relative to the directory; use %s, or %s if the "+
		"directory really contains that path", shellword.Quote(pattern), shellword.Quote("/"+rest),
		shellword.Quote("**/"+strings.TrimPrefix(pattern, "/")))
}

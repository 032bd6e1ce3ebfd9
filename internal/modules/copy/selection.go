package copy

import (
	"errors"
	"io/fs"
	"path"
	"strings"

	"dominion/call"
	"dominion/internal/sys/place"
	"dominion/internal/text/filepattern"
)

// Selection says which files below its path a fetch asks for. Machine and receiver apply the same one. The zero value
// has all files.
type Selection struct {
	name     string // name is the last part of the fetch's path.
	pattern  string
	glob     *filepattern.Glob
	excludes filepattern.Excludes
}

// NewSelection reads the path and the patterns of a fetch.
func NewSelection(from, match string, exclude []string) (s Selection, err error) {
	s.name, s.pattern = path.Base(from), match
	if s.excludes, err = filepattern.ParseExcludes(exclude); err != nil {
		return Selection{}, err
	}
	if match != "" {
		s.glob, err = filepattern.ParseGlob(match)
	}
	return s, err
}

// IsLiteral reports whether a path is the pattern itself, taken as a name, or lies below it.
func (s Selection) IsLiteral(name string) bool {
	return s.pattern != "" && strings.HasPrefix(name+"/", s.pattern+"/")
}

// Admits reports whether the fetch has asked for the path of a frame.
func (s Selection) Admits(name string, isDir bool) bool {
	if name == "." {
		return s.glob == nil && (isDir || !s.excludes.Match(s.name, false))
	}
	isWanted, _ := s.match(name)
	return isWanted && !s.excludes.Covers(name, isDir)
}

// judge is Admits for a walk, which has not entered an excluded directory. mayLead is true for a path that is not
// wanted itself, although something below it may be.
func (s Selection) judge(name string, isDir bool) (isWanted, mayLead bool) {
	if s.excludes.Match(name, isDir) {
		return false, false
	}
	return s.match(name)
}

func (s Selection) match(name string) (isWanted, mayLead bool) {
	if s.glob == nil || s.IsLiteral(name) {
		return true, false
	}
	return s.glob.Match(name)
}

// findLiteral returns the file whose name is the pattern itself, or nil. A policy has judged only the directory, so no
// link may lead out of it.
func (s Selection) findLiteral(dir *place.Place) (*place.Place, error) {
	if s.pattern == "" {
		return nil, nil
	}
	whole := path.Join(dir.Path(), s.pattern)
	at, err := place.Follow(whole)
	if err != nil {
		return nil, nil // Then the pattern is no name.
	}

	if at.Path() != whole {
		at.Close()
		return nil, call.Errorf(call.Denied, "the path %s contains a symbolic link, which is not followed when the "+
			"path has wildcards", printable(whole))
	}
	if _, err := at.Lstat(); errors.Is(err, fs.ErrNotExist) {
		at.Close()
		return nil, nil
	}
	return at, nil
}

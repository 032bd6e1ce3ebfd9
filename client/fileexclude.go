package client

import (
	"io/fs"
	"path/filepath"
	"slices"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/filepattern"
)

// sourceGaps records what Send has not taken from its source.
type sourceGaps struct {
	top        string
	patterns   []string // patterns are those of SendOptions.Exclude.
	excludes   filepattern.Excludes
	unreadable int
	hasFiles   bool // hasFiles reports whether a directory has a file or a link that was taken.
}

// walkSource is filepath.WalkDir without the excluded files. It opens no excluded directory.
func (s *sender) walkSource(top string, visit fs.WalkDirFunc) (err error) {
	gaps := &s.out.gaps
	gaps.top, gaps.patterns = top, slices.Clone(s.opt.Exclude)
	if gaps.excludes, err = filepattern.ParseExcludes(gaps.patterns); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}

	err = filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || len(gaps.excludes) == 0:
		case name == top:
			if !d.IsDir() && gaps.excludes.Match(d.Name(), false) {
				return call.Errorf(call.Invalid, "%s is excluded, so there is nothing to copy", top)
			}
		case !gaps.excludes.Match(gaps.locate(name), d.IsDir()):
		case d.IsDir():
			return fs.SkipDir
		default:
			return nil
		}
		return visit(name, d, err)
	})
	gaps.hasFiles = slices.ContainsFunc(s.m.Entries, func(e blob.Entry) bool {
		return e.Type != blob.Dir && e.Path != "."
	})
	return err
}

// locate returns a path of the walk as the manifest has it.
func (g *sourceGaps) locate(name string) string {
	below, _ := filepath.Rel(g.top, name) // The walk has joined the two.
	return filepath.ToSlash(below)
}

// SparePatterns returns the field spare for a copy.put with delete. The patterns cover all that the source has, or may
// have, and that was not sent. It fails if the machines must not delete: the source is no directory, has no files, or
// could not be read completely.
func (s *Sent) SparePatterns() ([]string, error) {
	switch g := &s.gaps; {
	case g.unreadable > 0:
		return nil, call.Errorf(call.Invalid, "%s could not be read completely", g.top)
	case !g.hasFiles:
		return nil, call.Errorf(call.Invalid, "%s has no files to copy, so the destination would be emptied", g.top)
	}

	patterns := slices.Clone(s.gaps.patterns)
	for _, name := range s.LeftOut {
		patterns = append(patterns, filepattern.QuoteExclude(s.gaps.locate(name)))
	}
	if _, err := filepattern.ParseExcludes(patterns); err != nil {
		return nil, call.Errorf(call.Invalid,
			"protect the devices, sockets and FIFOs of %s from deletion: %v", s.gaps.top, err)
	}
	return patterns, nil
}

package client

import (
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/filepattern"
	"dominion/internal/work/copysource"
)

// walkedTree is the source of Send.
type walkedTree struct {
	copysource.Tree
	hasGaps bool // hasGaps reports whether a file could not be read.
}

// walk makes the manifest, without digests.
func (s *sender) walk(top string) error { return s.walkBelow(".", top) }

// walkSiblings makes the manifest of a directory that has first and SendOptions.Siblings.
func (s *sender) walkSiblings(first string) error {
	excludes, _ := filepattern.ParseExcludes(s.opt.Exclude) // The walk reports the error.
	sources := make(map[string]string)
	for _, source := range append([]string{first}, s.opt.Siblings...) {
		whole, _ := filepath.Abs(source) // Stat fails then too.
		info, err := os.Stat(source)
		name := filepath.Base(whole)
		switch {
		case err != nil:
			return err
		case sources[name] != "":
			return call.Errorf(call.Invalid, "%s and %s have the same name, so one would replace the other",
				sources[name], source)
		case !excludes.Match(name, info.IsDir()):
			sources[name] = source
		}
	}

	s.m.Entries = []blob.Entry{{Path: ".", Type: blob.Dir, Mode: 0o755}}
	s.paths = []string{first}
	for _, name := range slices.SortedFunc(maps.Keys(sources), blob.Compare) {
		if err := s.walkBelow(name, sources[name]); err != nil {
			return err
		}
	}
	for _, e := range s.m.Entries {
		s.m.Entries[0].Mtime = max(s.m.Entries[0].Mtime, e.Mtime)
	}
	return nil
}

// walkBelow adds a file or a directory to the manifest, at a path.
func (s *sender) walkBelow(at, top string) error {
	tree := copysource.Tree{Top: top, Exclude: slices.Clone(s.opt.Exclude), Unreadable: s.unreadable}
	err := tree.Walk(func(path string, e blob.Entry, info fs.FileInfo) error {
		if at != "." {
			e.Path = strings.TrimSuffix(at+"/"+e.Path, "/.")
		}
		if s.opt.Owner && e.Type != blob.Link {
			s.setOwner(&e, info)
		}
		s.m.Entries, s.paths, s.all = append(s.m.Entries, e), append(s.paths, path), s.all+e.Size
		if len(s.paths) > blob.MaxEntries {
			return call.Errorf(call.Invalid, "%s has more than %d files", top, blob.MaxEntries)
		}
		return nil
	})
	s.out.tree.Tree = tree
	s.out.LeftOut = append(s.out.LeftOut, tree.LeftOut...)
	return err
}

// setOwner gives an entry the owner of its file, and the setuid and setgid bits.
func (s *sender) setOwner(e *blob.Entry, info fs.FileInfo) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return
	}
	e.Mode |= uint32(st.Mode) & (syscall.S_ISUID | syscall.S_ISGID)
	if e.Owner = s.owners[[2]uint32{st.Uid, st.Gid}]; e.Owner != nil {
		return
	}
	e.Owner = &blob.Owner{UID: st.Uid, GID: st.Gid}
	s.owners[[2]uint32{st.Uid, st.Gid}] = e.Owner
	if u, err := user.LookupId(strconv.FormatUint(uint64(st.Uid), 10)); err == nil && len(u.Username) <= 64 {
		e.Owner.User = u.Username
	}
	if g, err := user.LookupGroupId(strconv.FormatUint(uint64(st.Gid), 10)); err == nil && len(g.Name) <= 64 {
		e.Owner.Group = g.Name
	}
}

// SparePatterns returns the field spare for a copy.put with delete. The patterns cover all that the source has, or may
// have, and that was not sent. It fails if the machines must not delete: the source is no directory, has no files, or
// could not be read completely.
func (s *Sent) SparePatterns() ([]string, error) {
	if s.tree.hasGaps {
		return nil, call.Errorf(call.Invalid, "%s could not be read completely", s.tree.Top)
	}
	return s.tree.ListSpared()
}

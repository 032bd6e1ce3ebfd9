package modules

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

// filetracker is the module track in Func's shape.
func filetracker() funcd.Module {
	flag := func(name, doc string, value int) funcd.Arg {
		return funcd.Arg{Name: name, Type: "boolean", Optional: true, Default: value == 1, Doc: doc}
	}
	return funcd.Module{
		Name: "filetracker", Version: "0.0.1", APIVersion: "0.0.2", Doc: "Watches files.",
		Methods: []funcd.Method{
			{
				Name: "track", Doc: "Watches files.", Effect: module.Change, Timeout: 10 * time.Minute,
				Args: []funcd.Arg{
					{Name: "names", Type: "list", Doc: "paths and globs; globs match the files that exist now"},
					flag("full_scan", "show contents, too", 0),
					flag("recursive", "include the content of directories", 0), flag("files_only", "no directories", 0),
				},
				Run: track,
			},
			{
				Name: "untrack", Doc: "Stops watching files.", Effect: module.Change, Args: []funcd.Arg{{Name: "globs", Type: "list", Doc: "watched paths, and globs"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					return 1, env.Call(ctx, "track.remove", map[string]any{"paths": funcd.Args(args).Texts(0)}, nil)
				},
			},
			{
				Name: "inventory", Doc: "Shows the files that are watched.", Effect: module.Read, Timeout: 10 * time.Minute,
				Args: []funcd.Arg{flag("flatten", "return text instead of lists", 1), flag("checksum_enabled", "with MD5 digests", 1)}, Run: trackedFiles,
			},
			{
				Name: "grep", Doc: "Returns the watched files that contain a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					all, err := findTracked(ctx, env, false)
					var lines []any
					for _, f := range all {
						lines = append(lines, xmlrpc.Text(f.line()))
					}
					return grepped(funcd.Args(args).Text(0, ""), "filetracker", map[string][]any{"inventory": lines}), err
				},
			},
		},
	}
}

func track(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	var paths []string
	for _, name := range a.Texts(0) {
		found, err := expand(ctx, env, name)
		if err != nil {
			return nil, err
		}
		paths = append(paths, found...)
	}
	if len(paths) == 0 {
		return 1, nil
	}
	return 1, env.Call(ctx, "track.add", map[string]any{"paths": paths, "keep": a.Bool(1, false), "recursive": a.Bool(2, false), "files_only": a.Bool(3, false)}, nil)
}

// expand returns the current matches of a glob. A plain path matches itself.
func expand(ctx context.Context, env *funcd.Env, glob string) ([]string, error) {
	if !strings.HasPrefix(glob, "/") {
		return nil, funcd.Raise("%q is not an absolute path", glob)
	}
	paths := []string{"/"}
	for part := range strings.SplitSeq(strings.Trim(path.Clean(glob), "/"), "/") {
		var next []string
		for _, dir := range paths {
			if !strings.ContainsAny(part, `*?[\`) {
				next = append(next, path.Join(dir, part))
				continue
			}
			inner, err := listDir(ctx, env, dir, part)
			if err != nil && len(paths) == 1 && !isAbsent(dir) {
				return nil, err
			}
			for _, name := range inner { // an unreadable directory among several has no matches
				next = append(next, path.Join(dir, name))
			}
		}
		paths = next
	}
	return paths, nil
}

// isAbsent reports whether there is no directory of this name. A glob below it then has no matches.
func isAbsent(dir string) bool {
	info, err := os.Stat(dir)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || err == nil && !info.IsDir()
}

func listDir(ctx context.Context, env *funcd.Env, dir, match string) ([]string, error) {
	var out struct {
		Entries []struct{ Name string }
		More    bool
	}
	var names []string
	for after := ""; ; {
		if err := env.Call(ctx, "file.list", map[string]any{"path": dir, "match": match, "after": after, "limit": 2000}, &out); err != nil {
			return names, err
		}
		for _, e := range out.Entries {
			names = append(names, e.Name)
			after = e.Name
		}
		if !out.More || len(out.Entries) == 0 {
			return names, nil
		}
		out.Entries, out.More = nil, false
	}
}

// tracked is a file that is watched.
type tracked struct {
	Path, Kind, Mode string
	UID, GID         int64
	Modified         time.Time

	gone    bool
	full    bool // its content is shown
	hash    string
	data    any
	entries []string // of a directory
}

// findTracked lists the watched files, sorted by path.
func findTracked(ctx context.Context, env *funcd.Env, hash bool) ([]tracked, error) {
	var out struct {
		Watches []struct {
			Path            string
			Recursive, Keep bool
		}
		Files   []tracked
		Missing []string
		Cut     int
	}
	if err := env.Call(ctx, "track.list", map[string]any{"digests": false}, &out); err != nil {
		return nil, err
	}
	if out.Cut > 0 {
		return nil, funcd.Raise("too many files for one response; use track.check to see the changes")
	}
	for i := range out.Files {
		f := &out.Files[i]
		f.hash = "N/A"
		for _, w := range out.Watches {
			f.full = f.full || w.Keep && (w.Path == f.Path || w.Recursive && strings.HasPrefix(f.Path, w.Path+"/"))
		}
		if f.Kind == "file" && hash {
			var sum struct{ Digest string }
			if env.Call(ctx, "file.checksum", map[string]any{"path": f.Path, "algorithm": "md5"}, &sum) == nil {
				f.hash = sum.Digest
			} else if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
		}
	}
	for _, name := range out.Missing {
		out.Files = append(out.Files, tracked{Path: name, gone: true})
	}
	slices.SortFunc(out.Files, func(a, b tracked) int { return strings.Compare(a.Path, b.Path) })
	return out.Files, nil
}

// mode is st_mode of stat(2).
func (f tracked) mode() int {
	n, err := strconv.ParseUint(f.Mode, 8, 16)
	if err != nil {
		return 0
	}
	return int(n) | map[string]int{"fifo": 0o10000, "device": 0o20000, "directory": 0o40000, "file": 0o100000, "link": 0o120000, "socket": 0o140000}[f.Kind]
}

func (f tracked) line() string {
	if f.gone {
		return f.Path + ": does not exist"
	}
	return fmt.Sprintf("%s:  mode=%d  mtime=%d  uid=%d  gid=%d  md5sum=%s", f.Path, f.mode(), f.Modified.Unix(), f.UID, f.GID, f.hash)
}

func trackedFiles(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	files, err := findTracked(ctx, env, a.Bool(1, true))
	if err != nil {
		return nil, err
	}
	var text strings.Builder
	rows := []any{}
	for _, f := range files {
		f.open(ctx, env)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if a.Bool(0, true) {
			text.WriteString(f.block())
		} else if !f.gone {
			rows = append(rows, f.row())
		}
	}
	if a.Bool(0, true) {
		return xmlrpc.Text(text.String()), nil
	}
	return rows, nil
}

// open reads a directory's entries, or up to 512 KiB of a file whose content is shown. A missing or
// unreadable file shows nothing.
func (f *tracked) open(ctx context.Context, env *funcd.Env) {
	switch {
	case f.Kind == "directory":
		f.entries, _ = listDir(ctx, env, f.Path, "")
	case f.Kind == "file" && f.full:
		var content struct{ Content module.Bytes }
		_ = env.Call(ctx, "file.read", map[string]any{"path": f.Path, "limit": 512 << 10}, &content)
		f.data = xmlrpc.Text(string(content.Content))
	}
}

func (f tracked) block() string {
	s := f.line() + "\n"
	switch data := f.data.(type) {
	case string:
		s += "*** DATA ***\n" + data + "\n*** END DATA ***\n"
	case []byte:
		s += "*** DATA ***\n" + strings.ToValidUTF8(string(data), "\ufffd") + "\n*** END DATA ***\n"
	}
	if f.Kind == "directory" {
		s += "*** FILES ***\n"
		for _, name := range f.entries {
			s += name + "\n"
		}
		s += "*** END FILES ***\n"
	}
	return s
}

func (f tracked) row() []any {
	row := []any{xmlrpc.Text(f.Path), f.mode(), int(f.Modified.Unix()), xmlrpc.Whole(f.UID), xmlrpc.Whole(f.GID), f.hash}
	if f.data != nil {
		row = append(row, f.data)
	}
	if f.Kind == "directory" {
		row = append(row, map[string]any{"files": plainList(f.entries)})
	}
	return row
}

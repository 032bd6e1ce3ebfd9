package file

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/sys/names"
	"dominion/internal/sys/place"
	"dominion/internal/text/phrase"
	"dominion/module"
)

// Info is the metadata of a directory entry.
type Info struct {
	Kind     string    `json:"kind" doc:"file, directory, link, fifo, socket or device"`
	Size     int64     `json:"size" doc:"bytes"`
	Mode     string    `json:"mode" doc:"permissions in octal, four digits"`
	User     string    `json:"user" doc:"owner; the uid if it has no name"`
	Group    string    `json:"group" doc:"group; the gid if it has no name"`
	UID      uint32    `json:"uid" doc:"uid of the owner"`
	GID      uint32    `json:"gid" doc:"gid of the group"`
	Modified time.Time `json:"modified" doc:"when its content was last changed"`
	Links    uint64    `json:"links" doc:"number of hard links"`
	Target   string    `json:"target,omitempty" doc:"the target of a symbolic link"`
}

var kinds = map[fs.FileMode]string{0: "file", fs.ModeDir: "directory", fs.ModeSymlink: "link", fs.ModeNamedPipe: "fifo", fs.ModeSocket: "socket"}

func describe(info fs.FileInfo) Info {
	st := info.Sys().(*syscall.Stat_t)
	kind, ok := kinds[info.Mode().Type()]
	if !ok {
		kind = "device"
	}
	return Info{
		Kind: kind, Size: info.Size(), Mode: octal(info.Mode()), UID: st.Uid, GID: st.Gid,
		Modified: info.ModTime().UTC(), Links: uint64(st.Nlink),
	}
}

type statIn struct {
	Path   string `json:"path" doc:"its absolute path" required:"true" max:"4095"`
	Follow bool   `json:"follow" doc:"if path is a symbolic link that may be followed, show the metadata of its target"`
}

// Stat is the answer of stat.
type Stat struct {
	Exists bool   `json:"exists" doc:"whether the path exists"`
	Path   string `json:"path,omitempty" doc:"the path, with links resolved"`
	Info   *Info  `json:"info,omitempty" doc:"its metadata"`
}

func stat(ctx context.Context, env *module.Env, in statIn) (Stat, error) {
	open := place.Open
	if in.Follow {
		open = place.Follow
	}
	p, err := open(in.Path)
	if missing(err) {
		return Stat{}, nil
	}
	if err != nil {
		return Stat{}, err
	}
	defer p.Close()
	fi, err := p.Lstat()
	if missing(err) {
		return Stat{}, nil
	}
	if err != nil {
		return Stat{}, err
	}
	info := describe(fi)
	if info.Kind == "link" {
		if info.Target, err = p.Dir.Readlink(p.Base); err != nil {
			return Stat{}, err
		}
		info.Target = text(info.Target)
	}
	n := names.Learn(ctx, env, []uint32{info.UID}, []uint32{info.GID})
	info.User, info.Group = n.User(info.UID), n.Group(info.GID)
	return Stat{Exists: true, Path: text(p.Path()), Info: &info}, nil
}

// text replaces invalid UTF-8 in a name, so that an answer can carry it.
func text(s string) string { return strings.ToValidUTF8(s, string(utf8.RuneError)) }

type listIn struct {
	Path  string `json:"path" doc:"absolute path of the directory" required:"true" max:"4095"`
	Match string `json:"match" doc:"only names that match this glob, with *, ? and [a-z]" max:"255"`
	After string `json:"after" doc:"for paging: list only names that sort after this one" max:"255"`
	Limit int    `json:"limit" doc:"maximum number of entries" default:"500" min:"1" max:"2000"`
}

// Entry is one name in a directory.
type Entry struct {
	Name string `json:"name" doc:"its name"`
	Info
}

// List is the answer of list.
type List struct {
	Entries []Entry `json:"entries" doc:"the entries, by name"`
	More    bool    `json:"more,omitempty" doc:"whether more entries follow the last one listed"`
	Warning string  `json:"warning,omitempty" doc:"set if the list is cut"`
}

func list(ctx context.Context, env *module.Env, in listIn) (List, error) {
	if _, err := path.Match(in.Match, ""); err != nil {
		return List{}, call.Errorf(call.Invalid, "match %.60q: %v", in.Match, err)
	}
	p, err := place.Follow(in.Path)
	if err != nil {
		return List{}, err
	}
	defer p.Close()
	dir, err := p.Directory()
	if err != nil {
		return List{}, err
	}
	defer dir.Close()
	wanted, more, err := first(ctx, dir, in)
	if err != nil {
		return List{}, err
	}
	out := List{Entries: []Entry{}, More: more}
	size := 0
	for _, name := range wanted {
		e, err := entry(dir, name)
		if missing(err) {
			continue // removed in the meantime
		}
		if err != nil {
			return List{}, err
		}
		if size += 400 + 6*(len(e.Name)+len(e.Target)); size > maxAnswer {
			out.More = true
			break
		}
		out.Entries = append(out.Entries, e)
	}
	if out.More {
		out.Warning = phrase.CutList(len(out.Entries), "file", "to see the next, set after to the last name")
	}
	named(ctx, env, out.Entries)
	return out, nil
}

// first returns the first in.Limit matching names of a directory, sorted. It holds about twice that many
// in memory, plus one batch.
func first(ctx context.Context, dir *os.Root, in listIn) (found []string, more bool, err error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, false, err
	}
	defer f.Close()
	trim := func() {
		slices.Sort(found)
		if len(found) > in.Limit {
			found, more = found[:in.Limit], true
		}
	}
	for {
		batch, err := f.Readdirnames(1024)
		for _, name := range batch {
			if ok, _ := path.Match(in.Match, name); (ok || in.Match == "") && name > in.After {
				found = append(found, name)
			}
		}
		if len(found) > 2*in.Limit {
			trim()
		}
		if err == nil {
			err = context.Cause(ctx)
		}
		if errors.Is(err, io.EOF) {
			trim()
			return found, more, nil
		}
		if err != nil {
			return nil, false, err
		}
	}
}

func entry(dir *os.Root, name string) (Entry, error) {
	fi, err := dir.Lstat(name)
	if err != nil {
		return Entry{}, err
	}
	e := Entry{Name: text(name), Info: describe(fi)}
	if e.Kind == "link" {
		if e.Target, err = dir.Readlink(name); err != nil {
			return Entry{}, err
		}
		e.Target = text(e.Target)
	}
	return e, nil
}

// named fills in the names of users and groups.
func named(ctx context.Context, env *module.Env, entries []Entry) {
	var uids, gids []uint32
	for _, e := range entries {
		uids, gids = append(uids, e.UID), append(gids, e.GID)
	}
	n := names.Learn(ctx, env, uids, gids)
	for i := range entries {
		e := &entries[i]
		e.User, e.Group = n.User(e.UID), n.Group(e.GID)
	}
}

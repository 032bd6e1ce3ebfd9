package funccmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/cli"
	"dominion/internal/func/funcd"
	"dominion/target"
)

const (
	maxOldFile = 8 << 20 // bytes of the largest file of an old overlord that is read
	maxLeft    = 5000    // things left out that are told one by one
)

// importDoc is one thing of an old overlord, and what became of it.
type importDoc struct {
	What string `json:"what"` // machines, group, acl, map
	Name string `json:"name"`
	Did  string `json:"did"`
	Note string `json:"note,omitempty"`
}

// What became of something.
const (
	didFind  = "found"    // it takes a flag to do more
	didLeave = "left out" // the note says why
	didSkip  = "kept"     // what is here already stays
	didDo    = "imported"
	didWould = "would be imported"
)

// oldFunc is what the files of an overlord of Func and its certmaster say.
type oldFunc struct {
	machines []string          // that have a certificate, sorted
	spelt    map[string]string // how their files write them
	callers  map[string]string // CN-HASH as access lists have it, in lower case: the machine
	hashes   map[string]string // CN-HASH here, by machine, as far as it was asked for
	subs     []string          // machines that have others below them, sorted
	tree     delegation.Map
	groups   []oldGroup
	acls     []oldACL
	left     []importDoc
	more     int  // left out beyond maxLeft
	found    bool // there is something, be it of no use
}

type oldGroup struct {
	name    string
	members []string // sorted
}

// oldPlaces say where the files are: below root, or where a flag says.
type oldPlaces struct {
	root, certs, groups, acls, delegation string
}

// leave notes something that is not taken.
func (o *oldFunc) leave(what, name, why string, args ...any) {
	if len(o.left) == maxLeft {
		o.more++
		return
	}
	o.left = append(o.left, importDoc{what, name, didLeave, fmt.Sprintf(why, args...)})
}

// spot is a file or directory in a tree out of which no link leads.
type spot struct {
	tree *os.Root
	name string // slashes between its parts
	path string // for people
}

// spot finds a place: below the root, or where the flag says.
func (p oldPlaces) spot(flag, usual string) (spot, error) {
	dir, name := p.root, strings.TrimPrefix(path.Clean("/"+usual), "/")
	if flag != "" { // who names it means what it leads to
		real, err := filepath.EvalSymlinks(flag)
		if err != nil {
			return spot{path: flag}, err
		}
		dir, name = filepath.Dir(real), filepath.Base(real)
	}
	tree, err := os.OpenRoot(dir)
	if err != nil {
		return spot{path: dir}, err
	}
	return spot{tree, name, filepath.Join(dir, name)}, nil
}

// read returns a file, of the spot itself or below it. What would make us wait, such as a
// FIFO, is refused.
func (s spot) read(below string) ([]byte, error) {
	f, err := s.tree.OpenFile(path.Join(s.name, below), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(err, errors.New("it is no regular file"))
	}
	return cli.ReadLimited(f, maxOldFile)
}

// names returns the files of a directory that have an ending, sorted, without it.
func (s spot) names(ending string) ([]string, error) {
	entries, err := fs.ReadDir(s.tree.FS(), s.name)
	var out []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ending); ok && name != "" {
			out = append(out, name)
		}
	}
	return out, err
}

// oldPart is one of the places that are read.
type oldPart struct {
	what  string
	flag  string // that says where it is, such as --certs; empty: none does
	given string // what the flag says; empty: it was not given
	usual string
	extra bool // few have it
	read  func(spot) error
}

// readOldFunc reads everything that is there. What is missing or cannot be read is left
// out and named, but where a flag says that it is there.
func readOldFunc(p oldPlaces) (*oldFunc, error) {
	if info, err := os.Stat(p.root); err != nil || !info.IsDir() {
		return nil, cli.Usagef("%s is no directory", p.root)
	}
	o, site := newOldFunc(), p.site()
	certs := func(s spot) error { return o.readCerts(s, site.ending) }
	parts := []oldPart{{"machines", "--certs", p.certs, site.certs[0], false, certs}}
	if p.certs == "" {
		for _, dir := range site.certs[1:] {
			parts = append(parts, oldPart{"machines", "--certs", "", dir, true, certs})
		}
		for _, dir := range site.requests {
			parts = append(parts, oldPart{"machines", "", "", dir, true, o.readRequests})
		}
	}
	parts = append(parts, oldPart{"map", "--map", p.delegation, "var/lib/func/map", true, o.readMap})
	if p.groups == "" && site.database != "" {
		o.found = true
		o.leave("group", site.database, "Func had its groups in this database; write them to a file, and give that with --groups: sqlite3 %q %q >groups", site.database, groupsQuery)
	} else {
		parts = append(parts, oldPart{"group", "--groups", p.groups, "etc/func/groups", false, o.readGroups})
	}
	parts = append(parts, oldPart{"acl", "--acls", p.acls, "etc/func/minion-acl.d", false, o.readACLs})
	for _, part := range parts {
		if err := o.take(p, part); err != nil {
			return nil, err
		}
	}
	if !o.found {
		return nil, cli.Usagef("%s has nothing of an overlord of Func: no certificates in %s, no etc/func/groups, no etc/func/minion-acl.d", p.root, site.certs[0])
	}
	if o.more > 0 {
		o.left = append(o.left, importDoc{"more", cli.Plural(o.more, "thing"), didLeave, "mend some of those above to see them"})
	}
	return o, nil
}

func newOldFunc() *oldFunc {
	return &oldFunc{spelt: make(map[string]string), callers: make(map[string]string), hashes: make(map[string]string)}
}

// plainError leaves out the path, which is told.
func plainError(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// take reads one part.
func (o *oldFunc) take(p oldPlaces, part oldPart) error {
	s, err := p.spot(part.given, part.usual)
	if err == nil {
		err = part.read(s)
		s.tree.Close()
	}
	missing := errors.Is(err, fs.ErrNotExist)
	o.found = o.found || !missing
	why := plainError(err)
	switch {
	case err == nil, missing && part.extra && part.given == "":
	case part.given != "":
		return fmt.Errorf("read %s: %w", s.path, why)
	case part.flag == "":
		o.leave(part.what, s.path, "%v", why)
	default:
		o.leave(part.what, s.path, "%v; say with %s where it is", why, part.flag)
	}
	return nil
}

func (o *oldFunc) readMap(s spot) error {
	text, err := s.read("")
	if err != nil {
		return err
	}
	m, err := delegation.Parse(text)
	if err != nil {
		o.leave("map", s.path, "%v", err)
		return nil
	}
	o.tree = m
	for _, c := range m.Cuts {
		o.leave("map", s.path, "%s", c)
	}
	for _, n := range m.Self.Below {
		if len(n.Below) > 0 {
			o.subs = append(o.subs, n.Name)
		}
	}
	return nil
}

// readGroups takes the option host of each section. Entries are names and Func's globs,
// which stand for the machines that had certificates.
func (o *oldFunc) readGroups(s spot) error {
	text, err := s.read("")
	if err == nil {
		o.parseGroups(s.path, text)
	}
	return err
}

func (o *oldFunc) parseGroups(file string, text []byte) {
	options, problems := readINI(text)
	for _, p := range problems {
		o.leave("group", file, "%s", p)
	}
	groups := make(map[string][]string)
	for _, opt := range options {
		where := fmt.Sprintf("%s: line %d", opt.Section, opt.Line)
		name, err := target.GroupName(opt.Section)
		switch {
		case err != nil:
			o.leave("group", where, "%v; make it by another name: dominion group set NAME MACHINES", err)
		case opt.Key != "host":
			o.leave("group", where, "Func ignored the option %q", opt.Key)
		default:
			groups[name] = append(groups[name], o.members(where, opt.Value)...)
		}
	}
	for name, members := range groups {
		o.groups = append(o.groups, oldGroup{name, sortedOnce(members)})
	}
	slices.SortFunc(o.groups, func(a, b oldGroup) int { return strings.Compare(a.name, b.name) })
}

// members returns the machines that the entries of a group stood for. Func passed over those
// that had no certificate.
func (o *oldFunc) members(where, hosts string) (out []string) {
	var without []string
	for h := range strings.FieldsFuncSeq(hosts, func(r rune) bool { return r == ',' || r == ';' || r == '\n' }) {
		h = strings.ToLower(strings.TrimSpace(h))
		if h == "" {
			continue
		}
		name, err := call.ParseName(h)
		if err == nil {
			if _, had := slices.BinarySearch(o.machines, name); had {
				out = append(out, name)
			} else {
				without = append(without, name)
			}
			continue
		}
		if !strings.ContainsAny(h, "*?[") {
			o.leave("group", where, "%v", err)
			continue
		}
		before := len(out)
		for _, m := range o.machines {
			if funcd.Match(h, m) {
				out = append(out, m)
			}
		}
		if len(out) == before {
			o.leave("group", where, "no machine that had a certificate matches %.80q", h)
		}
	}
	if len(without) > 0 {
		o.leave("group", where, "without a certificate, Func did not call them: %s; dominion group add puts machines into a group", target.Fold(without))
	}
	return out
}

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
	"dominion/internal/text/input"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// importDoc is one item of an old overlord and the outcome of its import.
type importDoc struct {
	What string `json:"what"` // machines, group, hosts down, acl, map, module, module config, setting, file
	Name string `json:"name"`
	Did  string `json:"did"`
	Note string `json:"note,omitempty"`
}

// The values of importDoc.Did.
const (
	didFind    = "found"     // importing it needs a flag
	didLeave   = "left out"  // nothing is lost; the note says why
	didMiss    = "missing"   // it matters, and was not carried over; the exit status is 3
	didDiffer  = "differs"   // the note says what is different here
	didNothing = "no effect" // it has no meaning here
	didSkip    = "kept"      // it exists here already and stays
	didDo      = "imported"
	didWould   = "would be imported"
)

// oldFunc is the content of the files of a Func overlord and its certmaster.
type oldFunc struct {
	machines []string          // those with a certificate, sorted
	spelt    map[string]string // their spelling in the file names
	callers  map[string]string // the machine of each old CN-HASH, in lower case
	hashes   map[string]string // cache of the new CN-HASH, by machine
	subs     []string          // machines that have others below them, sorted
	tree     delegation.Map
	groups   []oldGroup
	acls     []oldACL
	modules  oldModules
	left     []importDoc
	configs  []*oldConfig
	rules    []oldRule // rules has what is known of the files that no part reads.
	more     int       // left out beyond maxLeft
	found    bool      // some file exists, even if it is unusable
}

type oldGroup struct {
	name    string
	members []string // sorted
}

// oldPlaces locates the old files: below root, unless a flag gives another path.
type oldPlaces struct {
	root, certs, groups, acls, delegation, modules string

	isAnyHost bool   // isAnyHost means that root need not be an overlord's, because no machines are wanted.
	claimed   claims // claimed is nil if the paths are not the old server's.
}

// note adds a row about an item that is not imported as it is.
func (o *oldFunc) note(did, what, name, why string, args ...any) {
	if len(o.left) == maxLeft {
		o.more++
		return
	}
	o.left = append(o.left, importDoc{what, name, did, fmt.Sprintf(why, args...)})
}

// miss notes an item that matters, and is not imported.
func (o *oldFunc) miss(what, name, why string, args ...any) {
	o.note(didMiss, what, name, why, args...)
}

// leave notes an item whose absence loses nothing.
func (o *oldFunc) leave(what, name, why string, args ...any) {
	o.note(didLeave, what, name, why, args...)
}

// rootedPath is a file or directory inside an os.Root, so that no link can lead out of the tree.
type rootedPath struct {
	tree *os.Root
	name string // slash-separated, relative to tree
	path string // for messages

	claimed claims // claimed gets each file that is read or listed.
}

// spot opens the path in flag or, if that is empty, the usual path below the root.
func (p oldPlaces) spot(flag, usual string) (rootedPath, error) {
	dir, name := p.root, strings.TrimPrefix(path.Clean("/"+usual), "/")
	if flag != "" { // follow links in a path that the user gave
		real, err := filepath.EvalSymlinks(flag)
		if err != nil {
			return rootedPath{path: flag}, err
		}
		dir, name = filepath.Dir(real), filepath.Base(real)
	}
	tree, err := os.OpenRoot(dir)
	if err != nil {
		return rootedPath{path: dir}, err
	}
	return rootedPath{tree: tree, name: name, path: filepath.Join(dir, name), claimed: p.claimed}, nil
}

// read returns the text of the spot's own file, or of one below it. It refuses files that could block, such
// as a FIFO.
func (s rootedPath) read(below string) ([]byte, error) {
	b, err := s.readBytes(below)
	if err != nil {
		return nil, err
	}
	return funcd.FileText(b)
}

// readBytes is read for a file that must stay as it is.
func (s rootedPath) readBytes(below string) ([]byte, error) {
	s.claim(below)
	f, err := s.tree.OpenFile(path.Join(s.name, below), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(err, errors.New("it is not a regular file"))
	}
	return cli.ReadLimited(f, maxOldFile)
}

// names returns the sorted names of the directory's files that have an ending, with the ending cut off.
func (s rootedPath) names(ending string) ([]string, error) {
	entries, err := fs.ReadDir(s.tree.FS(), s.name)
	var out []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ending); ok && name != "" {
			s.claim(e.Name())
			out = append(out, name)
		}
	}
	return out, err
}

// oldPart is one file or directory to read.
type oldPart struct {
	what  string
	flag  string // the flag that overrides its path, such as --certs, if any
	given string // the flag's value, if given
	usual string
	extra bool // optional: its absence is not reported
	read  func(rootedPath) error
}

// readOldFunc reads all the old files, and reports each file and key that nothing has claimed. An unreadable file is
// listed as missing. If a flag named it, that is an error.
func readOldFunc(p oldPlaces) (*oldFunc, error) {
	if info, err := os.Stat(p.root); err != nil || !info.IsDir() {
		return nil, cli.Usagef("%s is not a directory", p.root)
	}
	p.claimed = make(claims)
	o := newOldFunc()
	site := o.readSite(p)
	parts, err := o.listMachineParts(p, site)
	if err != nil {
		return nil, err
	}

	parts = append(parts, oldPart{"map", "--map", p.delegation, "var/lib/func/map", true, o.readMap})
	if p.groups == "" && site.hasDatabase {
		o.found = true
		database := path.Join(p.root, site.database)
		p.claimed.add(database)
		o.miss("group", database, "Func stored its groups in this database; export them to a file, and "+
			"specify it with --groups: sqlite3 %q %q >groups", database, groupsQuery)
	} else {
		parts = append(parts, oldPart{"group", "--groups", p.groups, oldGroupsFile, false, o.readGroups})
	}
	o.ignore("the groups come from another file", oldGroupsFile, site.database)
	parts = append(parts, oldPart{"hosts down", "", "", site.down, site.down == oldDownFile, o.readHostsDown})
	parts = append(parts, oldPart{"acl", "--acls", p.acls, site.acls, false, o.readACLs})
	parts = append(parts, o.moduleParts(p)...)
	for _, part := range parts {
		if err := o.take(p, part); err != nil {
			return nil, err
		}
	}
	if !o.found {
		return nil, cli.Usagef("no Func overlord files found in %s: no certificates in %s, no etc/func/groups, no "+
			"etc/func/minion-acl.d", p.root, parts[0].usual)
	}

	o.reportUnclaimedKeys()
	o.reportUnclaimedFiles(p, parts)
	if o.more > 0 {
		o.left = append(o.left, importDoc{"more", phrase.Plural(o.more, "thing"), didMiss, "not shown; fix some of " +
			"the problems above to see them"})
	}
	return o, nil
}

func newOldFunc() *oldFunc {
	return &oldFunc{spelt: make(map[string]string), callers: make(map[string]string), hashes: make(map[string]string)}
}

// plainError strips the path from an error, since the message already names it.
func plainError(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

func (o *oldFunc) take(p oldPlaces, part oldPart) error {
	s, err := p.spot(part.given, part.usual)
	if err == nil {
		err = part.read(s)
		s.tree.Close()
	}
	missing := errors.Is(err, fs.ErrNotExist)
	o.found = o.found || !missing
	if err == nil || missing && part.extra && part.given == "" {
		if part.given != "" {
			o.ignore(part.flag+" replaces it", part.usual)
		}
		return nil
	}

	why := plainError(err)
	if part.given != "" {
		return fmt.Errorf("read %s: %w", s.path, why)
	}
	s.claim("")
	did := didMiss
	if missing && (part.what != "machines" || p.isAnyHost) {
		did = didLeave
	}
	if part.flag == "" {
		o.note(did, part.what, s.path, "%v", why)
	} else {
		o.note(did, part.what, s.path, "%v; specify its location with %s", why, part.flag)
	}
	return nil
}

func (o *oldFunc) readMap(s rootedPath) error {
	text, err := s.read("")
	if err != nil {
		return err
	}
	m, err := delegation.Parse(text)
	if err != nil {
		o.miss("map", s.path, "%v", err)
		return nil
	}
	o.tree = m
	for _, c := range m.Cuts {
		o.miss("map", s.path, "%s", c)
	}
	for _, n := range m.Self.Below {
		if len(n.Below) > 0 {
			o.subs = append(o.subs, n.Name)
		}
	}
	return nil
}

// readGroups reads the option host of each section. Entries are names or Func's globs, which match the
// machines that had certificates.
func (o *oldFunc) readGroups(s rootedPath) error {
	text, err := s.read("")
	if err == nil {
		o.parseGroups(s.path, text)
	}
	return err
}

func (o *oldFunc) parseGroups(file string, text []byte) {
	options, problems := readINI(text)
	for _, p := range problems {
		o.miss("group", file, "%s", p)
	}
	groups := make(map[string][]string)
	for _, opt := range options {
		where := fmt.Sprintf("%s: line %d", opt.Section, opt.Line)
		name, err := target.GroupName(opt.Section)
		switch {
		case err != nil:
			o.miss("group", where, "%v; create it under another name: dominion group set NAME MACHINES", err)
		case opt.Key != "host":
			o.leave("group", where, "Func ignored the option %q", opt.Key)
		default:
			groups[name] = append(groups[name], o.members(where, opt.Value)...)
		}
	}
	for name, members := range groups {
		o.groups = append(o.groups, oldGroup{name, nameset.Sort(members)})
	}
	slices.SortFunc(o.groups, func(a, b oldGroup) int { return strings.Compare(a.name, b.name) })
}

// members expands a group's entries. Like Func, it skips machines that had no certificate.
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
			o.miss("group", where, "%v", err)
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
		o.leave("group", where, "Func did not call these machines, because they had no certificate: %s; to include "+
			"them, use dominion group add", target.Fold(without))
	}
	return out
}

// readHostsDown turns Func's hosts_down.lst, one name on each line, into the group hostsDownGroup.
func (o *oldFunc) readHostsDown(s rootedPath) error {
	text, err := s.read("")
	if err != nil {
		return err
	}
	var names []string
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, err := input.Name(line)
		if err != nil {
			o.miss("hosts down", fmt.Sprintf("%s: line %d", s.name, n), "%v", err)
			continue
		}
		names = append(names, name)
	}
	if names = nameset.Sort(names); len(names) == 0 {
		return nil
	}
	note := fmt.Sprintf("%s that Func did not call; func and its tools skip the group %s; to skip it in dominion "+
		"commands, add -x @%[2]s", phrase.Plural(len(names), "machine"), hostsDownGroup)
	o.left = slices.Insert(o.left, 0, importDoc{"hosts down", s.name, didFind, note})
	i, found := slices.BinarySearchFunc(o.groups, hostsDownGroup, func(g oldGroup, name string) int { return strings.Compare(g.name, name) })
	if !found {
		o.groups = slices.Insert(o.groups, i, oldGroup{name: hostsDownGroup})
	}
	o.groups[i].members = nameset.Sort(append(o.groups[i].members, names...))
	return nil
}

const (
	oldGroupsFile = "etc/func/groups"
	oldDownFile   = "var/lib/func/hosts_down.lst"
)

const maxLeft = 5000 // items left out that are listed individually

package perceussite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"dominion/internal/provision/nodefile"
	"dominion/internal/provision/vnfs"
)

// Plan lists what an import copies.
type Plan struct {
	Capsules []Capsule
	Files    []File   // node scripts, modules and other files, each folder before its content
	Outside  []string // links out of the state directory; Files has copies of their targets
	Broken   []string // links to nothing
	LeftOut  []string // files and folders that cannot be copied
	Unused   []Unused // the parts of Perceus that an overlord does not use
}

// Capsule is a folder below vnfs, which is copied as it is.
type Capsule struct{ Name, From string }

// File is a regular file, a link or a folder of the new state directory.
type File struct {
	Name string // relative to the state directory
	From string // the regular file to copy
	Link string // or the target of the link
	Mode fs.FileMode
}

// Unused is a part of Perceus that an overlord does not use, with the consequence.
type Unused struct{ Name, Effect string }

// explainUnused returns "" unless an entry of the state directory stays behind. Nodes could read a copy.
func explainUnused(name string) string {
	switch {
	case name == "database":
		return "no effect: the nodes come from the output of perceus node show"
	case name == "tftp":
		return "the overlord has no TFTP server; keep yours, or see dominion boot dhcp-config"
	case name == "dhcpd.leases":
		return "the overlord has no DHCP server; a new one may give the nodes other addresses"
	case name[0] == '.':
		return "hidden files are not copied"
	}
	return ""
}

// Limits of a plan.
const (
	maxFiles = 500_000
	maxDepth = 32
)

// planner walks the old state directory.
type planner struct {
	*Site
	plan    Plan
	flatten bool              // copy the target of each link, and keep the old names
	private bool              // no node can read the copy
	copied  [][2]string       // the real path and the new name of each copied tree
	folders map[string]string // group/OLD and node/OLD: the new names
	taken   map[string]bool   // group/NEW and node/NEW, where that differs from the old name
}

// Plan decides what to copy. Links within the state directory become relative. The folders of nodes and groups
// get their names in lower case.
func (s *Site) Plan() (Plan, error) {
	p := &planner{Site: s, folders: make(map[string]string), taken: make(map[string]bool)}
	for _, n := range s.Nodes {
		for _, names := range [][3]string{{"node/", n.OldName, n.Name}, {"group/", n.OldGroup, n.Fields[nodefile.Group]}} {
			if old := folderName(names[1]); old != names[2] {
				p.folders[names[0]+old], p.taken[names[0]+names[2]] = names[2], true
			}
		}
	}
	tops, err := p.tops()
	for _, name := range tops {
		if err == nil {
			err = p.add(name, filepath.Join(s.Dir, name), 0)
		}
	}
	if err != nil {
		return Plan{}, fmt.Errorf("read the state directory of Perceus: %w", err)
	}
	return p.plan, nil
}

// tops finds the capsules, and returns the names of the other trees to copy.
func (p *planner) tops() (names []string, err error) {
	entries, err := os.ReadDir(p.Dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		from, _, err := p.resolve(filepath.Join(p.Dir, e.Name()))
		switch {
		case explainUnused(e.Name()) != "":
			p.plan.Unused = append(p.plan.Unused, Unused{e.Name(), explainUnused(e.Name()) + listContent(from)})
		case err != nil: // a capsule on a disk that was not saved must not vanish in silence
			return nil, err
		case e.Name() == capsules:
			if err := p.findCapsules(from); err != nil {
				return nil, err
			}
		default:
			names, p.copied = append(names, e.Name()), append(p.copied, [2]string{from, e.Name()})
		}
	}
	return names, nil
}

// listContent names the entries of a folder for the end of a note, and returns "" for any other file.
func listContent(dir string) string {
	names, _ := fs.Glob(os.DirFS(dir), "*") // The pattern is valid.
	if len(names) == 0 {
		return ""
	}
	return " (it has " + strings.Join(names, ", ") + ")"
}

func (p *planner) findCapsules(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		from, info, err := p.resolve(filepath.Join(dir, e.Name()))
		if err != nil || !info.IsDir() || vnfs.CheckName(e.Name()) != nil {
			p.plan.LeftOut = append(p.plan.LeftOut, capsules+"/"+e.Name())
			continue
		}
		p.plan.Capsules = append(p.plan.Capsules, Capsule{e.Name(), from})
		p.copied = append(p.copied, [2]string{from, capsules + "/" + e.Name()})
	}
	return err
}

// newName returns the name that a file of the old state directory gets. ok is false if a renamed folder
// takes its place; no node has used such a file.
func (p *planner) newName(old string) (name string, ok bool) {
	parts := strings.Split(old, "/")
	if len(parts) < 4 || parts[0] != scripts {
		return old, true
	}
	folder := parts[2] + "/" + parts[3]
	if renamed := p.folders[folder]; renamed != "" {
		parts[3] = renamed
	}
	return strings.Join(parts, "/"), !p.taken[folder]
}

// linkTarget returns the new name of a file that is copied.
func (p *planner) linkTarget(from string) (string, bool) {
	for _, tree := range p.copied {
		if rest, ok := below(tree[0], from); ok {
			return p.newName(path.Join(tree[1], rest))
		}
	}
	return "", false
}

// add plans one file or tree. old is its name in the old state directory, and at is its path on this host.
func (p *planner) add(old, at string, depth int) error {
	if len(p.plan.Files) > maxFiles || depth > maxDepth {
		return fmt.Errorf("%.200s: there are more than %d files, or links form a loop", at, maxFiles)
	}
	name, ok := p.newName(old)
	if !ok {
		p.plan.LeftOut = append(p.plan.LeftOut, old)
		return nil
	}
	link, _ := os.Readlink(at) // empty for any other file
	from, info, err := p.resolve(at)
	if link != "" && errors.Is(err, fs.ErrNotExist) { // it still hides scripts of the same name
		p.plan.Files, p.plan.Broken = append(p.plan.Files, File{Name: name, Link: link}), append(p.plan.Broken, old)
		return nil
	}
	if err != nil {
		return err
	}
	if link != "" && depth > 0 && !p.flatten {
		if to, ok := p.linkTarget(from); ok {
			to, err = filepath.Rel(path.Dir(name), to)
			p.plan.Files = append(p.plan.Files, File{Name: name, Link: to})
			return err
		}
		if !p.private && !strings.HasPrefix(old, scripts+"/") { // nodes could read the copy
			p.plan.LeftOut = append(p.plan.LeftOut, old)
			return nil
		}
		p.plan.Outside = append(p.plan.Outside, old)
	}
	switch {
	case info.IsDir():
		return p.addFolder(old, name, from, info.Mode(), depth)
	case info.Mode().IsRegular():
		p.plan.Files = append(p.plan.Files, File{Name: name, From: from, Mode: info.Mode().Perm() &^ 0o022})
	default:
		p.plan.LeftOut = append(p.plan.LeftOut, old)
	}
	return nil
}

func (p *planner) addFolder(old, name, from string, mode fs.FileMode, depth int) error {
	p.plan.Files = append(p.plan.Files, File{Name: name, Mode: fs.ModeDir | mode.Perm()&^0o022 | 0o700})
	if p.flatten && depth > 3 { // below STATE/KIND/NAME no script runs
		return nil
	}
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		if err == nil {
			err = p.add(old+"/"+e.Name(), filepath.Join(from, e.Name()), depth+1)
		}
	}
	return err
}

package nodescript

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// Does is the role of a file in a folder that applies to a node.
type Does uint8

// The roles of a file.
const (
	Runs          Does = iota // its output is part of the script
	Sent                      // Perceus193: not executable, so what follows its line #!/bin/sh is part of the script
	Fails                     // it should take part but cannot: Candidate.Note says why
	Overridden                // Perceus193: a file of this name in a later folder takes its place
	NotExecutable             // Documented: it does not run
	Backup                    // its name ends in ~
	Hidden                    // its name begins with a dot
	Folder                    // it is a folder
)

var doesWords = [...]string{"runs", "sent", "fails", "overridden", "not executable", "backup", "hidden", "folder"}

// String returns the word for it, such as "not executable".
func (d Does) String() string { return doesWords[d] }

// Candidate is one file in a folder that applies to a node, with its role.
type Candidate struct {
	Folder string // relative to the state's folder: all, vnfs/V, group/G, node/N
	Name   string
	Does   Does
	Order  int      // from 1, among those that Run, are Sent or Fail; 0: it takes no part
	Ties   []string // Documented: other folders whose script of this name also runs
	By     string   // Overridden: the folder of the file that takes its place
	Over   []string // Perceus193: the folders whose file of this name it replaces
	Link   string   // its target, if it is a symbolic link
	Note   string   // Fails: the reason; otherwise any oddity

	words []string // Perceus193: its name and arguments when that is not Name
}

// Path returns the file's path relative to nodescripts/.
func (c Candidate) Path(state string) string { return state + "/" + c.Folder + "/" + c.Name }

// part reports whether it is part of the script, or should be.
func (c Candidate) part() bool { return c.Does == Runs || c.Does == Sent || c.Does == Fails }

// listing is the content of one folder that applies.
type listing struct {
	folder  string
	entries []entry
	err     error // why the folder cannot be read
}

// plan assigns a role to each file in folders, which are in the order of Node.folders. The result lists
// the files that take part first, in running order, and then the others by name.
func plan(r Rules, folders []listing) []Candidate {
	var all []Candidate
	for _, l := range folders {
		if l.err != nil {
			all = append(all, Candidate{Folder: l.folder, Does: Fails, Note: l.err.Error()})
		}
		for _, e := range l.entries {
			all = append(all, judge(r, l.folder, e))
		}
	}
	if r == Perceus193 {
		override(all)
	}
	// A stable sort keeps the order of the folders among equal names.
	slices.SortStableFunc(all, func(a, b Candidate) int {
		if a.part() != b.part() {
			if a.part() {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Name, b.Name)
	})
	for i := range all {
		if all[i].part() {
			all[i].Order = i + 1
		}
	}
	if r == Documented {
		tie(all)
	}
	return all
}

// tie marks participating files that share a name. They are adjacent in all.
func tie(all []Candidate) {
	for from := 0; from < len(all); {
		to := from + 1
		for to < len(all) && all[from].part() && all[to].part() && all[from].Name != "" && all[to].Name == all[from].Name {
			to++
		}
		for i := from; i < to; i++ {
			for j := from; j < to; j++ {
				if i != j {
					all[i].Ties = append(all[i].Ties, all[j].Folder)
				}
			}
		}
		from = to
	}
}

// judge assigns a role to one file, ignoring others of its name.
func judge(r Rules, folder string, e entry) Candidate {
	c := Candidate{Folder: folder, Name: e.name, Link: e.link}
	switch {
	case e.name[0] == '.':
		c.Does = Hidden
	case e.err == nil && e.mode.IsDir():
		c.Does = Folder
	// As Perl's /~$/, which also matches before a final newline.
	case strings.HasSuffix(strings.TrimSuffix(e.name, "\n"), "~"):
		c.Does = Backup
	case errors.Is(e.err, ErrOutside):
		c.Does, c.Note = Fails, fmt.Sprintf("the symbolic link points outside the state directory: %s", e.link)
	case errors.Is(e.err, fs.ErrNotExist):
		c.Does, c.Note = Fails, fmt.Sprintf("the symbolic link is broken: %s", e.link)
	case e.err != nil:
		c.Does, c.Note = Fails, e.err.Error()
	case !e.mode.IsRegular():
		c.Does, c.Note = Fails, errSpecial.Error()
	case e.mode&0o111 != 0:
		c.Does = Runs
	case r == Perceus193:
		c.Does = Sent
	default:
		c.Does = NotExecutable
	}
	return c
}

// override lets each file, whatever its mode, replace files of the same name in earlier folders. Folders,
// hidden files and backups replace nothing.
func override(all []Candidate) {
	last := make(map[string]int)
	for i, c := range all {
		if !c.part() || c.Name == "" {
			continue
		}
		if j, ok := last[c.Name]; ok {
			all[i].Over = append(slices.Clip(all[j].Over), all[j].Folder)
			all[j].Over = nil
		}
		last[c.Name] = i
	}
	for i, c := range all {
		if j, ok := last[c.Name]; ok && c.part() && j != i {
			all[i].Does, all[i].By, all[i].Note = Overridden, all[j].Folder, ""
		}
	}
}

// Explain returns the role of every file in the folders that apply to a node in a state: first the files
// that run, in order, then the others. It runs nothing. An error wraps ErrRequest.
func (t *Tree) Explain(r Rules, n Node, state string) ([]Candidate, error) {
	if err := checkRequest(n, state); err != nil {
		return nil, err
	}
	var folders []listing
	for _, folder := range n.folders(r) {
		entries, err := t.list(scripts + "/" + state + "/" + folder)
		folders = append(folders, listing{folder, entries, err})
	}
	all := plan(r, folders)
	if r == Perceus193 {
		for i, c := range all {
			if c.part() {
				all[i] = t.asPerceus(c, state)
			}
		}
	}
	return all, nil
}

// asPerceus corrects a file's role for its content, and for the way Perl's open treats its name.
func (t *Tree) asPerceus(c Candidate, state string) Candidate {
	switch words := perlWords(c.Name); {
	case c.Does == Runs && strings.ContainsAny(c.Name, shellBytes):
		c.Does, c.Note = Fails, "the file name contains shell metacharacters, and Perceus passes it to a shell unquoted"
	case c.Does == Runs && (len(words) != 1 || words[0] != c.Name):
		c.Does, c.Note = Fails, "Perceus splits the file name at whitespace, and finds nothing to run"
		if len(words) > 0 && t.executable(Candidate{Folder: c.Folder, Name: words[0]}.Path(state)) {
			c.Does, c.Note, c.words = Runs, fmt.Sprintf("Perceus splits the file name at whitespace, and runs %q "+
				"with the other words as arguments", words[0]), words
		}
	case c.Does == Sent:
		if text, err := t.literal(c.Path(state)); err != nil {
			c.Does, c.Note = Fails, err.Error()
		} else if text == nil {
			c.Does, c.Note = Fails, "the file is not executable and has no #!/bin/sh line, so nothing is sent to "+
				"the node"
		}
	}
	return c
}

// executable reports whether a path leads to a file that can be run.
func (t *Tree) executable(name string) bool {
	_, info, err := t.resolve(scripts + "/" + name)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

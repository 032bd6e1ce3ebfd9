package perceussite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/provision/nodescript"
)

// DefaultShell runs the scripts that name no other interpreter.
const DefaultShell = "/bin/sh"

// Users has, for each thing of one kind, the nodes whose scripts depend on it. A node may appear several times.
type Users map[string][]string

// Sorted returns the names of the things.
func (u Users) Sorted() []string { return slices.Sorted(maps.Keys(u)) }

func (u Users) add(node string, names ...string) {
	for _, name := range names {
		if nodes := u[name]; len(nodes) == 0 || nodes[len(nodes)-1] != node {
			u[name] = append(nodes, node)
		}
	}
}

// Inputs is what the scripts of the nodes depended on at the old master.
type Inputs struct {
	States       Users // States has those in which a node gets any script.
	Variables    Users
	Interpreters Users
	Downloads    Users // Downloads has the top folders from which nodes fetch files.
	// Renamed has the files that scripts include, and that use a name which is now in lower case.
	Renamed Users

	paths Users // These are files and folders, either absolute or below statedirWord.
	perl  []string

	programs Users
	roots    Users // These are the capsules whose unpacked root file system is used.
}

// FindInputs reads the scripts of every node and state, the settings of its capsule, and the files that these
// include or run. It runs none of them.
func (s *Site) FindInputs(ctx context.Context) (_ *Inputs, err error) {
	old, err := s.copyOldTree(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, old.remove()) }()

	in := &Inputs{
		States: Users{}, Variables: Users{}, Interpreters: Users{}, Downloads: Users{}, Renamed: Users{},
		paths: Users{}, programs: Users{}, roots: Users{},
	}
	f := &inputFinder{site: s, found: in, old: old, files: make(map[string]*includedFile)}
	states := old.states()
	for _, n := range s.Nodes {
		for _, state := range states {
			if err := errors.Join(context.Cause(ctx), f.addNode(n, state)); err != nil {
				return nil, fmt.Errorf("%s: %w", n.Origin, err)
			}
		}
	}
	return in, nil
}

// inputFinder holds the state of FindInputs.
type inputFinder struct {
	site  *Site
	found *Inputs
	old   *tree
	files map[string]*includedFile // The value is nil if the old master has no regular file of that name.

	// The remaining fields describe the current node and state.
	node    Node
	values  map[string]string
	visited map[string]bool
}

// includedFile is a file that a script names.
type includedFile struct {
	mentions
	isExecutable bool
}

func (f *inputFinder) addNode(n Node, state string) error {
	old := n.asInPerceus()
	f.node = n
	f.visited = make(map[string]bool)
	f.values = map[string]string{
		"STATEDIR": statedirWord, "STATE": state, "NODENAME": old.Name, "GROUPNAME": n.OldGroup, "VNFS": old.VNFS,
		"NODEID": strings.ToUpper(n.Cards[0].MAC.String()),
	}
	for _, folder := range []string{"all", "vnfs/" + old.VNFS, "group/" + old.Group, "node/" + old.Name} {
		if !strings.HasSuffix(folder, "/") {
			f.found.paths.add(n.Name, path.Join(statedirWord, scripts, state, folder))
		}
	}
	if old.VNFS != "" {
		f.found.paths.add(n.Name, path.Join(statedirWord, capsules, old.VNFS))
		f.addFile(path.Join(statedirWord, capsules, old.VNFS, "config"), true)
	}

	candidates, err := f.old.Explain(nodescript.Perceus193, old, state)
	for _, c := range candidates {
		if gives(c) {
			f.found.States.add(n.Name, state)
		}
		if c.Does == nodescript.Runs {
			m := f.old.summary(c.Path(state)).mentions
			f.found.Interpreters.add(n.Name, m.interpreter)
			f.addMentions(m)
		}
	}
	return err
}

func (f *inputFinder) addMentions(m mentions) {
	f.found.Variables.add(f.node.Name, m.variables...)
	f.found.Downloads.add(f.node.Name, m.downloads...)
	f.found.programs.add(f.node.Name, m.programs...)
	if capsule := f.values["VNFS"]; m.usesRootfs && capsule != "" {
		f.found.roots.add(f.node.Name, capsule)
	}
	if m.usesPerl {
		f.found.perl = append(f.found.perl, f.node.Name)
	}
	for _, word := range m.paths {
		if name := f.expandPath(word); name != statedirWord && !isOfSystem(name) {
			f.addFile(name, slices.Contains(m.included, word))
		}
	}
}

// addFile adds a path, and what the file there mentions if it is included or is a program.
func (f *inputFinder) addFile(name string, isIncluded bool) {
	f.found.paths.add(f.node.Name, name)
	file := f.readFile(name)
	if file == nil || f.visited[name] || !isIncluded && !file.isExecutable {
		return
	}
	f.visited[name] = true

	now := f.node.ForScripts()
	hasNewName := file.uses("NODENAME") && f.node.OldName != now.Name
	hasNewGroup := file.uses("GROUPNAME") && f.node.OldGroup != now.Group
	if hasNewName || hasNewGroup {
		f.found.Renamed.add(f.node.Name, name)
	}
	f.addMentions(file.mentions)
}

func (f *inputFinder) readFile(name string) *includedFile {
	file, ok := f.files[name]
	if ok {
		return file
	}
	if at, info, err := f.site.resolve(f.site.locate(name)); err == nil && info.Mode().IsRegular() {
		text, _ := readStart(at) // The copy or the comparison of an unreadable file fails.
		file = &includedFile{mentions: findMentions(text), isExecutable: info.Mode()&0o111 != 0}
	}
	f.files[name] = file
	return file
}

// expandPath fills in the node's variables. A path with any other variable, or a glob, stands for the folder above.
func (f *inputFinder) expandPath(word string) string {
	name := os.Expand(word, func(variable string) string {
		if value, ok := f.values[variable]; ok {
			return value
		}
		return "*"
	})
	if known, _, isOpen := strings.Cut(name, "*"); isOpen {
		name, _ = path.Split(known)
	}
	return path.Clean(name)
}

// isOfSystem reports whether a path belongs to any Linux, and so says nothing about the old master.
func isOfSystem(name string) bool {
	const folders = "/bin /boot /dev /lib /lib64 /proc /run /sbin /sys /tmp /usr/bin /usr/lib /usr/lib64 /usr/sbin " +
		"/var/run /var/tmp"
	for dir := range strings.FieldsSeq(folders) {
		if isWithin(name, dir) {
			return true
		}
	}
	return name == "/"
}

func isWithin(name, dir string) bool {
	_, ok := below(dir, name)
	return ok
}

// locate returns where this host has the old master's version of an input.
func (s *Site) locate(name string) string {
	if rest, ok := below(statedirWord, name); ok {
		return filepath.Join(s.Dir, rest)
	}
	return filepath.Join("/", s.root, name)
}

// FindUsers returns the nodes that depend on a file or folder, or on anything above or below it. name is absolute,
// or relative to the state directory.
func (in *Inputs) FindUsers(name string) (nodes []string) {
	if !path.IsAbs(name) {
		name = path.Join(statedirWord, name)
	}
	for input, users := range in.paths {
		isCopied := isWithin(input, statedirWord) || isWithin(input, nodescript.EtcDir)
		if isCopied && (isWithin(input, name) || isWithin(name, input)) {
			nodes = append(nodes, users...)
		}
	}
	return nodes
}

// CompareHost returns the inputs that no import copies, and that this host lacks or has in another version.
// statedir is the new state directory.
func (s *Site) CompareHost(in *Inputs, statedir string) (all []Difference) {
	for _, name := range in.paths.Sorted() {
		isCopied := !path.IsAbs(name) || isWithin(name, nodescript.EtcDir) || statedir != "" && isWithin(name, statedir)
		old, info, err := s.resolve(s.locate(name))
		switch {
		case isCopied, err != nil:
		case !exists(name):
			all = append(all, Difference{"they name " + name + ", which only the old master has", in.paths[name]})
		case info.Mode().IsRegular() && !bytes.Equal(digest(os.Open(old)), digest(os.Open(name))):
			all = append(all, Difference{"they name " + name + ", which is different on this host", in.paths[name]})
		}
	}
	for _, program := range in.Interpreters.Sorted() {
		if path.IsAbs(program) && !exists(program) {
			all = append(all, Difference{"they need " + program + ", which this host lacks", in.Interpreters[program]})
		}
	}
	for _, program := range in.programs.Sorted() {
		if _, err := exec.LookPath(program); err != nil && s.hasProgram(program) {
			all = append(all, Difference{"they run " + program + ", which only the old master has", in.programs[program]})
		}
	}
	for _, capsule := range in.roots.Sorted() {
		if s.lacksRootfs(capsule, statedir) {
			all = append(all, Difference{"they need the directory rootfs of the capsule " + capsule, in.roots[capsule]})
		}
	}
	modules, _ := filepath.Glob("/usr/lib*/perceus")     // The pattern is valid.
	local, _ := filepath.Glob("/usr/local/lib*/perceus") // So is this one.
	if len(in.perl) > 0 && len(modules)+len(local) == 0 {
		all = append(all, Difference{"they need the Perl modules of Perceus, which this host lacks", in.perl})
	}
	return all
}

func (s *Site) hasProgram(name string) bool {
	dirs := []string{"/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"}
	return slices.ContainsFunc(dirs, func(dir string) bool { return exists(s.locate(path.Join(dir, name))) })
}

// lacksRootfs judges the capsule in the new state directory, or else the one that would be copied there.
func (s *Site) lacksRootfs(capsule, statedir string) bool {
	dir := filepath.Join(statedir, capsules, capsule)
	if statedir == "" || !exists(dir) {
		dir = filepath.Join(s.Dir, capsules, capsule)
	}
	return !exists(filepath.Join(dir, "rootfs"))
}

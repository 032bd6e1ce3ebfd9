package nodescript

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
)

// maxLint limits the bytes that Lint reads of a script.
const maxLint = 1 << 20

// Trap is a kind of finding.
type Trap string

// What Lint looks for.
const (
	TrapName     Trap = "name"     // it does not begin with two digits, or is otherwise unusable
	TrapNumber   Trap = "number"   // the number is in the range of another kind of script
	TrapMode     Trap = "mode"     // it is not executable, or other users may write to it
	TrapPlace    Trap = "place"    // no node ever runs it there
	TrapLink     Trap = "link"     // a symbolic link that leads nowhere, or out of STATEDIR
	TrapStatus   Trap = "status"   // its last command can end with a status other than 0
	TrapOverlord Trap = "overlord" // a command runs on the overlord but looks meant for the node
	TrapUnset    Trap = "unset"    // a variable that nothing sets on the overlord
	TrapShell    Trap = "shell"    // the shell would complain
)

// Finding is one trap.
type Finding struct {
	Path string // relative to nodescripts/
	Line int    // 0: the file as a whole
	Trap Trap
	Text string
}

// String returns "init/all/10-a:3: text".
func (f Finding) String() string {
	if f.Line == 0 {
		return f.Path + ": " + f.Text
	}
	return fmt.Sprintf("%s:%d: %s", f.Path, f.Line, f.Text)
}

type linter struct {
	tree  *Tree
	rules Rules
	found []Finding
}

// add records a finding about a whole file.
func (l *linter) add(path string, trap Trap, format string, args ...any) {
	l.found = append(l.found, Finding{path, 0, trap, fmt.Sprintf(format, args...)})
}

// Lint checks the node scripts of one state, or of all if state is empty, without running them. It finds
// the traps that Perceus's documentation warns of, and other known ones. Of scripts that are not POSIX
// shell it checks only the name, the mode and the first line. A comment with "lint:ok" suppresses the findings on its line.
// Findings are sorted by path and line.
func (t *Tree) Lint(r Rules, state string) ([]Finding, error) {
	l := &linter{tree: t, rules: r}
	states, err := t.list(scripts)
	if err != nil {
		return nil, fmt.Errorf("lint node scripts: %w", err)
	}
	for _, e := range states {
		if state != "" && e.name != state {
			continue
		}
		if err := l.state(e); err != nil {
			return nil, fmt.Errorf("lint node scripts: %w", err)
		}
	}
	slices.SortStableFunc(l.found, func(a, b Finding) int {
		if n := strings.Compare(a.Path, b.Path); n != 0 {
			return n
		}
		return a.Line - b.Line
	})
	return l.found, nil
}

// state checks the folder of one state.
func (l *linter) state(e entry) error {
	if e.err != nil || !e.mode.IsDir() {
		l.add(e.name, TrapPlace, "expected a directory for a state; this file never runs")
		return nil
	}
	if _, err := ParseState(e.name); err != nil {
		l.add(e.name, TrapPlace, "this is not a valid state name, so the scripts in this directory never run")
		return nil
	}
	folders, err := l.tree.list(scripts + "/" + e.name)
	if err != nil {
		return err
	}
	for _, f := range folders {
		path := e.name + "/" + f.name
		switch f.name {
		case "all":
			err = l.folder(path, f)
		case "vnfs", "group", "node":
			err = l.fields(path, f)
		default:
			l.add(path, TrapPlace, "expected all/, vnfs/, group/ or node/; nothing here runs")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fields checks vnfs/, group/ or node/ of a state.
func (l *linter) fields(path string, e entry) error {
	if e.err != nil || !e.mode.IsDir() {
		l.add(path, TrapPlace, "expected a directory; this file never runs")
		return nil
	}
	entries, err := l.tree.list(scripts + "/" + path)
	if err != nil {
		return err
	}
	for _, f := range entries {
		below := path + "/" + f.name
		switch {
		case f.name[0] == '.' || strings.HasSuffix(f.name, "~"):
		case f.err == nil && f.mode.IsDir():
			if err := l.folder(below, f); err != nil {
				return err
			}
		case l.rules == Perceus193:
			l.add(below, TrapPlace, "the file is not in a subdirectory, so it runs only for nodes where that "+
				"setting (such as the group) is empty")
		default:
			l.add(below, TrapPlace, "the file is not in a subdirectory, so no node runs it")
		}
	}
	return nil
}

// folder checks the scripts in a folder.
func (l *linter) folder(path string, e entry) error {
	if e.err != nil || !e.mode.IsDir() {
		l.add(path, TrapPlace, "expected a directory; this file never runs")
		return nil
	}
	_, kind, _ := strings.Cut(path, "/")
	entries, err := l.tree.list(scripts + "/" + path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.name[0] == '.' || strings.HasSuffix(e.name, "~") || e.err == nil && e.mode.IsDir() {
			continue
		}
		if err := l.script(path+"/"+e.name, kind, e); err != nil {
			return err
		}
	}
	return nil
}

func (l *linter) script(path, kind string, e entry) error {
	l.number(path, kind, e.name)
	switch {
	case errors.Is(e.err, ErrOutside):
		l.add(path, TrapLink, "the symbolic link points outside the state directory, and is not followed: %s", e.link)
		return nil
	case errors.Is(e.err, fs.ErrNotExist):
		l.add(path, TrapLink, "the symbolic link is broken: %s", e.link)
		return nil
	case e.err != nil:
		l.add(path, TrapLink, "the symbolic link cannot be followed: %v", e.err)
		return nil
	case !e.mode.IsRegular():
		l.add(path, TrapMode, "this is not a regular file, so it cannot run")
		return nil
	}
	f, info, err := l.tree.open(scripts + "/" + path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // removed meanwhile
	}
	if err != nil {
		return err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxLint+1))
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	l.mode(path, info, text)
	h := parseHead(text)
	if problem := startProblem(h, text); problem != "" && (info.Mode()&0o111 != 0 || h.flaw != "") {
		l.found = append(l.found, Finding{path, 1, TrapShell, problem})
		return nil
	}
	if !h.binary && isShell(h) {
		if len(text) > maxLint {
			l.add(path, TrapShell, "the script is larger than %d bytes, so it was not checked", maxLint)
			return nil
		}
		l.found = append(l.found, lintShell(path, string(text), h)...)
	}
	return nil
}

// mode checks a script's permissions and owner.
func (l *linter) mode(path string, info fs.FileInfo, text []byte) {
	if mode := info.Mode(); mode&0o111 == 0 {
		sent, _ := fromShebang(strings.NewReader(string(text))) // a string cannot fail
		switch {
		case l.rules == Documented:
			l.add(path, TrapMode, "the script is not executable, so it does not run")
		case sent == nil:
			l.add(path, TrapMode, "the script is not executable and has no #!/bin/sh line, so it adds nothing to the "+
				"node's script")
		default:
			l.add(path, TrapMode, "the script is not executable, so it is sent to the node as it is")
		}
	}
	if info.Mode()&0o022 != 0 {
		l.add(path, TrapMode, "the script runs on the overlord, but is writable by users other than its owner (%v)",
			info.Mode().Perm())
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		l.add(path, TrapMode, "the script runs on the overlord, but is owned by another user (uid %d)", st.Uid)
	}
}

// number checks that a name begins with two digits and a hyphen, in the range for its kind.
func (l *linter) number(path, kind, name string) {
	digits := len(name) - len(strings.TrimLeft(name, "0123456789"))
	if digits != 2 || len(name) < 4 || name[2] != '-' {
		l.add(path, TrapName, "the script's name does not begin with two digits and a hyphen; names are compared "+
			"byte by byte, so 9-x comes after 10-x")
	} else {
		l.ranges(path, kind, int(name[0]-'0')*10+int(name[1]-'0'))
	}
	if l.rules == Perceus193 && strings.ContainsAny(name, shellBytes+blanks) {
		l.add(path, TrapName, "Perceus splits or expands this file name in a shell, so the file adds nothing to the "+
			"node's script")
	}
}

// ranges checks a number against the ranges: 00-09 initialisation, 10-79 VNFS, 05-95 everything else,
// 80-89 clean-up, 90-99 the VNFS's last steps.
func (l *linter) ranges(path, kind string, n int) {
	switch vnfs := strings.HasPrefix(kind, "vnfs/"); {
	case vnfs && n < 10:
		l.add(path, TrapNumber, "the prefix %02d is reserved for initialisation (00-09); VNFS scripts use 10-79, "+
			"then 80-89 for clean-up and 90-99 for the last steps", n)
	case !vnfs && kind != "all" && n < 5:
		l.add(path, TrapNumber, "the prefix %02d is reserved for initialisation scripts in all/; use 05-95 for "+
			"other scripts", n)
	case !vnfs && n > 95:
		l.add(path, TrapNumber, "the prefix %02d is reserved for the last steps of a VNFS (kexec or reboot); use "+
			"05-95 for other scripts", n)
	}
}

// isShell reports whether a POSIX shell runs the script, which it also does without a #! line.
func isShell(h head) bool {
	name := h.interpreter[strings.LastIndexByte(h.interpreter, '/')+1:]
	if name == "env" {
		name, _, _ = strings.Cut(h.argument, " ")
	}
	return slices.Contains([]string{"", "sh", "bash", "dash", "ash", "ksh", "busybox"}, name)
}

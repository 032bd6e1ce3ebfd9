package policy

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/machine/where"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/target"
)

// Limits of a policy file.
const (
	MaxFile  = 1 << 20 // bytes
	MaxLines = 10_000

	othersWrite = 0o022
)

// ErrPolicy is wrapped by every error about the content of a policy file.
var ErrPolicy = errors.New("bad policy")

// Load reads a policy file. If there is no file it returns nil. A dangling symlink is an error, and so is a file that
// anyone but root and this user may change.
func Load(path string) (*Policy, error) {
	b, err := readFile(path)
	if b == nil {
		return nil, err
	}
	p, err := Parse(b)
	if err != nil {
		return nil, fmt.Errorf("read policy %s: %w", path, err)
	}
	return p, nil
}

// DigestOf returns the Digest that the policy in a file would have, without parsing it.
func DigestOf(path string) (string, error) {
	b, err := readFile(path)
	if b == nil {
		return "", err
	}
	return digestOf(b), nil
}

func digestOf(text []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(text)) }

// readFile returns nil only if there is no file, or with an error.
func readFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would wait for its writer
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Lstat(path); err == nil {
			return nil, fmt.Errorf("read policy: %s is a dangling link", path)
		}
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read policy: %w", err)
	}
	defer f.Close()
	if err := checkOwn(f); err != nil {
		return nil, fmt.Errorf("read policy %s: %w", path, err)
	}
	b, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, fmt.Errorf("read policy %s: %w", path, err)
	}
	return b, nil
}

// checkOwn refuses a file that anyone but root and this user may change.
func checkOwn(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("it belongs to uid %d, which is neither root nor this program's uid %d", st.Uid, os.Geteuid())
	}
	if mode := info.Mode().Perm(); mode&othersWrite != 0 {
		return fmt.Errorf("other users can write to the file (mode %04o); run: chmod go-w %s", mode, f.Name())
	}
	return nil
}

// Parse reads the text of a policy file, at most MaxFile bytes and MaxLines lines of policy. An empty text
// denies everything. Every error wraps ErrPolicy and names the line of the file and the key. For new text,
// the caller must also check Policy.Misread.
func Parse(text []byte) (*Policy, error) {
	if len(text) > MaxFile {
		return nil, fmt.Errorf("%w: too large: %d bytes (the limit is %d)", ErrPolicy, len(text), MaxFile)
	}
	p := &Policy{text: text, digest: digestOf(text)}
	tree, err := config.ParseTree(text)
	if err != nil {
		return nil, wrapYAMLError(err)
	}
	root := tree.Root
	if root == nil || root.Kind == yaml.ScalarNode && root.ShortTag() == "!!null" {
		return p, nil
	}
	if root.Kind != yaml.SequenceNode {
		return nil, wrong(root, `expected a list of lines such as - {operators: "alice", methods: "*", targets: "*"}`)
	}
	if len(root.Content) > MaxLines {
		return nil, fmt.Errorf("%w: it has %d lines (the limit is %d)", ErrPolicy, len(root.Content), MaxLines)
	}
	language := sync.OnceValue(func() *where.Calls { return where.NewCalls(nil) })
	for _, n := range root.Content {
		l, err := parseLine(n, keys, language)
		misread := wrapYAMLError(tree.CheckValues(n))
		switch {
		case err != nil:
			return nil, cmp.Or(misread, err)
		case misread != nil:
			p.misread = cmp.Or(p.misread, misread)
		default:
			p.add(l)
		}
	}
	return p, nil
}

// Misread returns an ErrPolicy for the first line of which YAML has dropped a part. Such a line grants nothing,
// because it may allow more than it says. The other lines count, so that a stored policy locks nobody out. p may be
// nil.
func (p *Policy) Misread() error {
	if p == nil {
		return nil
	}
	return p.misread
}

// wrapYAMLError turns an error of package config into an ErrPolicy.
func wrapYAMLError(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return wrong(&yaml.Node{Line: max(e.Line, 1)}, e.Err.Error())
	}
	return err
}

func (p *Policy) add(l line) {
	if l.has("team") {
		p.teams = append(p.teams, l)
		return
	}
	p.readsTime = p.readsTime || l.when != nil && l.when.ReadsTime
	p.readsSites = p.readsSites || l.namesGroups() || l.readsLabels()
	l.implied = l.findImpliedReading()
	if l.showsNames() {
		l.read |= Names
	}
	l.methodsText, l.targetsText = l.written["methods"], l.written["targets"]
	p.lines = append(p.lines, l)
}

// keys has all keys of a line, in the order in which they are shown.
var keys = []string{
	"team", "members", "operators", "teams", "at", "methods", "read", "targets", "when", "login", "roster",
}

func parseLine(n *yaml.Node, keys []string, language func() *where.Calls) (line, error) {
	l := line{number: n.Line, written: make(map[string]string)}
	if n.Kind != yaml.MappingNode {
		return l, wrong(n, "expected a line with the keys operators, methods and targets")
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		name, err := scalar(key)
		switch {
		case err != nil:
			return l, err
		case l.has(name):
			return l, wrong(key, fmt.Sprintf("key %.60q appears twice", name))
		case !slices.Contains(keys, name) && slices.Contains(rosterKeys, name):
			return l, wrong(key, fmt.Sprintf("key %q is valid only in a roster, because an overlord could bypass it "+
				"by creating operators; see: dominion roster --help", name))
		case !slices.Contains(keys, name):
			return l, wrong(key, fmt.Sprintf("key %.60q is unknown; %s", name, input.Hint(name, keys)))
		}
		if value.Kind == yaml.ScalarNode && (name == "approvals" || name == "emergency" || name == "roster") {
			l.written[name] = value.Value
		} else if l.written[name], err = joined(value); err != nil {
			return l, fmt.Errorf("%w (key %q)", err, name)
		}
		if err := l.set(name, l.written[name], language); err != nil {
			return l, wrong(value, fmt.Sprintf("key %q: %v", name, err))
		}
	}
	if mistake := l.findMistake(); mistake != "" {
		return l, wrong(n, mistake)
	}
	return l, nil
}

func (l *line) has(key string) bool {
	_, ok := l.written[key]
	return ok
}

// findMistake says why the keys of a line do not belong together, or returns "".
func (l *line) findMistake() string {
	const missing = `key %q is missing; use "*" for all`
	switch {
	case l.has("team") || l.has("members"):
		if len(l.written) != 2 || !l.has("team") || !l.has("members") {
			return `define a team on its own line, such as {team: web, members: "alice,bob"}; to grant it rights, use teams: web on another line`
		}
	case l.has("operators") && l.has("teams"):
		return "a line cannot have both operators and teams; use a separate line for each"
	case !l.has("operators") && !l.has("teams"):
		return fmt.Sprintf(missing, "operators")
	case l.has("login"):
		if len(l.written) != 2 {
			return "the key login needs its own line, such as {teams: ops, login: 3d}"
		}
	case !l.has("methods") && !l.has("read"):
		return fmt.Sprintf(missing, "methods")
	case !l.has("targets"):
		return fmt.Sprintf(missing, "targets")
	case l.has("read") && l.has("when"):
		return "a line with the key read cannot have the key when; to select machines by label, use a group in targets"
	case l.has("read") && l.has("roster"):
		return "a line with the key read cannot have the key roster; put read on its own line"
	}
	return ""
}

func (l *line) set(name, text string, language func() *where.Calls) (err error) {
	switch name {
	case "operators", "members":
		l.operators, err = parsePeople(text)
	case "team", "teams":
		for part := range strings.SplitSeq(text, ",") {
			team, bad := ParseTeam(part)
			l.teams, err = append(l.teams, team), cmp.Or(err, bad)
		}
	case "methods":
		err = l.setMethods(text)
	case "targets":
		if l.targets, err = target.Parse(text); err == nil {
			err = ownGroups(l.targets)
		}
		l.all = strings.TrimSpace(text) == "*"
	case "read":
		l.read, err = parseReading(text)
	case "when":
		l.when, err = language().Compile(strings.TrimSpace(text))
	case "login":
		if l.login, err = input.Duration(text); err == nil && (l.login < time.Minute || l.login > MaxLogin) {
			err = errors.New("the login duration must be between 1m and 30d")
		}
	case "roster":
		err = l.setRoster(text)
	case "at":
		l.at, err = parseSites(text)
	default:
		err = l.setRosterKey(name, text)
	}
	return err
}

func (l *line) setMethods(text string) (err error) {
	var patterns []string
	for _, m := range alternatives(text) {
		switch {
		case isSpelt(m, ReadOnly), isSpelt(m, ReadOnlyInRoster):
			l.looks = true
		case isSpelt(m, admin): // Checks and explanations read the patterns, and treat the line as one for "*".
			l.isAdmin, patterns = true, append(patterns, "*")
		default:
			patterns = append(patterns, m)
		}
	}

	if patterns != nil {
		l.methods, err = parseMethods(strings.Join(patterns, ","))
	}
	return err
}

// admin stands for all methods and all administrative actions, including those of later releases.
const admin = "@admin"

// RefuseAdmin returns an ErrPolicy if a line has @admin. Rosters and machines' policies have no administrative actions.
// p may be nil.
func (p *Policy) RefuseAdmin() error {
	if p == nil {
		return nil
	}
	for _, l := range p.lines {
		if l.isAdmin {
			return fmt.Errorf(`%w: line %d: @admin is valid only in an overlord's policy; use "*" for all methods`,
				ErrPolicy, l.number)
		}
	}
	return nil
}

// Both words stand for the methods that only read. A roster may have only the second.
const (
	ReadOnly         = "@read-only"
	ReadOnlyInRoster = "@look"
)

func isSpelt(method, word string) bool { return strings.EqualFold(strings.TrimSpace(method), word) }

// ownGroups refuses groups of programs. Permissions must not depend on a program's answer, or on whether
// it answers.
func ownGroups(e *target.Expr) error {
	for _, g := range e.Groups() {
		if _, _, is := target.Source(g); is {
			return fmt.Errorf("@%s is a group provided by an external program, which a policy cannot use; copy it "+
				"into a group on the overlord with: dominion group set", g)
		}
	}
	return nil
}

// parseMethods keeps the alternatives apart: see guarded.
func parseMethods(text string) ([]method, error) {
	if _, err := target.Glob(text); err != nil {
		return nil, err // the error has positions in the whole text
	}
	var out []method
	for _, part := range alternatives(text) {
		p, err := target.Glob(part)
		if err != nil {
			return nil, err
		}
		out = append(out, method{text: strings.ToLower(strings.TrimSpace(part)), pattern: p})
	}
	return out, nil
}

// alternatives splits text at the commas outside brackets.
func alternatives(text string) []string {
	var out []string
	from, inside := 0, false
	for i := range len(text) {
		switch {
		case text[i] == '[':
			inside = true
		case text[i] == ']':
			inside = false
		case text[i] == ',' && !inside:
			out = append(out, text[from:i])
			from = i + 1
		}
	}
	return append(out, text[from:])
}

// joined returns a YAML string, or the strings of a list with commas between them.
func joined(n *yaml.Node) (string, error) {
	if n.Kind != yaml.SequenceNode {
		return scalar(n)
	}
	entries := make([]string, len(n.Content))
	for i, entry := range n.Content {
		var err error
		if entries[i], err = scalar(entry); err != nil {
			return "", err
		}
		if strings.ContainsAny(entries[i], "!&") { // they would apply to the earlier entries too
			return "", wrong(entry, `! and & are not allowed in a list; use a single string, such as "web*,db*!db1"`)
		}
	}
	return strings.Join(entries, ","), nil
}

// scalar returns a YAML string. It refuses other scalars (yes, 1, ~) and aliases.
func scalar(n *yaml.Node) (string, error) {
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!str" {
		return "", wrong(n, fmt.Sprintf("expected a string; put %.60q in quotes if it is meant as one", n.Value))
	}
	return n.Value, nil
}

func wrong(n *yaml.Node, what string) error {
	return fmt.Errorf("%w: line %d: %s", ErrPolicy, n.Line, what)
}

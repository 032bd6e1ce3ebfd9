package steps

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/call"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/module"
)

var (
	kinds    = []string{"run", "call", "script", "copy"}
	stepKeys = append(kinds[:4:4],
		"with", "to", "template", "per_machine", "id", "if", "until", "retry", "timeout", "always", "may_fail")
)

// File is a checked file of steps.
type File struct {
	*Plan
	// Uploads are the files that are too large for the order itself.
	Uploads []Upload
	// Mistakes are the likely mistakes, each with its file and line; see package mistake.
	Mistakes []string
}

// fileReader reads one file.
type fileReader struct {
	path    string
	dir     string
	tree    *config.Tree
	methods Methods
	list    List
	uploads []Upload
	size    int // It counts the bytes of the arguments and small files so far.
}

// mapping holds the values of a YAML mapping by their keys.
type mapping map[string]*yaml.Node

// Methods are those that steps can call.
type Methods struct {
	Find Catalogue
	List func() []string // List returns all names, sorted. It is called only to correct a mistake.
}

// MethodsIn returns the methods of a map that has all versions of each.
func MethodsIn(versions map[string][]module.Schema) Methods {
	return Methods{
		Find: func(method string) []module.Schema { return versions[method] },
		List: func() []string { return slices.Sorted(maps.Keys(versions)) },
	}
}

// ReadFile reads steps in YAML. Scripts and copies are relative to path. The error is a *config.Error.
func ReadFile(path string, content io.Reader, methods Methods) (*File, error) {
	r := &fileReader{path: path, dir: filepath.Dir(path), methods: methods, list: List{Files: map[string][]byte{}}}
	if dir, err := filepath.EvalSymlinks(r.dir); err == nil { // ../site is the same, whichever way leads to the file.
		r.dir = dir
	}

	f, err := r.read(content)
	if e, ok := errors.AsType[*config.Error](err); ok {
		e.Path = path
	} else if err != nil {
		err = &config.Error{Path: path, Err: err}
	}
	return f, err
}

func (r *fileReader) read(content io.Reader) (*File, error) {
	text, err := readAtMost(content, config.MaxSize)
	if err == nil {
		r.tree, err = config.ParseTree(text)
	}
	if err != nil {
		return nil, err
	}
	doc := r.tree.Root
	switch err := r.tree.CheckValues(doc); {
	case err != nil:
		return nil, err
	case doc == nil || doc.Kind != yaml.SequenceNode || len(doc.Content) == 0:
		return nil, errors.New("expected a list of steps, each beginning with a dash, such as: - {run: [uptime]}")
	case len(doc.Content) > MaxSteps:
		return nil, mistakeAt(doc.Content[MaxSteps], "", fmt.Errorf("too many steps; the limit is %d per file",
			MaxSteps))
	}
	entries := make([]mapping, len(doc.Content))
	for i, n := range doc.Content {
		if entries[i], err = readMapping(n, stepKeys); err != nil {
			return nil, err
		}
		if err := r.addStep(n, entries[i]); err != nil {
			return nil, err
		}
	}
	p := NewPlan(&r.list, r.methods.Find)
	f := &File{Plan: p, Uploads: r.uploads}
	for i, n := range doc.Content {
		if key, err := p.checkStep(i); err != nil {
			return nil, entries[i].mistakeAt(n, key, err)
		}
		m := entries[i]
		for _, text := range slices.Concat(p.findMistakes(i), m.findSplitArguments(), r.findUnexpanded(m),
			r.findJoinedLines(m)) {
			f.Mistakes = append(f.Mistakes, fmt.Sprintf("%s:%d: %s", r.path, n.Line, text))
		}
	}
	return f, p.requireProbes()
}

func readAtMost(r io.Reader, limit int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(b) > limit {
		return nil, fmt.Errorf("the file is larger than %d KiB", limit>>10)
	}
	return b, err
}

func mistakeAt(n *yaml.Node, key string, err error) error {
	return &config.Error{Line: n.Line, Key: key, Err: errors.New(call.DetailOf(err))}
}

// mistakeAt names the line of a key, or that of the whole mapping if it lacks the key.
func (m mapping) mistakeAt(whole *yaml.Node, key string, err error) error {
	if m[key] == nil {
		return mistakeAt(whole, "", err)
	}
	return mistakeAt(m[key], key, err)
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Alias != nil {
		return n.Alias
	}
	return n
}

func readMapping(n *yaml.Node, known []string) (mapping, error) {
	if n = resolveAlias(n); n.Kind != yaml.MappingNode {
		return nil, mistakeAt(n, "", errors.New("expected keys with values, as in {key: value, other: value}"))
	}
	m := make(mapping)
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0].Value
		switch {
		case !slices.Contains(known, key):
			return nil, mistakeAt(pair[0], fmt.Sprintf("%.60s", key), errors.New("unknown; "+hintAt(key, known)))
		case m[key] != nil:
			return nil, mistakeAt(pair[0], key, errors.New("duplicate key; each step must begin with a dash"))
		}
		m[key] = resolveAlias(pair[1])
	}
	return m, nil
}

// hintAt returns the advice for an unknown key of a step, or of a method's arguments.
func hintAt(key string, known []string) string {
	const forms = "; a step looks like {run: COMMAND} or {call: MODULE.METHOD, with: {FIELD: VALUE}}"
	isStep := slices.Equal(known, stepKeys)
	switch {
	case key == "<<":
		return "YAML merge keys are not supported; list the keys explicitly"
	case isStep && (key == "hosts" || key == "tasks"):
		return "Ansible playbooks are not supported; the file is a list of steps, and the order names the machines" + forms
	case isStep && (key == "loop" || key == "with_items"):
		return "steps have no loops; repeat the step, or use a loop of the shell in run" + forms
	case isStep && slices.Contains([]string{"delegate_to", "local_action", "on"}, key):
		return "all steps run on the machines of the order's target; for another machine, use a separate order" + forms
	case isStep && slices.Contains([]string{"validate", "reload", "restart", "apply", "must_reconnect", "notify"}, key):
		return "a step that writes files takes its check and its actions below the key with, as in {copy: nginx.conf, " +
			"to: /etc/nginx/, with: {validate: nginx -t, reload: nginx}}"
	case isStep && key == "vars":
		return "give the variables of templates to the command, with --vars FILE or --var KEY=VALUE"
	case key == "template" || key == "per_machine":
		return fmt.Sprintf("it belongs to the step itself, as in {copy: app.conf, to: /etc/, %s: true}", key)
	case len(known) == 0:
		return "the method takes no arguments"
	case isStep && key == "name":
		return "describe a step in a # comment, or give it an id of one lower-case word, as in id: say_hi" + forms
	case isStep && (key == "register" || key == "when"):
		return input.Hint(key, known) + forms + "; after a step with id: ID, test its result with if: steps.ID.exit == 0"
	case isStep:
		return input.Hint(key, known) + forms
	}
	return input.Hint(key, known)
}

// readText returns a value as it was typed, so that 0644 and no stay what they are.
func (r *fileReader) readText(n *yaml.Node) (string, error) {
	switch n = resolveAlias(n); {
	case n.Kind != yaml.ScalarNode:
		return "", errors.New("expected a single value; quote a string that contains brackets, braces or colons")
	case n.Style&yaml.TaggedStyle != 0: // Not even the tags of YAML itself are decoded here.
		return "", errors.New("put a value that begins with ! in quotes")
	case n.Value == "" && n.Style == 0:
		return "", errors.New("a value is required")
	}
	if r.size += len(n.Value) + len(`"",`); r.size > call.MaxArgs { // Aliases can repeat a value.
		return "", errTooLarge
	}
	return n.Value, nil
}

func (r *fileReader) addStep(n *yaml.Node, m mapping) error {
	var s Step
	for _, key := range stepKeys[slices.Index(stepKeys, "id"):] {
		if m[key] == nil {
			continue
		}
		text, err := r.readText(m[key])
		if err == nil {
			err = s.setOption(key, text)
		}
		if err != nil {
			return mistakeAt(m[key], key, err)
		}
	}
	given := slices.DeleteFunc(slices.Clone(kinds), func(key string) bool { return m[key] == nil })
	if len(given) != 1 {
		return mistakeAt(n, "", errors.New("a step needs exactly one of the keys run, call, script and copy"))
	}
	if (m["copy"] == nil) != (m["to"] == nil) {
		return mistakeAt(n, "", errors.New("the keys copy and to must be used together, as in {copy: motd, to: "+
			"/etc/motd}"))
	}
	copyKind, err := r.readCopyKind(m)
	if err != nil {
		return err
	}
	own, err := r.readKind(&s, given[0], m)
	if err != nil {
		return mistakeAt(m[given[0]], given[0], err)
	}
	if given[0] == "run" && own["script"] != nil && !s.Always && m.hasPlainShell() {
		own["script"][0] = stopAtFailure(own["script"][0])
	}
	if s.With, err = r.readArguments(n, m["with"], s.Call, own); err != nil {
		return err
	}
	s.AddDefaults()
	r.list.Steps = append(r.list.Steps, s)
	if source := m["copy"]; source != nil {
		if err := r.completeCopy(len(r.list.Steps)-1, source.Value, copyKind); err != nil {
			return mistakeAt(source, "copy", err)
		}
	}
	return nil
}

func (s *Step) setOption(key, text string) (err error) {
	if strings.TrimSpace(text) == "" {
		return errors.New("a value is required")
	}
	switch key {
	case "always":
		s.Always, err = input.Bool(text)
	case "may_fail":
		s.MayFail, err = input.Bool(text)
	case "retry", "timeout":
		d, err := input.Duration(text)
		if err == nil && (d.Milliseconds() <= 0 || d > MaxTime) {
			err = fmt.Errorf("%.40q is out of range; it must be more than 0 and at most 24h", text)
		}
		*map[string]*int64{"retry": &s.RetryMs, "timeout": &s.TimeoutMs}[key] = d.Milliseconds()
		return err
	default:
		*map[string]*string{"id": &s.ID, "if": &s.If, "until": &s.Until}[key] = strings.TrimSpace(text)
	}
	return err
}

// findMethod returns an error with the nearest name unless the method can be a step.
func (r *fileReader) findMethod(name string) error {
	if slices.Contains(unfit, name) {
		return fmt.Errorf("%s cannot be a step; run it as a separate order", name)
	}
	if len(r.methods.Find(name)) > 0 {
		return nil
	}
	if near := input.Nearest(name, r.methods.List()); len(near) > 0 {
		return fmt.Errorf("method %.80q not found; did you mean %s?", name, near[0])
	}
	return fmt.Errorf("method %.80q not found; list the methods with: dominion modules", name)
}

package steps

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"dominion/internal/machine/where"
	"dominion/internal/text/config"
	"dominion/internal/text/lazyregexp"
)

// commandArgs has the arguments that say what a method of the module command runs.
type commandArgs struct {
	Argv        []string `json:"argv"`
	Script      string   `json:"script"`
	Shell       string   `json:"shell"`
	Interpreter []string `json:"interpreter"`
	Content     string   `json:"content"`
}

// readCommand returns false for a step that runs no command.
func (s *Step) readCommand() (args commandArgs, ok bool) {
	if !strings.HasPrefix(s.Call, "command.") {
		return args, false
	}
	_ = json.Unmarshal(s.With, &args) // Content that is no text stays empty.
	return args, true
}

// findShellText returns the shell's commands that the step itself spells out, or "".
func (c commandArgs) findShellText() string {
	if c.Script != "" && (c.Shell == "" || isShell(c.Shell)) {
		return c.Script
	}
	if len(c.Argv) > 2 && isShell(c.Argv[0]) && c.Argv[1] == "-c" {
		return c.Argv[2]
	}
	return ""
}

// RunsReboot reports whether the step runs a command that restarts its machine.
func (s *Step) RunsReboot() bool {
	c, _ := s.readCommand() // Another method has none.
	return isReboot(c.Argv) || hasReboot(c.findShellText()) ||
		slices.ContainsFunc(c.Interpreter, isShell) && hasReboot(c.Content)
}

// omitsNewline finds the usual ways to end a command line without printing a final newline.
var omitsNewline = lazyregexp.New(
	`(?:\bprintf |\becho -n |\bhead -c|\bjq -\w*j|jsonpath|\bcurl .*(?:-\w*w|--write-out) )(?:[^|;&\\\n]|\\[^n])*$` +
		`|\btr -d \S*(?:\\n|:space:)\S*$`)

// printsLines reports whether a step's output probably ends with a newline.
func (s *Step) printsLines() bool {
	args, ok := s.readCommand()
	return ok && !omitsNewline().MatchString(strings.TrimSpace(strings.Join(args.Argv, " ")+args.Script+args.Content))
}

// ListConditions returns each if and until once.
func (l *List) ListConditions() (texts []string) {
	for _, s := range l.Steps {
		for _, text := range []string{s.If, s.Until} {
			if text != "" && !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	return texts
}

// findMistakes returns the likely mistakes of one step of a checked list.
func (l *List) findMistakes(i int) (mistakes []string) {
	s := &l.Steps[i]
	printsLines := func(id string) bool {
		if id == "" {
			return s.printsLines()
		}
		return l.indexOf(id) >= 0 && l.Steps[l.indexOf(id)].printsLines()
	}
	for _, text := range []string{s.If, s.Until} {
		mistakes = slices.Concat(mistakes, where.FindForgottenNewlines(text, printsLines), where.FindTextOrderings(text))
		mistakes = append(mistakes, where.FindImpossibleValues(text)...)
	}

	if s.RunsReboot() {
		mistakes = append(mistakes, "this command returns before the machine restarts, so the job continues too "+
			"early; use {call: reboot.now, with: {wait: true}}")
	}
	return mistakes
}

// listArguments returns the names and values below the key with.
func (m mapping) listArguments() mapping {
	args := make(mapping)
	if m["with"] != nil {
		for pair := range slices.Chunk(m["with"].Content, 2) {
			args[pair[0].Value] = resolveAlias(pair[1])
		}
	}
	return args
}

// hasPlainShell reports whether the text of run goes to a shell that has set -e.
func (m mapping) hasPlainShell() bool {
	shell := m.listArguments()["shell"]
	return shell == nil || isShell(shell.Value)
}

// placeholder matches a variable of Jinja. One of a Go template, as for docker --format, begins with a dot.
var placeholder = lazyregexp.New(`\{\{-? *([A-Za-z_]\w*)(?:[.\[(]| *\|| *-?\}\})`)

// templateWords stand alone in Go templates and in awk.
var templateWords = []string{"else", "end", "print", "println"}

// findUnexpanded returns the likely mistakes of a step whose values look as if something would be put in their place.
func (r *fileReader) findUnexpanded(m mapping) (mistakes []string) {
	values := []*yaml.Node{m["run"], m["to"]}
	args := m.listArguments()
	for _, name := range slices.Sorted(maps.Keys(args)) {
		values = append(values, args[name])
		file, isNamed := strings.CutPrefix(args[name].Value, "@")
		if info, err := os.Stat(r.locate(file)); isNamed && err == nil && !info.IsDir() {
			mistakes = append(mistakes, fmt.Sprintf("%s names a local file, but a step does not read it, so the "+
				"machines get the name as text; use {copy: FILE, to: PATH}, or write the value itself", name))
		}
	}

	if slices.ContainsFunc(values, hasPlaceholder) {
		mistakes = append(mistakes, "steps have no templates, so the machines get {{ … }} as text; write the value "+
			"itself, or compute it in a command")
	}
	return mistakes
}

// hasPlaceholder looks at a value, which may be nil, and at the items of a list or mapping.
func hasPlaceholder(value *yaml.Node) bool {
	if value == nil {
		return false
	}
	isVariable := func(match []string) bool { return !slices.Contains(templateWords, match[1]) }
	return slices.ContainsFunc(append([]*yaml.Node{value}, value.Content...), func(n *yaml.Node) bool {
		return slices.ContainsFunc(placeholder().FindAllStringSubmatch(resolveAlias(n).Value, -1), isVariable)
	})
}

// findJoinedLines returns the likely mistakes of a step whose command or arguments have lost their line ends. Any
// argument of a site's module may be a command or a file's content.
func (r *fileReader) findJoinedLines(m mapping) (mistakes []string) {
	values := m.listArguments()
	values["run"] = cmp.Or(m["run"], values["run"])
	joinsLines := func(n *yaml.Node) bool { return r.tree.JoinsLines(resolveAlias(n)) }

	for _, name := range slices.Sorted(maps.Keys(values)) {
		if n := values[name]; n != nil && (joinsLines(n) || slices.ContainsFunc(n.Content, joinsLines)) {
			mistakes = append(mistakes, fmt.Sprintf("%s: %v", name, config.ErrJoinedLines))
		}
	}
	return mistakes
}

// findSplitArguments returns the likely mistakes in a step's lists of arguments for a program.
func (m mapping) findSplitArguments() (mistakes []string) {
	args := m.listArguments()
	for _, list := range []*yaml.Node{m["run"], args["argv"], args["args"]} {
		for _, word := range findCommaWords(list) {
			mistakes = append(mistakes, fmt.Sprintf("YAML splits %s into several arguments; "+
				"put a space after each comma if you mean that, or use %[1]q", word))
		}
	}
	return mistakes
}

// findCommaWords returns the words such as remount,ro in a list whose other commas have a space. list may be nil.
func findCommaWords(list *yaml.Node) (found []string) {
	if list == nil {
		return nil
	}

	var words [][]string
	hasSpaces := false
	for i, item := range list.Content {
		before := list.Content[max(i-1, 0)]
		isPlain := before.Style == 0 && before.Kind == yaml.ScalarNode
		touches := item.Line == before.Line && item.Column == before.Column+utf8.RuneCountInString(before.Value)+1
		hasSpaces = hasSpaces || i > 0 && isPlain && !touches
		if isPlain && touches && item.Style == 0 {
			words[len(words)-1] = append(words[len(words)-1], item.Value)
		} else {
			words = append(words, []string{item.Value})
		}
	}

	for _, parts := range words {
		if hasSpaces && len(parts) > 1 {
			found = append(found, strings.Join(parts, ","))
		}
	}
	return found
}

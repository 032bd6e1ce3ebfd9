// Package templates renders the templates of a copy for each machine. docs/reference/templates.md has the language.
//
// It is text/template with three changes, which rewrite.go makes in the parsed tree. Every access to a value can fail,
// so that nothing missing is written. Only the function default catches a missing value. And a value that must not be
// used is replaced by a refusal before any template runs, so that no function can reach its text.
package templates

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/mask"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
)

// Limits in bytes.
const (
	MaxFile   = 16 << 20 // MaxFile limits a template, its result for one machine, and a file of variables.
	maxOutput = 1 << 30  // maxOutput limits all results together.
)

// maxShownFailures limits the different errors in one message.
const maxShownFailures = 10

// JinjaAdvice follows a sentence that says where Jinja was found.
const JinjaAdvice = "Dominion uses Go templates, such as {{ .vars.port }}; " +
	"docs/daily/templates.md has a table from Jinja to Go"

// keywords has the words of text/template that listFunctions lacks.
const keywords = "if else end range with break continue define template block nil true false and or len slice call"

var (
	jinjaTag = lazyregexp.New(
		`\{%[-+]?\s*(?:if|elif|else|end\w+|for|set|include|import|from|extends|block|macro|raw|filter)\b|\{#-?\s(?s:.*?)#\}`)
	bareName        = lazyregexp.New(`\{\{-?\s*([A-Za-z_]\w*)(?:[.\[(]|\s*(?:[|~+]|-?\}\}))`)
	unknownFunction = lazyregexp.New(`^function "(\w+)" not defined`)
	// libraryError matches an error of text/template after the template's name.
	libraryError = lazyregexp.New(`(?s)^:(\d+)(?::\d+)?: (?:executing ".*?" at <.*?>: (?:error calling )?)?(.*)`)
)

// Set has the templates of one order, which share the answers of the overlord. Parse all of them, call Load, render
// them, and ask for Err. It is not safe for concurrent use.
type Set struct {
	fleet Fleet
	vars  *Vars
	words map[string]bool // words has each key and each string of the templates.

	own     map[string]*record
	matches map[string]match // The key is the argument of the function machines.
	groups  memberships

	buffer   limitedBuffer
	results  map[blob.Digest][]byte
	rendered int // rendered counts the bytes of results.

	failures map[failure][]string // The values are machines.
	order    []failure            // order has the failures as they occurred.
}

// failure is an error of a template, apart from the machines that have it.
type failure struct{ place, reason string }

// NewSet returns an empty Set.
func NewSet(fleet Fleet, vars *Vars) *Set {
	return &Set{
		fleet: fleet, vars: vars, words: make(map[string]bool), own: make(map[string]*record),
		matches: make(map[string]match), results: make(map[blob.Digest][]byte), failures: make(map[failure][]string),
	}
}

// Template is a parsed file.
type Template struct {
	// HasSecrets reports whether it may read variables that are secret.
	HasSecrets bool

	path   string
	parsed *template.Template
}

// Parse reads a template. Its error has the code Invalid, and begins with path.
func (s *Set) Parse(path string, content []byte) (*Template, error) {
	if bytes.IndexByte(content, 0) >= 0 {
		return nil, call.Errorf(call.Invalid, "%s is not text; save a template as UTF-8", path)
	}

	functions := listFunctions()
	t := &Template{path: path, parsed: template.New(rootName).Funcs(functions)}
	text := string(content)
	if _, err := t.parsed.Parse(text); err != nil {
		return nil, t.explainSyntax(text, err, slices.Sorted(maps.Keys(functions)))
	}

	r := rewriter{words: make(map[string]bool), jinjaAt: -1}
	for _, defined := range t.parsed.Templates() {
		r.rewriteList(defined.Root)
	}
	if r.jinjaAt >= 0 {
		return nil, t.refuseJinja(text, r.jinjaAt, text[r.jinjaAt:r.jinjaAt+2]+" begins a tag")
	}
	t.parsed.Funcs(listInternalFunctions())
	t.HasSecrets = r.words["vars"] && s.vars.isClosed
	for word, isUsed := range r.words {
		s.words[word] = s.words[word] || isUsed
	}
	return t, nil
}

// rootName stands for the path in the library's errors.
const rootName = "file"

// describeError takes an error of the library apart.
func (t *Template) describeError(err error) failure {
	parts := libraryError().FindStringSubmatch(strings.TrimPrefix(err.Error(), "template: "+rootName))
	if parts == nil {
		return failure{place: t.path, reason: err.Error()}
	}
	f := failure{place: t.path + ":" + parts[1], reason: parts[2]}
	if own, ok := errors.AsType[*valueError](err); ok {
		f.reason = own.text
	}
	return f
}

func (t *Template) explainSyntax(text string, err error, functions []string) error {
	if at := jinjaTag().FindStringIndex(text); at != nil {
		return t.refuseJinja(text, at[0], text[at[0]:at[0]+2]+" begins a tag")
	}
	known := slices.Concat(functions, strings.Fields(keywords))
	for _, at := range bareName().FindAllStringSubmatchIndex(text, -1) {
		if name := text[at[2]:at[3]]; !slices.Contains(known, name) {
			return t.refuseJinja(text, at[0], name+" looks like a variable")
		}
	}

	f := t.describeError(err)
	if name := unknownFunction().FindStringSubmatch(f.reason); name != nil {
		if near := input.Nearest(name[1], known); len(near) > 0 {
			f.reason += " (did you mean " + near[0] + "?)"
		}
	}
	if strings.Contains(f.reason, "'-'") {
		f.reason += `; read a key with a dash as in index .vars "a-b"`
	}
	return call.Errorf(call.Invalid, "%s: %s; see docs/reference/templates.md", f.place, f.reason)
}

func (t *Template) refuseJinja(text string, at int, finding string) error {
	line := 1 + strings.Count(text[:at], "\n")
	return call.Errorf(call.Invalid, "%s:%d: %s of Jinja; %s", t.path, line, finding, JinjaAdvice)
}

// Result is a rendered file.
type Result struct {
	Content []byte
	Digest  blob.Digest
}

// Render returns the result of a template for each of some loaded machines. Equal results share their bytes. A
// machine's own error is kept for Err, and its result is empty.
func (s *Set) Render(ctx context.Context, t *Template, machines []string) ([]Result, error) {
	listMachines := func(target string) (any, error) { return s.listMachines(ctx, target) }
	t.parsed.Funcs(template.FuncMap{
		"machines":                  listMachines,
		"machines" + optionalSuffix: func(target string) (any, error) { return dropMissing(listMachines(target)) },
	})

	results := make([]Result, len(machines))
	var result Result
	var err error
	isForAll := false // A run that has read nothing of its machine would end alike for the others.
	for i, name := range machines {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if !isForAll {
			own := s.own[name]
			own.wasRead = false
			result, err = s.execute(t, own)
			isForAll = !own.wasRead
		}
		if s.rendered > maxOutput {
			return nil, call.Errorf(call.Invalid, "the files of all machines are larger than %s; copy to fewer "+
				"machines at a time", phrase.BytesText(maxOutput))
		}

		if asked, ok := errors.AsType[*fleetError](err); ok {
			return nil, fmt.Errorf("%s: %w", t.describeError(err).place, asked)
		}
		if err != nil {
			s.addFailure(t.describeError(err), name)
			continue
		}
		results[i] = result
	}
	return results, nil
}

func (s *Set) execute(t *Template, own *record) (Result, error) {
	s.buffer = s.buffer[:0]
	if err := t.parsed.Execute(&s.buffer, own); err != nil {
		return Result{}, err
	}

	digest := blob.Digest(sha256.Sum256(s.buffer))
	if _, isKnown := s.results[digest]; !isKnown {
		s.results[digest] = bytes.Clone(s.buffer)
		s.rendered += len(s.buffer)
	}
	return Result{Content: s.results[digest], Digest: digest}, nil
}

func (s *Set) addFailure(f failure, machine string) {
	if s.failures[f] == nil {
		s.order = append(s.order, f)
	}
	s.failures[f] = append(s.failures[f], machine)
}

// Err returns the errors of all machines, one in each line, with the code Invalid. It is nil if there were none.
func (s *Set) Err() error {
	if len(s.order) == 0 {
		return nil
	}

	var lines []string
	for _, f := range s.order[:min(len(s.order), maxShownFailures)] {
		machines := phrase.ReadableNames(s.failures[f])
		lines = append(lines, fmt.Sprintf("%s: for %s: %s", f.place, machines, s.hideSecrets(f.reason)))
	}
	if more := len(s.order) - len(lines); more > 0 {
		lines = append(lines, "and "+phrase.Plural(more, "further error"))
	}
	return call.Errorf(call.Invalid, "%s", strings.Join(lines, "\n"))
}

// hideSecrets masks the values of closed variables, which a function may have quoted in its error.
func (s *Set) hideSecrets(text string) string {
	const shortest = 6 // Shorter values are also ordinary words.
	for _, value := range s.vars.texts {
		if s.vars.isClosed && len(value) >= shortest && !s.words[value] {
			text = strings.ReplaceAll(text, truncate.Bytes(value, 40), mask.Hidden)
		}
	}
	return text
}

// limitedBuffer takes at most MaxFile bytes.
type limitedBuffer []byte

// Write implements io.Writer.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > MaxFile {
		return 0, fmt.Errorf("the result is larger than %s", phrase.BytesText(MaxFile))
	}
	*b = append(*b, p...)
	return len(p), nil
}

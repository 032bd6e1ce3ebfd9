//go:build linux

package builtin_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/internal/minion"
	"dominion/internal/testing/repotest/pagetest"
	"dominion/module"
)

const (
	docs   = "../../../docs/modules"
	byHand = "\n<!-- make generate keeps the rest of this page -->\n"
)

// TestDocs: each built-in module has a page that says what its schema says, and a row in the index.
func TestDocs(t *testing.T) {
	tab, err := module.NewTable(minion.Modules(nil, nil))
	if err != nil {
		t.Fatal(err)
	}
	mods := minion.Modules(nil, nil)
	pages := map[string]string{"README.md": index(mods, tab.Schemas())}
	for _, mod := range mods {
		pages[mod.Name+".md"] = page(mod, tab.Schemas())
	}
	for name, want := range pages {
		t.Run(strings.TrimSuffix(name, ".md"), func(t *testing.T) {
			file := filepath.Join(docs, name)
			got, _ := os.ReadFile(file) // a new module has no page yet
			if _, notes, found := strings.Cut(string(got), byHand); found {
				want += byHand + notes
			}
			pagetest.Compare(t, file, want)
		})
	}
	files, err := filepath.Glob(docs + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if pages[filepath.Base(f)] == "" {
			t.Errorf("%s is the page of no built-in module", f)
		}
	}
}

const indexHead = `# Modules

Every agent has these modules, and you can [write your own](../daily/writing-modules.md).

    dominion modules service.restart                # show a method's arguments and result
    dominion call 'web*' service.restart nginx      # call it

| module | methods |
|---|---|
`

// index returns the page that lists all modules with their methods.
func index(mods []module.Module, schemas []module.Schema) string {
	var rows []string
	for _, mod := range mods {
		var methods []string
		for _, s := range schemas {
			if name, ok := strings.CutPrefix(s.Name, mod.Name+"."); ok {
				methods = append(methods, name)
			}
		}
		if mod.Name == "func" { // too many for one row
			methods = []string{"the methods of [Func](../migrate/from-func.md), with their old names and results"}
		}
		rows = append(rows, fmt.Sprintf("| [%s](%[1]s.md) | %s |\n", mod.Name, strings.Join(methods, ", ")))
	}
	slices.Sort(rows)
	return indexHead + strings.Join(rows, "")
}

func page(mod module.Module, schemas []module.Schema) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Module %s\n\n%s", mod.Name, wrap(mod.Doc, ""))
	if mod.Name == "func" { // some two hundred, all of which take args and give value
		b.WriteString("\nEach line has the method with its arguments, and its effect.\n\n")
		for _, s := range schemas {
			if strings.HasPrefix(s.Name, mod.Name+".") {
				b.WriteString(wrap(fmt.Sprintf("* `%s` (%s), %s: %s", s.Name, strings.TrimPrefix(s.Fields[0].Doc, "list in JSON: "), s.Effect, s.Doc), "  "))
			}
		}
		return b.String()
	}
	for _, s := range schemas {
		if !strings.HasPrefix(s.Name, mod.Name+".") {
			continue
		}
		limit := "no timeout"
		if s.Timeout != "0s" {
			limit = "timeout " + strings.Replace(s.Timeout, "m0s", "m", 1)
		}
		fmt.Fprintf(&b, "\n## %s\n\n%s\n", s.Name, wrap(fmt.Sprintf("%s Effect: %s; %s.", s.Doc, s.Effect, limit), ""))
		fieldList(&b, "Input", s.Fields, "")
		fieldList(&b, "Answer", s.Output, "")
	}
	return b.String()
}

func fieldList(b *strings.Builder, title string, fields []module.Field, in string) {
	switch {
	case in != "":
	case len(fields) == 0:
		fmt.Fprintf(b, "* %s: nothing\n", title)
	default:
		fmt.Fprintf(b, "* %s:\n", title)
	}
	for _, f := range fields {
		b.WriteString("  " + wrap(fmt.Sprintf("* `%s%s` (%s): %s%s", in, f.Name, f.Type, f.Doc, limits(f)), "    "))
		fieldList(b, title, f.Fields, in+f.Name+".")
	}
}

var word = regexp.MustCompile("(?:`[^`]*`|\\S)+")

// wrap breaks a text into lines of at most 118 bytes. All but the first begin with indent.
func wrap(text, indent string) string {
	words := word.FindAllString(text, -1)
	done, line := "", words[0]
	for _, w := range words[1:] {
		if len(line)+1+len(w) > 118 {
			done, line = done+line+"\n", indent+w
		} else {
			line += " " + w
		}
	}
	return done + line + "\n"
}

// limits says in words what the schema adds to a field's line.
func limits(f module.Field) string {
	var s []string
	add := func(format, value string) {
		if value != "" {
			s = append(s, fmt.Sprintf(format, value))
		}
	}
	if f.Required {
		s = append(s, "required")
	}
	add("default `%s`", f.Default)
	unit := map[string]string{"string": " bytes", "bytes": " bytes", "[]string": " entries", "map[string]string": " entries"}[f.Type]
	bound := func(word, n string) {
		if one, ok := map[string]string{" bytes": " byte", " entries": " entry"}[unit]; ok && n == "1" {
			add(word+" %s"+one, n)
			return
		}
		add(word+" %s"+unit, n)
	}
	bound("at least", f.Min)
	bound("at most", f.Max)
	add("one of %s", strings.Join(f.Enum, ", "))
	if len(f.Pattern) > 100 {
		s = append(s, "`dominion modules` shows the pattern")
	} else {
		add("of the form `%s`", f.Pattern)
	}
	add("also as %s", map[string]string{"percent": "`80%`", "bytes": "`20M`", "seconds": "`5min`", "names": "`a,b`"}[f.Unit])
	if f.Secret {
		s = append(s, "secret: never shown")
	}
	if len(s) == 0 {
		return ""
	}
	return " (" + strings.Join(s, "; ") + ")"
}

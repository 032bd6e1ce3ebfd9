package settings_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/internal/minion"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/repotest/pagetest"
	"dominion/internal/text/config"
)

const (
	repository = "../../../.."
	page       = repository + "/docs/reference/configuration.md"
	generated  = "<!-- make generate writes the rest of this page from the comments of the configuration structs -->\n"
)

var (
	// The comment of a key ends with its default and an example.
	commentEnd = regexp.MustCompile("(?:Default: .+|Required)\\. Example: `([^`]+)`\\.$")
	pageName   = regexp.MustCompile(`docs/(\w+/([\w-]+\.md))`)
	// commentParts finds the meaning and the default in such a comment.
	commentParts = regexp.MustCompile(`^(.*?)(?: (?:Default: (.+)|Required)\. Example: .*)?$`)
)

// key is one key of a configuration file.
type key struct {
	name    string // with the keys above it: retention.results
	kind    string // empty: it only holds other keys
	comment string
	example string // YAML
	below   []key
}

// TestConfigurationPage: docs/reference/configuration.md has every key of both files as the code describes it.
func TestConfigurationPage(t *testing.T) {
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(old), generated)
	pagetest.Compare(t, page, head+generated+
		"\n## overlord.yaml\n\n"+render(keysOf(t, reflect.TypeFor[settings.Config](), ""))+
		"\n## minion.yaml\n\n"+render(keysOf(t, reflect.TypeFor[minion.Config](), "")))
	files := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(head, -1)
	if len(files) != 2 {
		t.Fatalf("%s shows %d whole files; want overlord.yaml and minion.yaml", page, len(files))
	}
	check[settings.Config](t, files[0][1])
	check[minion.Config](t, files[1][1])
}

// TestConfigurationExamples: the daemons accept the example of every key.
func TestConfigurationExamples(t *testing.T) {
	overlord := keysOf(t, reflect.TypeFor[settings.Config](), "")
	check[settings.Config](t, exampleFile(overlord, "join", "sso"))
	check[settings.Config](t, exampleFile(overlord, "parent", "parent_proxy", "parent_proxy_login_file",
		"autosign.*", "provision.approve.*", "sso.ca_file"))
	agent := keysOf(t, reflect.TypeFor[minion.Config](), "")
	check[minion.Config](t, exampleFile(agent, "events.*"))
	check[minion.Config](t, exampleFile(agent, "events.check", "events.outside"))
	check[minion.Config](t, exampleFile(agent, "events.when", "events.level", "events.critical", "events.outside"))
	check[minion.Config](t, exampleFile(agent, "events.when", "events.critical", "events.check", "events.for"))
}

// check reads a file as its daemon does.
func check[T interface{ Check() error }](t *testing.T, file string) {
	t.Helper()
	file = strings.ReplaceAll(file, "sha256:…", "sha256:"+strings.Repeat("a", 64))
	c, err := config.Parse[T]("example", []byte(file))
	if err == nil {
		err = c.Check()
	}
	if err != nil {
		t.Errorf("%v in:\n%s", err, file)
	}
}

// exampleFile returns a file with the examples of all keys except those named. With "a.*" the list a has its
// own example, not one entry made of the examples of its keys.
func exampleFile(keys []key, except ...string) string {
	var b strings.Builder
	for _, k := range keys {
		short := k.name[strings.LastIndex(k.name, ".")+1:]
		switch {
		case slices.Contains(except, k.name):
		case k.below == nil || slices.Contains(except, k.name+".*"):
			fmt.Fprintf(&b, "%s: %s\n", short, k.example)
		default: // a list takes one entry without a dash
			fmt.Fprintf(&b, "%s:\n", short)
			for line := range strings.Lines(exampleFile(k.below, except...)) {
				b.WriteString("  " + line)
			}
		}
	}
	return b.String()
}

// keysOf returns the keys of a configuration struct, in the order of its fields.
func keysOf(t *testing.T, of reflect.Type, prefix string) []key {
	t.Helper()
	var keys []key
	comments := fieldComments(t, of)
	for field := range of.Fields() {
		name := field.Tag.Get("yaml")
		if name == "" || name == "-" {
			continue
		}
		k := key{name: prefix + name, kind: kindOf(field), comment: comments[field.Name]}
		switch k.kind {
		case "":
			k.below = keysOf(t, field.Type, k.name+".")
		case "list of rules":
			k.below = keysOf(t, field.Type.Elem(), k.name+".")
		}
		if m := commentEnd.FindStringSubmatch(k.comment); m != nil {
			k.example = m[1]
		} else if k.kind != "" || k.comment == "" {
			t.Errorf("%s.%s needs a comment that ends with: Default: VALUE. Example: `VALUE`.", of, field.Name)
		}
		keys = append(keys, k)
	}
	return keys
}

// kindOf returns the type of a key, in the words of docs/reference/values.md.
func kindOf(field reflect.StructField) string {
	switch field.Type {
	case reflect.TypeFor[config.Duration](), reflect.TypeFor[*config.Duration]():
		return "duration"
	case reflect.TypeFor[config.Bytes]():
		return "size"
	case reflect.TypeFor[config.Text]():
		return "text"
	case reflect.TypeFor[[]string](), reflect.TypeFor[rules.Command](), reflect.TypeFor[[]rules.Command](),
		reflect.TypeFor[[]config.Phrase]():
		return "list"
	}
	if unit := field.Tag.Get("unit"); unit != "" {
		return "size in " + unit
	}
	switch field.Type.Kind() {
	case reflect.Struct:
		return ""
	case reflect.Slice:
		return "list of rules"
	case reflect.Bool:
		return "yes or no"
	case reflect.Int:
		return "number"
	default:
		return "text"
	}
}

// fieldComments reads the comments of a struct's fields from its source, each as one line.
func fieldComments(t *testing.T, of reflect.Type) map[string]string {
	t.Helper()
	comments := map[string]string{}
	paths, _ := filepath.Glob(repository + strings.TrimPrefix(of.PkgPath(), "dominion") + "/*.go") // the pattern is valid
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(source), "type "+of.Name()+" struct") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == of.Name() {
				for _, f := range spec.Type.(*ast.StructType).Fields.List {
					comments[f.Names[0].Name] = strings.Join(strings.Fields(f.Doc.Text()), " ")
				}
			}
		}
	}
	return comments
}

// render returns a table of the plain keys, and then a section for each key that has others below it.
func render(keys []key) string {
	table, sections := pagetest.Header("key", "type", "default", "example", "meaning"), ""
	for _, k := range keys {
		parts := commentParts.FindStringSubmatch(pageName.ReplaceAllString(k.comment, "[$2](../$1)"))
		if k.kind != "" {
			table += pagetest.Row("`"+k.name+"`", k.kind, cmp.Or(parts[2], "required"), "`"+k.example+"`", parts[1])
		}
		if k.below != nil {
			about := parts[1]
			if k.kind != "" {
				about = "Each rule has these keys."
			}
			sections += "\n### " + k.name + "\n\n" + about + "\n\n" + render(k.below)
		}
	}
	return table + sections
}

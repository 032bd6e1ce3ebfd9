package config_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/text/config"
)

type daemon struct {
	Name  string   `yaml:"name"`
	Count int      `yaml:"count"`
	Rules []rule   `yaml:"rules"`
	Hosts []string `yaml:"hosts"`
	Below rule     `yaml:"below"`
	Gone  string   `yaml:"-"`
}

type rule struct {
	Glob string `yaml:"glob"`
}

func TestParse(t *testing.T) {
	got, err := config.Parse[daemon]("d.yaml", []byte("name: a\nrules:\n- glob: x*\n"))
	if err != nil || got.Name != "a" || len(got.Rules) != 1 || got.Rules[0].Glob != "x*" {
		t.Errorf("Parse = %+v, %v", got, err)
	}
	if got, err := config.Parse[daemon]("d.yaml", nil); err != nil || got.Name != "" {
		t.Errorf("Parse of an empty file = %+v, %v", got, err)
	}
}

var libraryWords = regexp.MustCompile(`unmarshal|!!str|\[\]string|strconv|token|config_test\.|yaml: line`)

func TestParseShortForms(t *testing.T) {
	got, err := config.Parse[daemon]("d.yaml", []byte("# CR alone\rname: 010\rhosts: a:1\rrules: &r {glob: x}\rbelow: {<<: *r}"))
	if want := (daemon{Name: "010", Hosts: []string{"a:1"}, Rules: []rule{{"x"}}, Below: rule{"x"}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Parse = %+v, %v; want %+v", got, err, want)
	}
}

func TestLocate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "d.yaml")
	if err := os.WriteFile(path, []byte("name: a\nbelow:\n  glob: x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, place := range map[string]string{"name: bad": ":1", "below: glob: bad": ":3", "below.glob: bad": ":3", "below: other: bad": ":2", "count: bad": ""} {
		if got, want := config.Locate(path, errors.New(text)).Error(), path+place+": "+text; got != want {
			t.Errorf("Locate = %q; want %q", got, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"unknown key", "name: a\ncolour: red\n", `d.yaml:2: key "colour": unknown; the keys are name, count, rules`},
		{"unknown key below", "rules:\n- glub: x\n", `d.yaml:2: key "glub": unknown; did you mean glob?`},
		{"unknown key merged", "below: {<<: {glub: x}}\n", `d.yaml:1: key "glub": unknown`},
		{"merged into itself", "below: &a {<<: *a}\n", "too many values"},
		{"aliases of aliases", "below: &a {<<: [" + strings.Repeat("*a,", 1000) + "]}\n", "too many values"},
		{"wrong type", "count: many\n", `d.yaml:1: key "count": got "many"; expected a whole number`},
		{"list for a value", "name: [a, b]\n", `key "name": expected a single value`},
		{"value for keys", "below: off\n", "expected a mapping, such as below: {glob: off}"},
		{"wrong tag", "name: !!int a\n", "remove the tag"},
		{"key twice", "name: a\nname: b\n", `d.yaml:2: key "name": duplicate key; it is also in line 1`},
		{"open bracket", "name: [\n", "a bracket or a comma is missing"},
		{"open quote", "name: 'a\n", "a quote is not closed"},
		{"glob", "name: *\n", "in quotes"},
		{"code fence", "```yaml\nbelow: {}\n```\n", "d.yaml:1: remove the lines with ```"},
		{"tab", "below:\n\tglob: x\n", "d.yaml:2: character 1 is a tab"},
		{"no-break space after a colon", "name:\u00a0a\ncount: 1\n", "d.yaml:1: character 6 is a no-break space"},
		{"no-break space in the only line", "name:\u00a0a\n", "a no-break space"},
		{"no-break space as indentation", "below:\n\u00a0\u00a0glob: x\n", "a no-break space"},
		{"no space after a colon", "name:a\n", "a space after the colon"},
		{"Latin-1", "name: \xe9t\xe9\n", "save it as UTF-8"},
		{"two documents", "name: a\n---\nname: b\n", "a second YAML document"},
		{"too long", strings.Repeat("#", config.MaxSize+1), "larger than"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := config.Parse[daemon]("d.yaml", []byte(tt.text))
			if _, ok := errors.AsType[*config.Error](err); !ok || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Parse = %v; want an error with %q", err, tt.want)
			}
			if word := libraryWords.FindString(fmt.Sprint(err)); word != "" {
				t.Errorf("%v has the word %q", err, word)
			}
		})
	}
}

func TestLoadMissing(t *testing.T) {
	if _, err := config.Load[daemon](filepath.Join(t.TempDir(), "none.yaml")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Load = %v; want ErrNotExist", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("name: a\nrules:\n- glob: x*\n"))
	f.Add([]byte("rules:\n- glub: x\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := config.Parse[daemon]("d.yaml", b); err != nil {
			if _, ok := errors.AsType[*config.Error](err); !ok {
				t.Fatalf("error %v is no *config.Error", err)
			}
		}
	})
}

func TestSyntaxErrorNamesItsLine(t *testing.T) {
	for text, want := range map[string]int{
		`a: {b: "c" d: e}`:                     1,
		"a: [\n":                               1,
		"a:\n- {b: c}\n- {b: 'c' d: e}\n- f\n": 3,
		"a: 1\nb: ['c' 'd']\ne: 2\n":           2,
		"a: 1\nb: [c, , d]\ne: 2\n":            2,
		"a: 1\nb: 2\n- c\nd: 3\n":              3,
		"- a\n- b\nc: 1\n- d\n":                3,
		"a: 1\nb: @c\nd: 2\n":                  2,
		"a: 1\nb: c: d\ne: 2\n":                2,
	} {
		_, err := config.Document([]byte(text))
		if e, ok := errors.AsType[*config.Error](err); !ok || e.Line != want {
			t.Errorf("%q: %v; want line %d", text, err, want)
		}
	}
}

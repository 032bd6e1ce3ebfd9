package templates

import (
	"errors"
	"strings"
	"testing"

	"dominion/internal/text/config"
)

var goodVars = map[string]string{
	"\ufeffall:\r\n  a: 1\r\n":                                     `{"a":1,"given":"x"}`,
	"---\nall: {a: '1', b: 1e3, c: 1_000, d: 2027-01-08, e: 0.5}":  `{"a":"1","b":"1e3","c":"1_000","d":"2027-01-08","e":0.5,"given":"x"}`,
	"all:\n  a: |\n    x\n    y\n  given: y":                       `{"a":"x\ny\n","given":"x"}`,
	"all: &all {a: 1, b: 2}\nmachines: {web010: {b: 3, <<: *all}}": `{"a":1,"b":3,"given":"x"}`,
	"all: {m: {a: 1}}\ngroups: {web: {m: {b: 2}}, db: }":           `{"given":"x","m":{"b":2}}`,
	`{"all": {"a": [true, "no"]}, "groups": null}`:                 `{"a":[true,"no"],"given":"x"}`,

	"groups: {web: {a: 1}, prod: {a: 2}}\nmachines: {web010: {a: 3}}": `{"a":3,"given":"x"}`,
}

func TestVariablesAreReadAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	for text, want := range goodVars {
		got, err := render(t.Context(), newFleet(), text, []string{"web010"}, "{{toJson .vars}}")
		if err != nil || got[0] != want {
			t.Errorf("%q gives %q, %v; want %s", text, got, err, want)
		}
	}
}

var badVars = map[string]string{
	"":                                 "the file is empty",
	"port: 80":                         `1: key "port": unknown; put a variable below`,
	"- a":                              "expected lines of KEY: VALUE",
	"all:\n  a:secret":                 "2: expected lines of KEY: VALUE",
	"all:\n  a: 1\n  a: secret":        `3: key "a": duplicate key; it is also in line 2`,
	"all:\n  a: {{ secret }}":          "2: expected a name as the key",
	"all:\n  a: !vault secret":         "begins with ! in quotes",
	"all:\n  a: !!binary c2VjcmV0":     "2: YAML tags",
	"all: {a: [1, null]}":              "an entry of the list is empty",
	"all: {a: &a [*a]}":                "an alias of itself",
	"all: &a {<<: *a}":                 "an alias of itself",
	"all: {<<: secret}":                "expected the alias of a mapping",
	"machines: {'web*': {a: secret}}":  `key "web*"`,
	"machines: {web1: {}, WEB1: {}}":   "duplicate name",
	"groups:\n  web:\n\ta: secret":     "is a tab",
	"all: {a: 1}\n---\nall: {a: more}": "a second YAML document",
}

func TestBadVariablesNameTheirLineAndNoValue(t *testing.T) {
	t.Parallel()
	for text, want := range badVars {
		err := new(Vars).parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q gives %v; want %q", text, err, want)
		}
	}
}

func FuzzVars(f *testing.F) {
	for _, texts := range []map[string]string{goodVars, badVars} {
		for text := range texts {
			f.Add([]byte(text))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if err := new(Vars).parse(text); err != nil && !errors.As(err, new(*config.Error)) {
			t.Errorf("the error is %v; want a *config.Error", err)
		}
	})
}

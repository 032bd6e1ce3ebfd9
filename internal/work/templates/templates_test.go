package templates

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// listedFleet is a Fleet that counts its questions.
type listedFleet struct {
	machines []Machine
	groups   map[string]Group
	asked    []string
}

func newFleet() *listedFleet {
	return &listedFleet{
		machines: []Machine{
			{Name: "db10", Facts: []byte(`{"ip":"10.0.0.10","model":"A (B)"}`), Labels: map[string]string{"room": "B 1"}},
			{Name: "db2", Facts: []byte(`{"ip":"10.0.0.2","model":"A (B)"}`), Labels: map[string]string{"room": "A 1"}},
			{Name: "far1", NoFacts: "its site is silent", NoLabels: "its site is silent"},
			{Name: "web010", Labels: map[string]string{"backup": "off"}, Facts: []byte(
				`{"ip":"10.0.1.1","model":"A (B)","bytes":68719476736,"ips":["a","b"],"note":"a\nb","none":null}`)},
		},
		groups: map[string]Group{
			"db": {Members: []string{"db10", "db2"}}, "web": {Members: []string{"web010"}, Undecided: []string{"far1"}},
			"prod": {Members: []string{"db2", "web010"}}, "empty": {},
		},
	}
}

func (f *listedFleet) Describe(_ context.Context, names []string, withFacts bool) ([]Machine, error) {
	f.asked = append(f.asked, fmt.Sprint("describe ", withFacts))
	return f.pick(names), nil
}

func (f *listedFleet) pick(names []string) []Machine {
	return slices.DeleteFunc(slices.Clone(f.machines), func(m Machine) bool {
		_, has := slices.BinarySearch(names, m.Name)
		return !has
	})
}

func (f *listedFleet) Match(_ context.Context, text string, _ bool) ([]Machine, error) {
	f.asked = append(f.asked, "match "+text)
	g, exists := f.groups[strings.TrimPrefix(text, "@")]
	if !exists {
		return nil, call.Errorf(call.Invalid, "no such group")
	}
	return f.pick(g.Members), nil
}

func (f *listedFleet) ListGroups(context.Context, []string) (map[string]Group, error) {
	f.asked = append(f.asked, "groups")
	return f.groups, nil
}

func (*listedFleet) SeesAll(context.Context) (bool, error) { return true, nil }

const someVars = `
all: {port: 80, mode: 0644, version: 1.10, tls: no, debug: false, zero: 0, blank: "", gone: 1, list: [b, a], m: {x: 1},
  typed: {a: False, b: 1.0, c: no, d: null}, pin: 123456, password: HUNTER22}
groups:
  web: {port: 8080, zone: a, same: [1], gone: null}
  prod: {zone: b, same: [1]}
machines:
  DB2: {port: 5432}
`

// render returns the results of some templates for each machine in turn.
func render(ctx context.Context, fleet Fleet, varsText string, machines []string, texts ...string) ([]string, error) {
	vars := &Vars{path: "vars.yaml", isClosed: true, given: map[string]any{"given": "x"}}
	if err := vars.parse([]byte(varsText)); err != nil {
		return nil, err
	}
	set := NewSet(fleet, vars)
	var parsed []*Template
	for _, text := range texts {
		t, err := set.Parse("a.conf", []byte(text))
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, t)
	}
	if err := set.Load(ctx, machines); err != nil {
		return nil, err
	}

	var files []string
	for _, t := range parsed {
		results, err := set.Render(ctx, t, machines)
		if err != nil {
			return nil, err
		}
		for _, r := range results {
			files = append(files, string(r.Content))
		}
	}
	return files, set.Err()
}

var goodTemplates = map[string]string{
	`{{.name}} {{.vars.port}} {{.vars.given}} {{.facts.model}} {{join "," .groups}}`: "web010 8080 x A (B) prod,web",

	`{{.vars.mode}} {{.vars.version}} {{.vars.tls}} {{.facts.bytes}} {{.vars.same | first}}`: "0644 1.10 no 68719476736 1",
	`{{range machines "@db"}}{{.name}} {{.facts.ip}}:{{.vars.port}} {{.labels.room}};{{end}}`: "db2 10.0.0.2:5432 A 1;" +
		"db10 10.0.0.10:80 B 1;",

	`{{.vars.nope | default 1}} {{default 2 .labels.nope}} {{.vars.nope.deep | default 3}}`:           "1 2 3",
	`{{index .vars "nope" "x" | default 4}} {{.vars.gone | default 5}} {{.facts.none | default 6}}`:   "4 5 6",
	`{{.vars.debug | default true}} {{.vars.zero | default 1}} <{{.vars.blank | default "x"}}>`:       "false 0 <>",
	`{{range machines "@empty" | default list}}x{{else}}none{{end}} {{first list | default "empty"}}`: "none empty",

	`{{if .vars.tls}}a{{end}}{{with .labels.backup}}b{{end}}{{if and .vars.tls true}}c{{end}}`:    "",
	`{{if not .vars.tls}}a{{end}}{{if or .vars.tls .vars.debug}}b{{end}} {{or .vars.debug "no"}}`: "a no",
	`{{hasKey .vars "port"}} {{hasKey .labels "x"}} {{has "web" .groups}} {{eq .vars.port 8080}}`: "true false true true",

	`{{regexFind "[0-9]+$" .name | int}} {{add "08" 1}} {{mul .facts.bytes 0.25}} {{div 7 2}}`: "10 9 17179869184 3",
	`{{add 0.1 0.2}} {{mul 1.1 100}} {{printf "%03d %v" 7 .name}} {{quote .vars.port}}`:        `0.3 110 007 web010 "8080"`,
	`{{sortAlpha .vars.list | join ""}}{{join "" .vars.list}} {{toJson .vars.m}}`:              `abba {"x":1}`,

	`{{toJson .vars.typed}} {{.vars.typed.a}} {{if .vars.typed.a}}x{{end}}`: `{"a":false,"b":1.0,"c":"no","d":null} False `,
	`{{toYaml .vars.typed}}`: "a: False\nb: 1.0\nc: \"no\"\nd: null",
	`{{gt "9" "10"}} {{lt "9" 10}} {{gt .facts.bytes 7.5}} {{lt "a" "b"}}`:                                    "false true true true",
	`{{eq .vars.tls false}} {{eq .vars.typed.b 1}} {{eq .vars.version "1.1"}} {{ne .vars.port "8080"}}`:       "true true false false",
	`{{printf "%.1f %s %03d" .vars.typed.b .vars.port "08"}} {{b64enc .vars.pin}} {{hasKey .facts.site "x"}}`: "1.0 8080 008 MTIzNDU2 false",

	`{{eq .vars.typed.a "off"}} {{printf "%t %04o %o" .vars.typed.a .vars.mode 8}}`: "true false 0644 10",
	`{{define "x"}}{{.name}}{{end}}{{$f := .facts}}{{template "x" .}} {{$f.ip}} {{(first (machines "@db")).name}}`: "web010 " +
		"10.0.1.1 db2",
	"${#a[@]} {%d} {{`{% if %}`}}\r\n": "${#a[@]} {%d} {% if %}\r\n",
}

func TestTemplatesGiveTheValuesAsTheyWereTyped(t *testing.T) {
	t.Parallel()
	for text, want := range goodTemplates {
		got, err := render(t.Context(), newFleet(), someVars, []string{"web010"}, text)
		if err != nil || got[0] != want {
			t.Errorf("%s gives %q, %v; want %q", text, got, err, want)
		}
	}
}

var badTemplates = map[string]string{
	"\n{{.vars.nope}}":                   "a.conf:2: for db2,web010: .vars.nope is missing",
	`{{if .labels.backup}}{{end}}`:       "a.conf:1: for db2: .labels.backup is missing",
	`{{index .labels "a-b"}}`:            `the entry "a-b" is missing`,
	`{{upper .vars.nope | default 1}}`:   ".vars.nope is missing",
	`{{.vars.nope | default .vars.no}}`:  ".vars.no is missing",
	`{{.port | default 80}}`:             "write .vars.port",
	`{{.vars.port.x | default 1}}`:       "of another type",
	`{{.vars.zone | default "c"}}`:       "for web010: .vars.zone differs between the groups prod and web in vars.yaml",
	`{{.facts.note | default "x"}}`:      "for web010: .facts.note contains a control character",
	`{{first list}}`:                     "first list has no value",
	`{{.vars.list}}`:                     ".vars.list is a list or a mapping",
	`{{toJson .}}`:                       "a whole machine cannot be encoded",
	`{{printf "%d" .name}}`:              "a whole number",
	`{{gt .name 1}}`:                     "a number such as",
	`{{.vars.a-b}}`:                      `index .vars "a-b"`,
	`{{printf "%s %s" .vars.port}}`:      "do not fit the format",
	`{{add "x" 1}}`:                      "a number such as",
	`{{div 1 0}}`:                        "a divisor is zero",
	`{{fail "not ready"}}`:               "for db2,web010: not ready",
	`{{env "HOME"}}`:                     `function "env" not defined`,
	`{{now}}`:                            "now looks like a variable of Jinja",
	`{{.name | uper}}`:                   "did you mean upper?)",
	`{{range 99999999}}123456789{{end}}`: "the result is larger than",

	`{{range machines "@empty"}}{{end}}`:                 `machines "@empty" has no machine`,
	`{{range machines "@nope" | default list}}{{end}}`:   "no such group",
	`{{range machines "@db"}}{{.facts.nope}}{{end}}`:     ".facts.nope of db2 is missing",
	`{{range machines "@db"}}{{.facts.model}}{{end}}`:    ".facts.model of db2 contains other characters",
	`{{range machines "@db"}}{{toYaml .facts}}{{end}}`:   ".facts.model of db2 contains other characters",
	"a\n{% if x %}\n{{ .name }}{% endif %}":              "a.conf:2: {% begins a tag of Jinja",
	"{# note #}":                                         "a.conf:1: {# begins a tag of Jinja",
	"\n\n{{ ansible_facts['hostname'] | default('x') }}": "a.conf:3: ansible_facts looks like a variable of Jinja",
	"{\x00{\x00": "a.conf is not text",
}

func TestErrorsNameTheFileTheLineTheKeyAndTheMachines(t *testing.T) {
	t.Parallel()
	for text, want := range badTemplates {
		_, err := render(t.Context(), newFleet(), someVars, []string{"db2", "web010"}, text)
		if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v; want %q", text, err, want)
		}
	}
}

func TestNoDefaultHidesAnUnknownValue(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`{{.facts.ip | default 1}}`, `{{.labels.x | default 1}}`, `{{hasKey .labels "x"}}`, `{{has "web" .groups}}`,
		`{{.vars.port | default 1}}`, `{{hasKey .vars "zone"}}`,
	} {
		_, err := render(t.Context(), newFleet(), someVars, []string{"far1"}, text)
		if err == nil || !strings.Contains(err.Error(), "is unknown, because") {
			t.Errorf("%s gives %v; want an unknown value", text, err)
		}
	}
}

func TestNoDefaultHidesAFactWhoseProgramFailed(t *testing.T) {
	t.Parallel()
	for _, site := range []string{``, `"site":{"size":1},`} {
		fleet := newFleet()
		fleet.machines[0].Facts = []byte(`{` + site + `"os":"debian","problems":["colour: exit 1"]}`)
		for _, text := range []string{
			`{{.facts.site.colour | default "none"}}`, `{{hasKey .facts.site "colour"}}`,
			`{{range .facts.site}}{{end}}`, `{{toJson .facts.site}}`,
		} {
			_, err := render(t.Context(), fleet, "all:", []string{"db10"}, text)
			if err == nil || !strings.Contains(err.Error(), "could not gather all facts") {
				t.Errorf("%s gives %v; want an unknown value", text, err)
			}
		}
		if got, err := render(t.Context(), fleet, "all:", []string{"db10"}, "{{.facts.os}}"); err != nil || got[0] != "debian" {
			t.Errorf("another fact gives %q, %v", got, err)
		}
	}
}

func TestErrorShowsNoSecretVariable(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`{{range .vars.password}}{{end}}`, `{{index .vars .vars.password}}`, `{{fail .vars.password}}`} {
		_, err := render(t.Context(), newFleet(), someVars, []string{"db2"}, text)
		if err == nil || strings.Contains(err.Error(), "HUNTER") || !strings.Contains(err.Error(), "***") {
			t.Errorf("%s gives %v; want a masked value", text, err)
		}
	}
}

func TestFactOfAnotherMachineCannotBreakOutOfItsPlace(t *testing.T) {
	t.Parallel()
	const evil = "EVIL"
	ways := []string{
		`{{$v}}`, `{{$v | default 1}}`, `{{printf "%v" $v}}`, `{{print $v}}`, `{{println $v}}`, `{{quote $v}}`,
		`{{html $v}}`, `{{js $v}}`, `{{urlquery $v}}`, `{{toString $v}}`, `{{toJson $v}}`, `{{toPrettyJson $v}}`,
		`{{toYaml $v}}`, `{{join "," $v}}`, `{{join "," (list $v)}}`, `{{sortAlpha $v | first}}`, `{{first $v}}`,
		`{{last $v}}`, `{{index $v 0}}`, `{{upper (first $v)}}`, `{{range $v}}{{.}}{{end}}`, `{{keys $v | join ""}}`,
		`{{range $k, $x := $v}}{{$k}}{{$x}}{{end}}`, `{{uniq $v | join ""}}`, `{{slice $v 0 1 | toJson}}`,
	}
	for _, c := range []string{"\n", "\r", `"`, "'", " ", "\t", "`", "$", ";", "#", "{", "\\", "\u2028", "é"} {
		bad := c + evil
		for _, fact := range []any{bad, []any{bad}, map[string]any{bad: "x"}, map[string]any{"x": bad}, []any{[]any{bad}}} {
			fleet := newFleet()
			fleet.machines[0].Facts, _ = json.Marshal(map[string]any{"v": fact})
			fleet.groups["db"] = Group{Members: []string{"db10"}}
			for _, way := range ways {
				text := `{{range machines "@db"}}{{$v := .facts.v}}` + way + "{{end}}"
				got, err := render(t.Context(), fleet, "all:", []string{"web010"}, text)
				isOnlyAKey := strings.Contains(way, "keys") && err == nil && got[0] == "x"
				if err == nil && !isOnlyAKey || strings.Contains(fmt.Sprint(got, err), evil) {
					t.Fatalf("with the fact %q, %s gives %q, %v; want an error without the value", fact, way, got, err)
				}
			}
		}
	}
}

func TestOverlordIsAskedOnceAndOnlyForWhatIsUsed(t *testing.T) {
	t.Parallel()
	const list = `{{.name}}{{range machines "@db"}}{{.name}}{{end}}`
	for _, tt := range []struct {
		texts []string
		want  string
	}{
		{[]string{"{{.name}}"}, ""},
		{[]string{"{{.vars.port}}"}, "groups"},
		{[]string{`{{.labels.x | default 1}}`}, "describe false"},
		{[]string{`{{.labels.x | default 1}}`, `{{index . "facts" "ip"}}`}, "describe true"},
		{[]string{list, list + list, list}, "match @db"},
	} {
		fleet := newFleet()
		_, err := render(t.Context(), fleet, someVars, []string{"db10", "db2", "web010"}, tt.texts...)
		if got := strings.Join(fleet.asked, ", "); err != nil || got != tt.want {
			t.Errorf("%q asks %q, %v; want %q", tt.texts, got, err, tt.want)
		}
	}
}

func TestMistypedNameInTheVariablesIsALikelyMistake(t *testing.T) {
	t.Parallel()
	for vars, isMistake := range map[string]bool{
		"groups: {wbe: {a: 1}}": true, "machines: {db3: {a: 1}}": true,
		"groups: {'@empty': {a: 1}}": false, "machines: {db2: {a: 1}}": false,
	} {
		ctx := mistake.WithCollector(t.Context(), &mistake.Collector{Warn: func(string) {}})
		_, err := render(ctx, newFleet(), vars, []string{"web010"}, "{{.vars.a | default .vars.given}}")
		if got := mistake.List(ctx); err != nil || (len(got) > 0) != isMistake {
			t.Errorf("%s: %q, %v; want a mistake: %v", vars, got, err, isMistake)
		}
	}
}

func TestWorkGrowsWithTheOutput(t *testing.T) {
	for _, text := range []string{
		`{{.name}} {{.facts.ip}} {{.vars.port}}`, `{{range machines "@all"}}{{.facts.ip}} {{.name}}{{end}}`,
	} {
		countAllocations := func(n int) float64 {
			names, _ := target.Expand(fmt.Sprintf("m[0001-%04d]", n))
			fleet := &listedFleet{groups: map[string]Group{"all": {Members: names}}}
			for _, name := range names {
				fleet.machines = append(fleet.machines, Machine{Name: name, Facts: []byte(`{"ip":"10.0.0.1"}`)})
			}
			return testing.AllocsPerRun(1, func() {
				if _, err := render(t.Context(), fleet, "all: {port: 80}", names, text); err != nil {
					t.Fatal(err)
				}
			})
		}
		if small, large := countAllocations(200), countAllocations(2000); large > 11*small {
			t.Errorf("%s needs %v allocations for 200 machines, and %v for 2,000", text, small, large)
		}
	}
}

func FuzzTemplate(f *testing.F) {
	for text := range goodTemplates {
		f.Add(text, `{"ip":"1"}`)
	}
	f.Fuzz(func(t *testing.T, text, facts string) {
		if strings.Contains(text, "template") || strings.Contains(text, "indent") || strings.Count(text, "range") > 1 {
			return // An operator's own template may run for long.
		}
		fleet := newFleet()
		fleet.machines[0].Facts = []byte(facts)
		if _, err := render(t.Context(), fleet, someVars, []string{"db10"}, text); err != nil && call.CodeOf(err) != call.Invalid {
			t.Errorf("the error is %v; want the code Invalid", err)
		}
	})
}

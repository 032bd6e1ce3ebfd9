package funccmd

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/front/funccall"
)

func TestParseTransmission(t *testing.T) {
	const badClients = `clients: expected a quoted target such as "web*", or a list of targets, found `
	const empty = "clients: the target is empty"
	for _, c := range []struct{ keys, want string }{ // keys beside method; want is the result, or begins the error
		{`"module": "test"`, "{* test m [] false}"},
		{`"clients": "web1;"`, "{web1  m [] false}"},
		{`"clients": ["a;", "b*", 7], "nforks": 4`, "{a;b*;7  m [] false}"},
		{`"module": null, "parameters": null, "async": null, "nforks": null`, "{*  m [] false}"},
		{`"parameters": "x", "async": "Yes", "nforks": "4"`, "{*  m [x] true}"},
		{`"async": "no"`, "{*  m [] false}"},
		{`"async": "off"`, "{*  m [] false}"},
		{`"async": 1`, "{*  m [] true}"},
		{`"clients": null`, empty},
		{`"clients": ""`, empty},
		{`"clients": " ; "`, empty},
		{`"clients": []`, empty},
		{`"clients": ["web1", ""]`, empty},
		{`"clients": [null]`, empty},
		{`"clients": {}`, badClients + "{}"},
		{`"clients": false`, badClients + "false"},
		{`"clients": [["a"]]`, badClients + `["a"]`},
		{`"module": ["a"]`, `module: expected a name, found ["a"]`},
		{`"module": 1`, "module: expected a name, found 1"},
		{`"async": "later"`, `async: expected true, false, yes or no, found "later"`},
		{`"async": 2`, "async: expected true, false, yes or no, found 2"},
		{`"async": []`, "async: expected true, false, yes or no, found []"},
		{`"nforks": "all"`, `nforks: expected a number, found "all"`},
		{`"client": "a"`, `unknown key "client"; did you mean clients`},
		{`"Clients": "a"`, `unknown key "Clients"; did you mean clients`},
		{`"clients ": "a"`, `unknown key "clients "; did you mean clients`},
		{`"hosts": "a"`, `unknown key "hosts"; did you mean clients`},
		{`"modul": "a"`, `unknown key "modul"; did you mean module`},
		{`"mehtod": "a"`, `unknown key "mehtod"; did you mean method`},
		{`"parameterz": 1`, `unknown key "parameterz"; did you mean parameters`},
		{`"asnyc": true`, `unknown key "asnyc"; did you mean async`},
		{`"forks": 1`, `unknown key "forks"; did you mean nforks`},
		{`"exclude": "a"`, `unknown key "exclude"; the keys are clients, `},
	} {
		for _, format := range []funccall.Format{funccall.JSON, funccall.YAML} {
			wantTransmission(t, `{"method": "m", `+c.keys+`}`, format, c.want)
		}
	}
	for doc, want := range map[string]string{
		"method: m\nclients:\n":                    empty,
		"method: m\nclients: # web*\n":             empty,
		"method: m\nclients:\n-\n":                 empty,
		"method: m\nclients: [010, 1e3]\n":         "{010;1e3  m [] false}",
		"method: m\nasync: no\n":                   "{*  m [] false}",
		"method: m\nparameters: [2027-01-02]\n":    "{*  m [2027-01-02] false}",
		"{method: m, clients:web1}":                `unknown key "clients:web1"`,
		"method: m\nclients: a\nclients: b\n":      "bad document: line 3: ",
		"method:\n":                                "method: a value is required",
		"module: test\n":                           "method: a value is required",
		"method: [m]\n":                            `method: expected a name, found ["m"]`,
		"- method: m\n":                            "expected a single object",
		"method: m\nmodule: test\n  clients: web1": "bad document: ",
	} {
		wantTransmission(t, doc, funccall.YAML, want)
	}
	wantTransmission(t, `{"clients": "a", "method": "m", "clients": "*"}`, funccall.JSON, `the key "clients" appears twice`)
}

func wantTransmission(t *testing.T, doc string, format funccall.Format, want string) {
	t.Helper()
	r, err := parseTransmission([]byte(doc), format)
	got := fmt.Sprint(r)
	if err != nil {
		got = err.Error()
	}
	if !strings.HasPrefix(got, want) {
		t.Errorf("parseTransmission(%q, %v) = %s; want %s", doc, format, got, want)
	}
}

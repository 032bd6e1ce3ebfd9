package python

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

func readYAML(b []byte) (any, error) { return ReadYAML(b, "names") }

// formats are those that are both read and written.
var formats = []struct {
	name  string
	read  func([]byte) (any, error)
	write func(any) (string, error)
}{
	{"json", ReadJSON, func(v any) (string, error) { return JSON(v), nil }},
	{"yaml", readYAML, YAML},
}

func TestRead(t *testing.T) {
	for _, c := range []struct {
		read      func([]byte) (any, error)
		doc, want string // a Python literal, or a part of the error
	}{
		{ReadJSON, `{"a": [1, 1.0, 1e3, 99999999999, true, null, "x"]}`, "{'a': [1, 1.0, 1000.0, 99999999999, True, None, 'x']}"},
		{readYAML, "a: [1, 1.0, yes, 'yes', 99999999999, ~]\nb: 2001-01-01\n3: {}", "{'3': {}, 'a': [1, 1.0, 'yes', 'yes', 99999999999, None], 'b': '2001-01-01'}"},
		{readYAML, "[2027-1-2, 2027-01-02 10:00:00, 2027-01-02T10:00:00+01:00, {2027-01-02: 12:30}]", "['2027-1-2', '2027-01-02 10:00:00', '2027-01-02T10:00:00+01:00', {'2027-01-02': '12:30'}]"},
		{readYAML, "{names: [010, 1e3, 10.10, ~], other: {names: 10}}", "{'names': ['010', '1e3', '10.10', None], 'other': {'names': 10}}"},
		{readYAML, "a: 1\nb: {{ x }}", "bad document: line 2: a list or an object is used as a key"},
		{readYAML, "a: 1\na: 2", `bad document: line 2: mapping key "a" already defined at line 1`},
		{ReadJSON, `{} {}`, "unexpected text after"},
		{readYAML, "a\n---\nb", "second YAML document"},
		{ReadJSON, ``, "the input is empty"},
		{readYAML, "", "the input is empty"},
		{ReadJSON, `{'a': 1}`, "invalid character"},
		{readYAML, "a: b: c", "line 1: a line is indented too far"},
		{ReadJSON, strings.Repeat(" ", MaxDocument+1), "the limit is 4194304 bytes"},
	} {
		v, err := c.read([]byte(c.doc))
		got := Repr(v)
		if err != nil {
			got = err.Error()
		}
		if err == nil && got != c.want || err != nil && !strings.Contains(got, c.want) {
			t.Errorf("%.60q is %s; want %s", c.doc, got, c.want)
		}
	}
}

// What is read can be written, and is then the same.
func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"clients": "*", "parameters": [1, 2.5, "x", {"a": null}]}`))
	f.Add([]byte("clients: [a, b]\nparameters: &x {1: 2, b: !!binary aGk=}\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range formats {
			v, err := format.read(b)
			if err != nil {
				if !errors.Is(err, ErrDocument) {
					t.Fatalf("%s: error %v does not wrap ErrDocument", format.name, err)
				}
				continue
			}
			doc, err := format.write(v)
			if err != nil {
				t.Fatalf("%s: %v", format.name, err)
			}
			again, err := format.read([]byte(doc))
			if err != nil || !reflect.DeepEqual(v, again) && !strings.Contains(doc, ".nan") {
				t.Fatalf("%s: %#v was written as %q and is read as %#v, %v", format.name, v, doc, again, err)
			}
		}
	})
}

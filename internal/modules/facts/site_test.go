package facts

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestBadFileCostsNoOtherFact(t *testing.T) {
	files := []struct {
		name, text     string
		mode           os.FileMode
		value, problem string
	}{
		{name: "raid.sh", text: "#!/bin/sh\necho '[UU]'", mode: 0o755, value: `"[UU]"`},
		{name: "rack", text: "\ufeff007\r\n", value: `"007"`},
		{name: "shop", text: `{"id": 9007199254740993}`, value: `{"id":9007199254740993}`},
		{name: "bays.json", text: "12\n", value: "12"},
		{name: "raid.bak", text: "old"},
		{name: "rack~", text: "old"},
		{name: "rack.txt", text: "b", problem: "this fact is already defined by rack"},
		{name: "My-Fact", problem: "use my_fact"},
		{name: "hangs", text: "#!/bin/sh\nsleep 600", mode: 0o755, problem: "did not finish within 3s"},
		{name: "fails", text: "#!/bin/sh\necho ok; echo no card >&2; exit 3", mode: 0o755, problem: "exit 3: no card"},
		{name: "source", text: "#!/bin/sh\necho ok", problem: "chmod +x"},
		{name: "open", text: "#!/bin/sh\necho ok", mode: 0o777, problem: "the file is writable by others"},
		{name: "large", text: strings.Repeat("x", maxFactBytes+1), problem: "larger than 16 KiB"},
		{name: "escaped", text: strings.Repeat("<", maxFactBytes), problem: "above the limit of 64 KiB"},
		{name: "cut", text: "{\n\"a\": }", problem: "line 2"},
		{name: "huge.json", text: "1e999", problem: "too large"},
		{name: "deep.json", text: "[[[[[[[[[1]]]]]]]]]", problem: "more than 8 levels deep"},
		{name: "vars.yaml", text: "a: 1", problem: "YAML is not supported"},
	}
	site := Site{Dir: t.TempDir(), Timeout: 3 * time.Second}
	for _, f := range files {
		path := filepath.Join(site.Dir, f.name)
		if os.WriteFile(path, []byte(f.text), 0o600) != nil || os.Chmod(path, f.mode|0o600) != nil {
			t.Fatal("cannot write", path)
		}
	}
	values, problems := site.Read(t.Context())
	for _, f := range files {
		if got := values[strings.Split(f.name, ".")[0]]; f.value != "" && string(got) != f.value {
			t.Errorf("%s gives %s; want %s", f.name, got, f.value)
		}
		if slices.ContainsFunc(problems, func(p string) bool {
			return strings.Contains(p, "/"+f.name+": ") && strings.Contains(p, f.problem)
		}) != (f.problem != "") {
			t.Errorf("%s: want the problem %q in %q", f.name, f.problem, problems)
		}
	}
	if len(values) != 4 {
		t.Errorf("there are %d facts; want 4", len(values))
	}
}

func TestFilesBeyondTheLimitAreNamed(t *testing.T) {
	site := Site{Dir: t.TempDir(), Timeout: time.Minute}
	for i := range maxSiteFacts + 1 {
		os.WriteFile(fmt.Sprintf("%s/f%d", site.Dir, i), nil, 0o600)
	}
	if values, problems := site.Read(t.Context()); len(values) != maxSiteFacts || len(problems) != 1 {
		t.Errorf("Read = %d facts, %q; want %d and one problem", len(values), problems, maxSiteFacts)
	}
}

func FuzzParseFact(f *testing.F) {
	f.Add([]byte(`{"a": [1, "b"]}`), "")
	f.Add([]byte("\xff\xfeo\x00k\x00"), ".txt")
	f.Add([]byte("null"), ".json")
	f.Fuzz(func(t *testing.T, text []byte, extension string) {
		var value any
		if doc, err := parseFact(text, extension); err == nil && (json.Unmarshal(doc, &value) != nil || value == nil) {
			t.Errorf("%q gives %q, which no condition can read", text, doc)
		}
	})
}

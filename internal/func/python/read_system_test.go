//go:build system

package python

import (
	"math"
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/func/xmlrpc"
)

// Python's own yaml and json read what we write as what it was.
func TestPythonReads(t *testing.T) {
	if exec.CommandContext(t.Context(), "python3", "-c", "import yaml").Run() != nil {
		t.Skip("SKIPPED: there is no python3 with yaml")
	}
	v := []any{
		nil, true, 0, -7, xmlrpc.Long(1 << 40), 1.0, 0.1, 1e16, 1.5e-300, -1e300, math.Inf(1), math.Inf(-1),
		"", "yes", "No", "1", "1.0", "1e3", "1:20", "~", "null", "0x1f", "2001-01-01", " a ", "a: b", "- x", "#x", "a\nb\n", "\t", "\x1b[0m", "ä\u2028€😀", "'\"", "!!int 3", "=", "<<", "?", "[a", "{", "a,b", "|", "%x", "@x", "`x", "&x", "*x", "! x",
		map[string]any{"on": []any{}, "1": map[string]any{}, "a b": []any{[]any{1}}},
	}
	for _, f := range formats {
		doc, err := f.write(v)
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "python3", "-c", "import sys, json, yaml; print(ascii({'json': json.load, 'yaml': yaml.safe_load}[sys.argv[1]](sys.stdin)))", f.name)
		cmd.Stdin = strings.NewReader(doc)
		theirs, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", f.name, err, doc)
		}
		cmd = exec.CommandContext(t.Context(), "python3", "-c", "import sys; inf = float('inf'); print(ascii(eval(sys.stdin.read())))")
		cmd.Stdin = strings.NewReader(Repr(v))
		ours, err := cmd.Output()
		if err != nil || string(ours) != string(theirs) {
			t.Errorf("%s: %v\n%s\nPython reads\n%s\nwant\n%s", f.name, err, doc, theirs, ours)
		}
	}
}

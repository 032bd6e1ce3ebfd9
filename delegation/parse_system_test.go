//go:build system

package delegation_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// What Python reads from our text is the same mapping of texts.
func TestPythonReadsIt(t *testing.T) {
	if err := exec.CommandContext(t.Context(), "python3", "-c", "import yaml").Run(); err != nil {
		t.Skipf("SKIPPED: python3 with yaml is not here: apt-get install python3-yaml: %v", err)
	}
	const script = `
import sys, yaml
def show(tree, depth):
    assert isinstance(tree, dict), tree
    for k in tree:
        assert isinstance(k, str), k
        print(" " * depth + k)
        show(tree[k], depth + 1)
show(yaml.safe_load(sys.stdin), 0)
`
	for seed := range uint64(10) {
		m := randomMap(t, seed)
		cmd := exec.CommandContext(t.Context(), "python3", "-c", script)
		cmd.Stdin = strings.NewReader(m.String())
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v on:\n%s", err, m)
		}
		var want strings.Builder
		for p, n := range m.All() {
			fmt.Fprintf(&want, "%s%s\n", strings.Repeat(" ", len(p)-1), n.Name)
		}
		if diff := cmp.Diff(want.String(), string(out)); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

package nodescript_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/provision/nodescript"
)

// TestDocs runs the examples of docs/provision/nodescript.md.
func TestDocs(t *testing.T) {
	page, err := os.ReadFile("../../../docs/provision/nodescript.md")
	if err != nil {
		t.Fatal(err)
	}
	var files []file
	var outputs []string
	_, section, _ := strings.Cut(string(page), "## Common mistakes")
	for _, m := range regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```\n").FindAllStringSubmatch(section, -1) {
		if head, text, _ := strings.Cut(m[2], "\n"); m[1] == "sh" {
			files = append(files, x(strings.TrimPrefix(head, "# "), text))
		} else {
			outputs = append(outputs, m[2])
		}
	}
	if len(files) != 2 || len(outputs) != 2 {
		t.Fatalf("the section has %d scripts and the outputs %q; want two of each", len(files), outputs)
	}
	lint, shown := outputs[0], outputs[1]
	tree, err := nodescript.Open(put(t, files...))
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	found, err := tree.Lint(nodescript.Documented, "")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, f := range found {
		got.WriteString(f.String() + "\n")
	}
	if d := cmp.Diff(lint, got.String()); d != "" {
		t.Error(d)
	}
	a, err := nodescript.New(nodescript.Config{Statedir: put(t, files[1])})
	if err != nil {
		t.Fatal(err)
	}
	s, err := a.Assemble(t.Context(), nodescript.Node{Name: "n1", Group: "web", Enabled: true}, "init")
	if err != nil || string(s.Text) != shown {
		t.Errorf("%v: %s", err, cmp.Diff(shown, string(s.Text)))
	}
}

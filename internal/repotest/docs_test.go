package repotest

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The pages for developers name no file or folder that has moved.
func TestPagesNameRealPaths(t *testing.T) {
	paths := regexp.MustCompile("`((?:internal|cmd|tools)/[\\w/*.-]+|[a-z]+/[\\w/*]+\\.go)`")
	designs, _ := filepath.Glob(top + "/internal/*/DESIGN.md") // the pattern is valid
	for _, page := range append(designs, top+"/docs/architecture.md", top+"/CONTRIBUTING.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range paths.FindAllSubmatch(text, -1) {
			if found, _ := filepath.Glob(filepath.Join(top, string(m[1]))); len(found) == 0 {
				t.Errorf("%s names %s, which is not there", page, m[1])
			}
		}
	}
}

// docs/monitoring.md lists exactly the metrics that the overlord has.
func TestPageListsEveryMetric(t *testing.T) {
	page, err := os.ReadFile(top + "/docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed, declared []string
	for _, m := range regexp.MustCompile("(?m)^\\| `(dominion_\\w+)").FindAllSubmatch(page, -1) {
		listed = append(listed, string(m[1]))
	}
	for path, f := range parse(t, top+"/internal/overlord", 0) {
		for n := range ast.Preorder(f) {
			lit, ok := n.(*ast.BasicLit)
			if ok && strings.HasPrefix(lit.Value, `"dominion_`) && !strings.HasSuffix(path, "_test.go") {
				declared = append(declared, strings.Trim(lit.Value, `"`))
			}
		}
	}
	slices.Sort(listed)
	slices.Sort(declared)
	if !slices.Equal(listed, declared) {
		t.Errorf("docs/monitoring.md lists\n%s\nand the overlord has\n%s", listed, declared)
	}
}

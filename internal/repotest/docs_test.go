package repotest

import (
	"os"
	"path/filepath"
	"regexp"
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

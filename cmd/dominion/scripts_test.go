package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/func/funcd/modules"
)

// Each module is called in some script from the command line that it is for.
func TestEveryModuleIsCalledByAScript(t *testing.T) {
	files, err := filepath.Glob("testdata/*/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var scripts strings.Builder
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		scripts.Write(b)
	}
	called := func(command, module string) {
		line := regexp.MustCompile(`(?m)^(\[.+\] )?(exec|exits \d) ` + command + regexp.QuoteMeta(module))
		if !line.MatchString(scripts.String()) {
			t.Errorf("no script has %q with module %s", command, module)
		}
	}
	pages, err := filepath.Glob("../../docs/modules/[a-z]*.md") // all but README.md
	if err != nil || len(pages) == 0 {
		t.Fatalf("pages of modules: %v, %v", pages, err)
	}
	for _, p := range pages {
		called(`dominion call .*\b`, strings.TrimSuffix(filepath.Base(p), ".md")+".")
	}
	for _, m := range modules.All(nil) {
		called(`func \S+ call (-\S+ )*`, m.Name+" ")
	}
}

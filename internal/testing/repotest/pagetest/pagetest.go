// Package pagetest keeps the pages of the manual that are made from the code up to date.
package pagetest

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite the generated pages of the manual")

// Generated begins a page that nobody edits by hand.
const Generated = "<!-- make generate writes this page from the code -->\n\n"

// Compare fails the test unless a page has this text. With -update it writes the page.
func Compare(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if d := cmp.Diff(want, string(got)); err != nil || d != "" {
		t.Errorf("%s is out of date; run make generate (%v; -want +got):\n%s", path, err, d)
	}
}

// CompareFolder is Compare for a folder that must have these pages, by name, and no others.
func CompareFolder(t *testing.T, dir string, pages map[string]string) {
	t.Helper()
	if *update {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range pages {
		Compare(t, filepath.Join(dir, name), Generated+text)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != len(pages) {
		t.Errorf("%s has %d files (%v); want %d. Run make generate", dir, len(files), err, len(pages))
	}
}

// Row returns a row of a table whose cells are Markdown.
func Row(cells ...string) string {
	for i, c := range cells {
		cells[i] = strings.ReplaceAll(c, "|", `\|`)
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

// Header returns the first two rows of a table.
func Header(titles ...string) string {
	return Row(titles...) + strings.Repeat("|---", len(titles)) + "|\n"
}

// Escape returns plain text as Markdown.
func Escape(text string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", "&lt;", "[", `\[`).Replace(text)
}

// Written returns the paths of the guides and reference pages below docs, without generated pages and protocols.
func Written(t *testing.T, docs string) []string {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(docs, "*/*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("%s has no pages: %v", docs, err)
	}

	return slices.DeleteFunc(pages, func(page string) bool {
		return slices.Contains([]string{"api", "commands", "modules", "protocol"}, filepath.Base(filepath.Dir(page)))
	})
}

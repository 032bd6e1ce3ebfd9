package repotest

import (
	"go/ast"
	"go/parser"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"dominion/internal/testing/repotest/pagetest"
)

// The pages for developers name no file or folder that has moved.
func TestPagesNameRealPaths(t *testing.T) {
	paths := regexp.MustCompile("`((?:internal|cmd|tools)/[\\w/*.-]+|[a-z]+/[\\w/*]+\\.go)`")
	designs, _ := filepath.Glob(top + "/internal/*/DESIGN.md") // the pattern is valid
	nested, _ := filepath.Glob(top + "/internal/*/*/DESIGN.md")
	ofParts, _ := filepath.Glob(top + "/internal/overlord/*/*/DESIGN.md")
	designs = slices.Concat(designs, nested, ofParts)
	develop := top + "/docs/develop/"
	for _, page := range append(designs, develop+"architecture.md", develop+"extending.md", top+"/CONTRIBUTING.md") {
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

// The table of areas names each of them, and no folder that has moved.
func TestArchitectureNamesTheFolders(t *testing.T) {
	text, err := os.ReadFile(top + "/docs/develop/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "below `internal`:")
	table, _, _ = strings.Cut(table, "\n## ")
	named := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]*) \|`).FindAllStringSubmatch(table, -1) {
		for _, m := range regexp.MustCompile("`([^`]*)`").FindAllStringSubmatch(row[1], -1) {
			first, _, _ := strings.Cut(m[1], "/")
			named[first] = true
			if _, err := os.Stat(top + "/internal/" + m[1]); err != nil {
				t.Error(err)
			}
		}
	}
	folders, err := os.ReadDir(top + "/internal")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range folders {
		if !named[f.Name()] {
			t.Errorf("docs/develop/architecture.md lacks internal/%s", f.Name())
		}
	}
}

// docs/reference/metrics.md lists exactly the metrics that the overlord has.
func TestPageListsEveryMetric(t *testing.T) {
	page, err := os.ReadFile(top + "/docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed, declared []string
	for _, m := range regexp.MustCompile("`(dominion_\\w+)").FindAllSubmatch(page, -1) {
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
	listed = slices.Compact(slices.Sorted(slices.Values(listed)))
	slices.Sort(declared)
	if !slices.Equal(listed, declared) {
		t.Errorf("docs/reference/metrics.md lists\n%s\nand the overlord has\n%s", listed, declared)
	}
}

// The address of a link does not count, because readers do not see it.
func TestLinesOfPagesFitATerminal(t *testing.T) {
	const maxLine = 120
	address := regexp.MustCompile(`\]\([^)]*\)`)
	for page, text := range pagesOfUsers(t) {
		text, _, _ = strings.Cut(text, pagetest.Generated) // A reference is for looking things up.
		text, _, _ = strings.Cut(text, "<!-- make generate writes the rest of this page")
		for i, line := range strings.Split(text, "\n") {
			if n := utf8.RuneCountInString(address.ReplaceAllString(line, "]")); n > maxLine {
				t.Errorf("%s:%d has %d characters", page, i+1, n)
			}
		}
	}
}

// Each link between pages leads to a file, and to a heading in it.
func TestLinksLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`)
	notInAnchor := regexp.MustCompile(`[^\w -]`)
	for page, text := range pagesOfUsers(t) {
		for _, m := range link.FindAllStringSubmatch(regexp.MustCompile("`[^`]*`").ReplaceAllString(text, ""), -1) {
			to := page
			if m[1] != "" {
				to = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: %v", page, err)
			}
			if m[2] == "" {
				continue
			}
			other, _ := os.ReadFile(to) // a file that cannot be read has no heading
			if !slices.ContainsFunc(strings.Split(string(other), "\n"), func(line string) bool {
				heading := notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimLeft(line, "# ")), "")
				return strings.HasPrefix(line, "#") && strings.ReplaceAll(heading, " ", "-") == m[2]
			}) {
				t.Errorf("%s: %s has no heading %s", page, to, m[2])
			}
		}
	}
}

// pagesOfUsers returns the text of each page that users read, by its path.
func pagesOfUsers(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, pattern := range []string{"/*.md", "/docs/*.md", "/docs/*/*.md", "/examples/*.md", "/examples/*/*.md"} {
		pages, _ := filepath.Glob(top + pattern) // the patterns are valid
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			texts[page] = string(text)
		}
	}
	return texts
}

// Each section of the index is one folder, and lists all of its written pages.
func TestIndexMatchesTheFolders(t *testing.T) {
	index, err := os.ReadFile(top + "/docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]string{}
	for _, section := range strings.Split(string(index), "\n## ")[1:] {
		_, link, _ := strings.Cut(section, "](")
		folder, _, _ := strings.Cut(link, "/")
		sections[folder] = section
	}

	for _, page := range pagetest.Written(t, top+"/docs") {
		folder := filepath.Base(filepath.Dir(page))
		if name := folder + "/" + filepath.Base(page); !strings.Contains(sections[folder], "]("+name+")") {
			t.Errorf("the section of docs/README.md for %s/ lacks %s", folder, name)
		}
	}
	if loose, _ := filepath.Glob(top + "/docs/*.md"); len(loose) != 1 {
		t.Errorf("only the index belongs directly in docs/, not %s", loose)
	}
}

// Help texts, messages, comments and shipped files name pages by their path.
func TestTextsNameRealPages(t *testing.T) {
	texts := userFiles(t)
	for path, file := range parse(t, top, parser.ParseComments) {
		if testOnly.MatchString(path) {
			continue
		}
		texts[path] = literals(file)
		for _, comment := range file.Comments {
			texts[path] += comment.Text()
		}
	}

	named := regexp.MustCompile(`\bdocs/[\w/-]+\.md`)
	for path, text := range texts {
		if !strings.Contains(text, "docs/") { // The expression is slow.
			continue
		}
		for _, page := range named.FindAllString(text, -1) {
			if _, err := os.Stat(top + "/" + page); err != nil {
				t.Errorf("%s names %s, which is not there", path, page)
			}
		}
	}
}

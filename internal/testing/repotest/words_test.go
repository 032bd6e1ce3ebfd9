package repotest

import (
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// oldWords are refused in all that users read. A pattern ignores case, and its spaces match line ends too.
var oldWords = []struct{ pattern, instead string }{
	{`exit codes?`, "exit status"},
	{`time-outs?`, "timeout"},
	{`back-ups?`, "backup"},
	{`roll-outs?`, "rollout"},
	{`hardware address(es)?`, "MAC address"},
	{`signs? of life`, "heartbeat, or answer"},
	{`figures?`, "metrics, or numbers"},
	{`whom|as ever|belongs? into|apart by|be it`, "another sentence"},
}

// oldWordsForPerceus are refused in texts about Perceus. Elsewhere, an old program may be a former version.
const oldWordsForPerceus = `the old program|(nodes?|machines?|programs?|protocol) of old`

// timeoutCode matches the result code time-out as a page quotes it. The code is a value in JSON, so it stays.
var timeoutCode = regexp.MustCompile("`time-out`|time-out: ")

// wordFinder finds the refused words in a text.
type wordFinder struct {
	all     *regexp.Regexp
	each    []*regexp.Regexp // of oldWords
	perceus *regexp.Regexp
}

// compileWords returns an expression for whole words, whose spaces match line ends too.
func compileWords(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`\b(` + strings.ReplaceAll(pattern, " ", `\s+`) + `)\b`)
}

func newWordFinder() wordFinder {
	var f wordFinder
	var patterns []string
	for _, w := range oldWords {
		patterns, f.each = append(patterns, w.pattern), append(f.each, compileWords(w.pattern))
	}
	f.all, f.perceus = compileWords(strings.Join(patterns, "|")), compileWords(oldWordsForPerceus)
	return f
}

func (f wordFinder) find(text string) (found []string) {
	text = strings.ToLower(text)
	for _, word := range f.all.FindAllString(text, -1) {
		at := slices.IndexFunc(f.each, func(r *regexp.Regexp) bool { return r.MatchString(word) })
		found = append(found, fmt.Sprintf("%q: write %s", word, oldWords[at].instead))
	}
	if strings.Contains(text, "perceus") {
		for _, word := range f.perceus.FindAllString(text, -1) {
			found = append(found, fmt.Sprintf("%q: write Perceus", word))
		}
	}
	return found
}

func TestWordFinder(t *testing.T) {
	f := newWordFinder()
	for text, want := range map[string]int{
		"The Exit\ncode is 3 after a time-out.":     2,
		"Perceus did it; so did the old program.":   1,
		"The agent returns to the old program.":     0,
		"Configure it, back up, and read exit-code": 0,
	} {
		if got := f.find(text); len(got) != want {
			t.Errorf("find(%q) = %q; want %d", text, got, want)
		}
	}
}

// Pages, examples, packaging and the program's strings use one word for one thing.
func TestUsersReadNoOldWords(t *testing.T) {
	f, texts := newWordFinder(), userFiles(t)
	for path, file := range parse(t, top, 0) {
		if !testOnly.MatchString(path) {
			texts[path] = literals(file)
		}
	}
	texts["call/code.go"] = strings.Replace(texts["call/code.go"], "time-out", "", 1)
	for _, path := range []string{"README.md", "docs/modules/file.md", "examples/modules/backups", "packaging/etc/minion.yaml", "internal/cli/orders/run.go"} {
		if texts[path] == "" {
			t.Errorf("%s was not read", path)
		}
	}
	for path, text := range texts {
		for _, finding := range f.find(text) {
			t.Errorf("%s: %s", path, finding)
		}
	}
}

var (
	// testOnly matches the files that no user gets.
	testOnly = regexp.MustCompile(`_test\.go$|(^|/)(tools|tests|testdata|__pycache__|\w+test)/`)
	// shipped matches the files, other than Go code, that users read or that the program embeds.
	shipped = regexp.MustCompile(`^(README|CHANGELOG|SECURITY)\.md$|^(docs|examples|packaging|clients)/|^internal/.*(\.(sh|bash|zsh|fish|ipxe|html)$|/init/)`)
)

// userFiles returns the shipped files by path.
func userFiles(t *testing.T) map[string]string {
	t.Helper()
	texts := make(map[string]string)
	err := fs.WalkDir(os.DirFS(top), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != "." && d.Name()[0] == '.':
			return fs.SkipDir
		case !d.Type().IsRegular() || !shipped.MatchString(path) || testOnly.MatchString(path) || strings.HasSuffix(path, ".go"):
			return nil
		}
		b, err := os.ReadFile(top + "/" + path)
		texts[path] = timeoutCode.ReplaceAllString(string(b), "")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

// literals returns the strings and struct tags of a file. A bar keeps each from running into the next.
func literals(file *ast.File) string {
	var b strings.Builder
	for n := range ast.Preorder(file) {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			text, _ := strconv.Unquote(lit.Value) // the parser has accepted it
			b.WriteString(text + "|")
		}
	}
	return b.String()
}

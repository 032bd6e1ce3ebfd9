package repotest

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/store/meta"
	"dominion/internal/store/schema"
	"dominion/internal/testing/repotest/pagetest"
)

// metaKey is a call of meta.NewKey or meta.NewFamily.
type metaKey struct{ name, goType, encoding, owner, rule string }

// findMetaKeys returns the product's declarations, sorted by name.
func findMetaKeys(t *testing.T) (keys []metaKey) {
	t.Helper()
	for name, file := range parse(t, top+"/internal", 0) {
		if strings.HasSuffix(name, "_test.go") || path.Dir(name) == "store/metatest" {
			continue
		}

		uses, before := 0, len(keys)
		for n := range ast.Preorder(file) {
			if s, ok := n.(*ast.SelectorExpr); ok && declaresMetaKey(s) {
				uses++
			}
			if key, ok := readMetaKey(n, path.Dir(name)); ok {
				keys = append(keys, key)
			}
		}
		if uses != len(keys)-before {
			t.Errorf(`%s: write meta.NewKey[TYPE]("name", …) or meta.NewFamily[TYPE]("prefix/", …)`, name)
		}
	}
	slices.SortFunc(keys, func(a, b metaKey) int { return strings.Compare(a.name, b.name) })
	return keys
}

func declaresMetaKey(e ast.Expr) bool {
	return slices.Contains([]string{"meta.NewKey", "meta.NewFamily"}, types.ExprString(e))
}

func readMetaKey(n ast.Node, owner string) (metaKey, bool) {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return metaKey{}, false
	}
	fun, ok := call.Fun.(*ast.IndexExpr)
	if !ok || !declaresMetaKey(fun.X) {
		return metaKey{}, false
	}

	show := func(e ast.Expr) string { return strings.TrimPrefix(types.ExprString(e), "meta.") }
	name, err := strconv.Unquote(show(call.Args[0]))
	rule, _, _ := strings.Cut(show(call.Args[2]), "(")
	key := metaKey{name, show(fun.Index), show(call.Args[1]), owner, rule}
	return key, err == nil && strings.HasSuffix(name, "/") == (show(fun.X) == "NewFamily")
}

const metaKeysIntro = `# The keys of the table meta

A key that ends in a slash is a family, with the table NAME_rows. The owner is a package below internal, and has the
encodings in lower case. The rule applies to a value that does not decode. The owner checks signatures and seals.

* Fail: the read fails with an error that names the key.
* Warn: the value counts as absent, and a warning names the key.
* Report: as Warn, but the log gets an error that says what is lost.

`

func TestMetaKeysAreDistinctAndListed(t *testing.T) {
	var page strings.Builder
	page.WriteString(pagetest.Generated + metaKeysIntro + pagetest.Header("key", "type", "encoding", "owner", "rule"))

	tables, err := schema.ListTables()
	if err != nil {
		t.Fatal(err)
	}
	var last metaKey
	for _, k := range findMetaKeys(t) {
		if k.name == last.name || strings.HasSuffix(last.name, "/") && strings.HasPrefix(k.name, last.name) {
			t.Errorf("the key %q of %s collides with %q of %s", k.name, k.owner, last.name, last.owner)
		}
		if strings.HasSuffix(k.name, "/") && !slices.Contains(tables, meta.TableOf(k.name)) {
			t.Errorf("no migration creates the table %s of %s", meta.TableOf(k.name), k.owner)
		}
		last = k
		page.WriteString(pagetest.Row("`"+k.name+"`", "`"+k.goType+"`", k.encoding, k.owner, k.rule))
	}
	pagetest.Compare(t, top+"/internal/store/meta/KEYS.md", page.String())
}

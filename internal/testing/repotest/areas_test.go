package repotest

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/types"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestInternalHasOnlyAreasThatDescribeThemselves(t *testing.T) {
	entries, err := os.ReadDir(top + "/internal")
	if err != nil || len(entries) != len(areas) {
		t.Errorf("internal has %d entries (%v); want its %d areas", len(entries), err, len(areas))
	}

	for _, entry := range entries {
		doc, _ := os.ReadFile(path.Join(top, "internal", entry.Name(), "doc.go"))
		if !slices.Contains(areas, entry.Name()) || !bytes.HasPrefix(doc, []byte("// Package ")) {
			t.Errorf("internal/%s needs a place in the order of areas, and a doc.go", entry.Name())
		}
	}
}

func TestOverlordHasOnlyFoldersThatItsDesignDescribes(t *testing.T) {
	design, err := os.ReadFile(top + "/internal/overlord/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}

	for file := range parse(t, top+"/internal/overlord", parser.PackageClauseOnly) {
		pkg := path.Dir(file)
		if pkg == "." {
			continue
		}
		folder, _, _ := strings.Cut(pkg, "/")
		if locateInOverlord("overlord/"+pkg) < 0 || !bytes.Contains(design, []byte("| `"+folder+"` |")) {
			t.Fatalf("internal/overlord/%s needs a place in the order of folders, and a row in DESIGN.md", pkg)
		}
	}
}

// Session.Call makes one attempt, so its caller would lose the call when the peer is busy.
func TestSessionMethodsAreCalledThroughAsk(t *testing.T) {
	for file, f := range parse(t, top+"/internal", 0) {
		for n := range ast.Preorder(f) {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) != 3 || testOnly.MatchString(file) {
				continue
			}
			if strings.HasSuffix(types.ExprString(call.Fun), ".Call") &&
				strings.HasPrefix(types.ExprString(call.Args[1]), "session.Method") {
				t.Errorf("internal/%s has %s; use Session.Ask", file, types.ExprString(call))
			}
		}
	}
}

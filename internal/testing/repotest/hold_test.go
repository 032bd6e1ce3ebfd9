package repotest

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// maxHoldFiles limits the files of the overlord that ask about the hold after a restore.
const maxHoldFiles = 15

// asksAboutHold reports whether a file calls Held or CheckNotHeld, or takes the whole state from Storage.Restore.
func asksAboutHold(file *ast.File) bool {
	for node := range ast.Preorder(file) {
		call, isCall := node.(*ast.CallExpr)
		if !isCall || len(call.Args) > 0 {
			continue
		}
		method, isSelector := call.Fun.(*ast.SelectorExpr)
		if !isSelector {
			continue
		}
		owner, hasOwner := method.X.(*ast.SelectorExpr)
		takesState := method.Sel.Name == "Restore" && hasOwner && owner.Sel.Name == "Storage"
		if takesState || method.Sel.Name == "Held" || method.Sel.Name == "CheckNotHeld" {
			return true
		}
	}
	return false
}

func TestOneFileOfAFewPackagesAsksAboutTheHold(t *testing.T) {
	t.Parallel()
	var asking []string
	for name, file := range parse(t, top, 0) {
		isOfOverlord := strings.HasPrefix(name, "internal/overlord/") && !strings.HasSuffix(name, "_test.go")
		if isOfOverlord && asksAboutHold(file) {
			asking = append(asking, name)
		}
	}

	slices.Sort(asking)
	byPackage := make(map[string]string)
	for _, name := range asking {
		if other := byPackage[path.Dir(name)]; other != "" {
			t.Errorf("%s and %s both ask about the hold; keep a package's rules for it in one file", other, name)
		}
		byPackage[path.Dir(name)] = name
	}
	if len(asking) == 0 || len(asking) > maxHoldFiles {
		t.Errorf("%d files ask about the hold; want 1 to %d. Put work that must wait into a part without AlsoInHold:\n%s",
			len(asking), maxHoldFiles, strings.Join(asking, "\n"))
	}
}

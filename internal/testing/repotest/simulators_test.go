package repotest

import (
	"go/ast"
	"testing"
)

// An overlord believes the uid of a simulated socket, and an agent the result of a simulated program.
func TestOnlyTestsMakeSimulators(t *testing.T) {
	for path, file := range parse(t, top, 0) {
		if testOnly.MatchString(path) {
			continue
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeAssertExpr:
				return false // It makes no value of its type.
			case *ast.SelectorExpr:
				switch n.Sel.Name {
				case "Simulate", "SimulatedUnixConn", "WithSimulator":
					t.Errorf("%s uses %s, which is only for tests", path, n.Sel.Name)
				}
			}
			return true
		})
	}
}

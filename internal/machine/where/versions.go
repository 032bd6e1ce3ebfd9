package where

import (
	"errors"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"dominion/internal/machine/inventory"
)

// A comparison of two version() becomes a call of one of these functions. Nobody can type their names.
const (
	compareWhole    = "@compare_versions"
	compareUpstream = "@compare_upstream_versions"
	versionInList   = "@version_in"
)

// accepted has the results of a comparison that satisfy each operator.
var accepted = map[string][]int{
	operators.Less: {-1}, operators.LessEquals: {-1, 0}, operators.Equals: {0},
	operators.NotEquals: {-1, 1}, operators.GreaterEquals: {0, 1}, operators.Greater: {1},
}

var errVersionUsage = errors.New(
	`version() must be on both sides of a comparison; example of a condition: version("1.9") < version("1.10")`)

func declareVersions() []cel.EnvOption {
	declare := func(name string, second, result *cel.Type, run func(a, b ref.Val) ref.Val) cel.EnvOption {
		return cel.Function(name, cel.Overload(name[1:], []*cel.Type{cel.StringType, second}, result, cel.BinaryBinding(run)))
	}
	return []cel.EnvOption{
		declare(compareWhole, cel.StringType, cel.IntType, func(a, b ref.Val) ref.Val {
			return types.Int(compareTexts(textOf(a), textOf(b), false))
		}),
		declare(compareUpstream, cel.StringType, cel.IntType, func(a, b ref.Val) ref.Val {
			return types.Int(compareTexts(textOf(a), textOf(b), true))
		}),
		declare(versionInList, cel.ListType(cel.StringType), cel.BoolType, isVersionInList),
	}
}

// compareTexts takes the first hyphen for the start of the release, because a kernel has two, as in 6.1.0-18-amd64.
func compareTexts(a, b string, ignoresRelease bool) int {
	if ignoresRelease {
		a, _, _ = strings.Cut(a, "-")
		b, _, _ = strings.Cut(b, "-")
	}
	return inventory.Deb.Compare(a, b)
}

func isVersionInList(version, list ref.Val) ref.Val {
	for each := list.(traits.Lister).Iterator(); each.HasNext() == types.True; {
		wanted := textOf(each.Next())
		if compareTexts(textOf(version), wanted, !strings.Contains(wanted, "-")) == 0 {
			return types.True
		}
	}
	return types.False
}

// unwrapVersion returns the argument of version(), or else the node itself.
func unwrapVersion(e ast.Expr) ast.Expr {
	if inner := argumentOf(e, "version"); inner != nil {
		return inner
	}
	return e
}

// lacksRelease reports whether a node spells out a version without a release.
func lacksRelease(e ast.Expr) bool {
	text := literalText(unwrapVersion(e))
	return text != "" && !strings.Contains(text, "-")
}

// rewriteVersions replaces the comparisons of version() in a parsed tree.
func rewriteVersions(tree *cel.Ast) (err error) {
	ast.PreOrderVisit(tree.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		switch function := functionOf(e); {
		case accepted[function] != nil:
			rewriteVersionComparison(e)
		case function == operators.In:
			rewriteVersionList(e)
		case function == "version": // No comparison above it has taken it.
			err = errVersionUsage
		}
	}))
	return err
}

func rewriteVersionComparison(e ast.Expr) {
	sides := operandsOf(e)
	left, right := argumentOf(sides[0], "version"), argumentOf(sides[1], "version")
	if left == nil || right == nil {
		return
	}

	function := compareWhole
	if slices.ContainsFunc(sides, lacksRelease) {
		function = compareUpstream
	}

	f := ast.NewExprFactory()
	order := f.NewCall(sides[0].ID(), function, left, right) // The ids of the dropped nodes serve the new ones.
	e.SetKindCase(f.NewCall(e.ID(), functionOf(e), order, f.NewLiteral(sides[1].ID(), types.IntZero)))
}

func rewriteVersionList(e ast.Expr) {
	version, list := argumentOf(operandsOf(e)[0], "version"), operandsOf(e)[1]
	if version == nil || list.Kind() != ast.ListKind {
		return
	}

	var wanted []ast.Expr
	for _, element := range list.AsList().Elements() {
		wanted = append(wanted, unwrapVersion(element))
	}
	f := ast.NewExprFactory()
	e.SetKindCase(f.NewCall(e.ID(), versionInList, version, f.NewList(list.ID(), wanted, nil)))
}

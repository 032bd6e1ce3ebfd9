package where

import (
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/cost"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/ext"
)

const (
	stringsVersion = 5        // stringsVersion keeps a newer library from adding functions that agents lack.
	maxSearch      = 16 << 20 // maxSearch limits the product of the lengths in one indexOf.
)

// nonRosterFunctions has the functions that the grammar of rosters lacks.
var nonRosterFunctions = []string{
	"charAt", "format", "indexOf", "join", "lastIndexOf", "lowerAscii", "quote", "replace", "reverse", "split",
	"substring", "trim", "upperAscii", "version",
}

// findNonRosterFunction returns a function of a condition that a roster cannot use, as "trim()", or "".
func findNonRosterFunction(condition string) string {
	for _, n := range listNodes(condition) {
		if slices.Contains(nonRosterFunctions, functionOf(n)) {
			return functionOf(n) + "()"
		}
	}
	return ""
}

func declareStrings() []cel.EnvOption {
	// By the library's own model, trimming a long output of a command would exceed maxCost.
	oneScan := cost.EvalCost(cost.Sum(cost.Const(cost.CallCost), cost.StringScan(cost.Length(cost.Target()))))
	sameSize := cost.ResultSize(cost.AtMost(cost.Target()))

	return []cel.EnvOption{
		ext.Strings(ext.StringsVersion(stringsVersion)),
		cel.CostModel(
			cost.MemberOverload("string_trim", oneScan, sameSize),
			cost.MemberOverload("string_lower_ascii", oneScan, sameSize),
			cost.MemberOverload("string_upper_ascii", oneScan, sameSize),
		),
		limitFunction("replace", measureReplace, maxMemory),
		limitFunction("join", measureJoin, maxMemory),
		limitFunction("indexOf", measureSearch, maxSearch),
		limitFunction("lastIndexOf", measureSearch, maxSearch),
	}
}

// limitFunction refuses a call whose arguments measure more than limit. CEL counts a call's cost only afterwards, and
// one replace could take gigabytes by then.
func limitFunction(name string, measure func([]ref.Val) int64, limit int64) cel.EnvOption {
	return func(env *cel.Env) (*cel.Env, error) {
		declared := env.Functions()[name]
		bindings, err := declared.Bindings()
		if err != nil {
			return nil, err
		}

		var limited []cel.FunctionOpt
		for _, o := range declared.OverloadDecls() {
			at := slices.IndexFunc(bindings, func(b *functions.Overload) bool { return b.Operator == o.ID() })
			binding := cel.FunctionBinding(func(args ...ref.Val) ref.Val {
				if measure(args) > limit {
					return types.NewErr("the strings are too long for %s()", name)
				}
				return callBinding(bindings[at], args)
			})
			limited = append(limited, cel.MemberOverload(o.ID(), o.ArgTypes(), o.ResultType(), binding))
		}
		return cel.Function(name, limited...)(env)
	}
}

func callBinding(b *functions.Overload, args []ref.Val) ref.Val {
	switch {
	case b.Unary != nil:
		return b.Unary(args[0])
	case b.Binary != nil:
		return b.Binary(args[0], args[1])
	}
	return b.Function(args...)
}

func textOf(v ref.Val) string {
	text, _ := v.(types.String)
	return string(text)
}

func lengthOf(v ref.Val) int64 { return int64(len(textOf(v))) }

func measureSearch(args []ref.Val) int64 { return lengthOf(args[0]) * lengthOf(args[1]) }

func measureReplace(args []ref.Val) int64 {
	return int64(strings.Count(textOf(args[0]), textOf(args[1]))) * lengthOf(args[2])
}

func measureJoin(args []ref.Val) (size int64) {
	list, ok := args[0].(traits.Lister)
	if !ok {
		return 0
	}

	separator := lengthOf(args[len(args)-1]) // Without one this is the list, which counts as empty.
	for each := list.Iterator(); each.HasNext() == types.True; {
		size += lengthOf(each.Next()) + separator
	}
	return size
}

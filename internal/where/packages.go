package where

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"dominion/internal/inventory"
	"dominion/internal/lazyregexp"
)

// CEL's operators cannot ask whether any of several versions is older. So each use of pkg() is taken out of the tree
// before the check, and becomes a member of this variable. Nobody can type these two names.
const (
	testsVariable   = "@packages"
	compareFunction = "@compare_versions"
)

// accepted has the results of a comparison that satisfy each operator.
var accepted = map[string][]int{
	operators.Less: {-1}, operators.LessEquals: {-1, 0}, operators.Equals: {0},
	operators.NotEquals: {-1, 1}, operators.GreaterEquals: {0, 1}, operators.Greater: {1},
}

var (
	packageShape = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9+._-]{0,200}$`)
	versionShape = lazyregexp.New(`^[0-9][A-Za-z0-9+._~^:-]{0,200}$`)
)

const packageUsage = `write pkg("openssl") < version("3.0.15-1"), or pkg("telnet") alone to ask whether it is installed`

// Packages holds those packages of a machine that an expression names.
type Packages struct {
	Versions inventory.Items
	Scheme   inventory.Scheme
}

// packageTest is one use of pkg().
type packageTest struct {
	name     string
	version  string // If it is empty, every version passes.
	operator string
	sign     int // It is -1 if the package stands on the right.
}

// packageReads describes how an expression reads packages.
type packageReads struct {
	tests []packageTest
	asOf  time.Time
}

func declarePackages() []cel.EnvOption {
	compare := cel.BinaryBinding(func(a, b ref.Val) ref.Val {
		return types.Int(inventory.Deb.Compare(fmt.Sprint(a.Value()), fmt.Sprint(b.Value())))
	})
	texts := []*cel.Type{cel.StringType, cel.StringType}
	return []cel.EnvOption{
		cel.Variable(testsVariable, cel.MapType(cel.StringType, cel.BoolType)),
		cel.Function(compareFunction, cel.Overload("compare_versions", texts, cel.IntType, compare)),
	}
}

// AsOf returns a condition whose pkg() reads the packages of an earlier time. The time is part of the text, so that an
// overlord which does not know it refuses the condition.
func AsOf(condition string, t time.Time) string {
	return fmt.Sprintf("(%s) && as_of(%q)", condition, t.UTC().Format("2006-01-02T15:04:05.999Z"))
}

// argumentOf returns the only argument of a call of a global function, or nil.
func argumentOf(e ast.Expr, function string) ast.Expr {
	if e.Kind() != ast.CallKind {
		return nil
	}
	if c := e.AsCall(); c.FunctionName() == function && !c.IsMemberFunction() && len(c.Args()) == 1 {
		return c.Args()[0]
	}
	return nil
}

// extract replaces pkg(), version() and as_of() in a parsed tree.
func (p *packageReads) extract(tree *cel.Ast) (err error) {
	ast.PreOrderVisit(tree.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.CallKind && err == nil {
			err = p.rewriteCall(e)
		}
	}))
	if err == nil && !p.asOf.IsZero() && len(p.tests) == 0 {
		return errors.New("--as-of applies only to pkg(); the overlord keeps no history of facts, labels and groups")
	}
	return err
}

func (p *packageReads) rewriteCall(e ast.Expr) (err error) {
	switch c := e.AsCall(); {
	case accepted[c.FunctionName()] != nil:
		return p.rewriteComparison(e)
	case argumentOf(e, "pkg") != nil:
		return p.addTest(e, c.Args()[0], packageTest{})
	case c.FunctionName() == "pkg", c.FunctionName() == "version",
		c.IsMemberFunction() && argumentOf(c.Target(), "pkg") != nil:
		return errors.New(packageUsage)
	case argumentOf(e, "as_of") != nil:
		again := !p.asOf.IsZero()
		if p.asOf, err = time.Parse(time.RFC3339, literalText(c.Args()[0])); err != nil || again || p.asOf.Unix() <= 0 {
			return errors.New(`write as_of("2027-01-05T04:00:00Z") once, or use --as-of`)
		}
		e.SetKindCase(ast.NewExprFactory().NewLiteral(e.ID(), types.True))
	}
	return nil
}

func (p *packageReads) rewriteComparison(e ast.Expr) error {
	operator, sides := e.AsCall().FunctionName(), slices.Clone(e.AsCall().Args())
	var spare []int64 // These ids of dropped nodes serve the new ones.
	for i, side := range sides {
		if inner := argumentOf(side, "version"); inner != nil {
			sides[i], spare = inner, append(spare, side.ID())
		}
	}
	for i, side := range sides {
		name, other := argumentOf(side, "pkg"), sides[1-i]
		if name == nil || other.Kind() == ast.LiteralKind && other.AsLiteral().Type() == types.BoolType {
			continue
		}
		if !versionShape().MatchString(literalText(other)) {
			return errors.New("a package is compared with one version in quotes, which begins with a digit; " + packageUsage)
		}
		return p.addTest(e, name, packageTest{version: literalText(other), operator: operator, sign: 1 - 2*i})
	}
	switch f := ast.NewExprFactory(); len(spare) {
	case 1:
		return errors.New(`put version() on both sides, as in version(facts.kernel) < version("6.1")`)
	case 2:
		order := f.NewCall(spare[0], compareFunction, sides...)
		e.SetKindCase(f.NewCall(e.ID(), operator, order, f.NewLiteral(spare[1], types.IntZero)))
	}
	return nil
}

func (p *packageReads) addTest(e, name ast.Expr, t packageTest) error {
	if t.name = literalText(name); !packageShape().MatchString(t.name) {
		return errors.New("pkg() takes one whole name in quotes, without an architecture; " + packageUsage)
	}
	f := ast.NewExprFactory()
	e.SetKindCase(f.NewSelect(e.ID(), f.NewIdent(name.ID(), testsVariable), strconv.Itoa(len(p.tests))))
	p.tests = append(p.tests, t)
	return nil
}

// run returns the value of testsVariable. It is empty if the machine's packages are not known.
func (p *packageReads) run(have *Packages) (results map[string]bool) {
	if have == nil {
		return nil
	}
	results = make(map[string]bool, len(p.tests))
	for i, t := range p.tests {
		versions, _ := have.Versions.Find(t.name) // A package that is not installed has none.
		results[strconv.Itoa(i)] = slices.ContainsFunc(strings.Fields(versions), func(v string) bool {
			return t.version == "" || slices.Contains(accepted[t.operator], t.sign*have.Scheme.Compare(v, t.version))
		})
	}
	return results
}

// Packages returns the packages that the expression names, and the time that it asks about. That is zero for now.
func (e *Expr) Packages() (names []string, asOf time.Time) {
	for _, t := range e.packages.tests {
		names = append(names, t.name)
	}
	return names, e.packages.asOf
}

// TrustsMachine reports whether the expression depends on what a machine says of itself.
func (e *Expr) TrustsMachine() bool { return e.ReadsFacts() || len(e.packages.tests) > 0 }

// SeenPackages has the packages of a condition that some machine has. The value says that it has an epoch there.
type SeenPackages map[string]bool

// Note adds the packages of one machine.
func (s SeenPackages) Note(have *Packages) {
	for name, versions := range have.Versions.All() {
		s[name] = s[name] || strings.Contains(versions, ":")
	}
}

// HintAtPackages describes the two mistakes by which a condition finds no affected machine although there are some.
func (e *Expr) HintAtPackages(seen SeenPackages) (hints []string) {
	for _, t := range e.packages.tests {
		hasEpoch, installed := seen[t.name]
		hint := "no machine is known to have the package " + t.name
		if installed {
			hint = fmt.Sprintf("version %s lacks the epoch that %s has on some machines, so theirs counts as newer; "+
				"see: dominion inventory '*' packages %[2]s", t.version, t.name)
		}
		lacksEpoch := hasEpoch && t.version != "" && !strings.Contains(t.version, ":")
		if (!installed || lacksEpoch) && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	return hints
}

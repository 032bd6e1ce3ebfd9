package where

import (
	"cmp"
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

	"dominion/internal/machine/inventory"
	"dominion/internal/text/lazyregexp"
)

// CEL's operators cannot ask whether any of several versions is older. So each use of pkg() and source() is taken out
// of the tree before the check, and becomes a member of this variable. Nobody can type its name.
const testsVariable = "@packages"

var (
	packageShape = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9+._-]{0,200}$`)
	versionShape = lazyregexp.New(`^[0-9][A-Za-z0-9+._~^:-]{0,200}$`)
)

const packageUsage = `example of a condition: pkg("openssl") < version("3.0.15-1") && !pkg("telnet")`

// Packages holds those packages of a machine that an expression names.
type Packages struct {
	Versions inventory.Items
	Scheme   inventory.Scheme
	// Sources has the versions of source packages. It counts only with KnowsSources.
	Sources      inventory.Items
	KnowsSources bool
}

// packageTest is one use of pkg() or source().
type packageTest struct {
	name     string
	isSource bool
	operator string   // operator has the package on its left. If it is empty, every version passes.
	versions []string // versions has one element, unless the test is written with in.
}

// mirrored has the operators that change when their operands swap places.
var mirrored = map[string]string{
	operators.Less: operators.Greater, operators.LessEquals: operators.GreaterEquals,
	operators.Greater: operators.Less, operators.GreaterEquals: operators.LessEquals,
}

// sourcePrefix marks a source package among the names of packages, as Debian does.
const sourcePrefix = "src:"

// key names the package in SeenPackages and in a Doubt.
func (t packageTest) key() string {
	if t.isSource {
		return sourcePrefix + t.name
	}
	return t.name
}

// String returns the test as a condition.
func (t packageTest) String() string {
	text := fmt.Sprintf("pkg(%q)", t.name)
	if t.isSource {
		text = fmt.Sprintf("source(%q)", t.name)
	}

	switch symbol, _ := operators.FindReverse(t.operator); len(t.versions) {
	case 0:
		return text
	case 1:
		return fmt.Sprintf("%s %s version(%q)", text, symbol, t.versions[0])
	}
	return text + ` in ["` + strings.Join(t.versions, `", "`) + `"]`
}

func (t packageTest) listInstalled(have *Packages) []string {
	items := have.Versions
	if t.isSource {
		items = have.Sources
	}
	versions, _ := items.Find(t.name) // A package that is not installed has none.
	return strings.Fields(versions)
}

// isUnfinished reports whether the package is only partly installed, so that its version proves nothing.
func (t packageTest) isUnfinished(have *Packages) bool {
	return slices.ContainsFunc(t.listInstalled(have), func(version string) bool {
		return strings.HasSuffix(version, inventory.UnfinishedMark)
	})
}

func (t packageTest) passes(have *Packages) bool {
	return slices.ContainsFunc(t.listInstalled(have), func(installed string) bool {
		return t.operator == "" || slices.ContainsFunc(t.versions, func(wanted string) bool {
			return slices.Contains(accepted[t.operator], have.Scheme.CompareToWanted(installed, wanted))
		})
	})
}

// packageReads describes how an expression reads packages.
type packageReads struct {
	tests []packageTest
	asOf  time.Time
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

// extract replaces pkg(), source() and as_of() in a parsed tree.
func (p *packageReads) extract(tree *cel.Ast) (err error) {
	*p = packageReads{}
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

func isPackage(e ast.Expr) bool { return argumentOf(e, "pkg") != nil || argumentOf(e, "source") != nil }

func (p *packageReads) rewriteCall(e ast.Expr) (err error) {
	switch c := e.AsCall(); {
	case accepted[c.FunctionName()] != nil, c.FunctionName() == operators.In:
		return p.rewriteComparison(e)
	case isPackage(e):
		return p.addTest(e, e, packageTest{})
	case c.FunctionName() == "pkg", c.FunctionName() == "source", c.IsMemberFunction() && isPackage(c.Target()):
		return errors.New("pkg() and source() accept one name, and can only stand alone or be compared; " + packageUsage)
	case argumentOf(e, "as_of") != nil:
		again := !p.asOf.IsZero()
		if p.asOf, err = time.Parse(time.RFC3339, literalText(c.Args()[0])); err != nil || again || p.asOf.Unix() <= 0 {
			return errors.New("as_of() must appear only once, with a time such as 2027-01-05T04:00:00Z; or use --as-of")
		}
		e.SetKindCase(ast.NewExprFactory().NewLiteral(e.ID(), types.True))
	}
	return nil
}

func (p *packageReads) rewriteComparison(e ast.Expr) error {
	t := packageTest{operator: functionOf(e)}
	subject, other := unwrapVersion(operandsOf(e)[0]), unwrapVersion(operandsOf(e)[1])
	wanted := []ast.Expr{other}
	switch {
	case t.operator == operators.In:
		t.operator, wanted = operators.Equals, listAlternatives(other)
		if !slices.ContainsFunc(wanted, isSpelledOut) || other.Kind() != ast.ListKind {
			return nil
		}
	case !isPackage(subject):
		t.operator = cmp.Or(mirrored[t.operator], t.operator)
		subject, wanted[0] = other, subject
	}
	if !isPackage(subject) || findConversion(wanted[0]) == "bool" {
		return nil
	}

	for _, one := range wanted {
		version := literalText(unwrapVersion(one))
		if findConversion(unwrapVersion(one)) != "string" {
			return errors.New("a package can only be compared with a version in quotes; " + packageUsage)
		}
		if !versionShape().MatchString(version) {
			return fmt.Errorf("%.60q is not a valid version; use one that begins with a digit, such as 3.0.15-1",
				version)
		}
		t.versions = append(t.versions, version)
	}
	return p.addTest(e, subject, t)
}

func isSpelledOut(version ast.Expr) bool { return unwrapVersion(version).Kind() == ast.LiteralKind }

// addTest replaces e, which tests the call of pkg() or source() in subject.
func (p *packageReads) addTest(e, subject ast.Expr, t packageTest) error {
	name := operandsOf(subject)[0]
	t.isSource = functionOf(subject) == "source"
	t.name = literalText(name)
	if findConversion(name) != "string" {
		return errors.New("the name of a package must be in quotes; " + packageUsage)
	}
	if !packageShape().MatchString(t.name) {
		return fmt.Errorf("%.60q is not a valid package name; use one whole name, without an architecture", t.name)
	}
	f := ast.NewExprFactory()
	e.SetKindCase(f.NewSelect(e.ID(), f.NewIdent(name.ID(), testsVariable), strconv.Itoa(len(p.tests))))
	p.tests = append(p.tests, t)
	return nil
}

// run returns the value of testsVariable. It lacks the tests that cannot be decided.
func (p *packageReads) run(have *Packages) (results map[string]bool) {
	if have == nil {
		return nil
	}
	results = make(map[string]bool, len(p.tests))
	for i, t := range p.tests {
		isKnown := !t.isSource || have.KnowsSources
		if isKnown && !t.isUnfinished(have) {
			results[strconv.Itoa(i)] = t.passes(have)
		}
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
	for name, versions := range have.Sources.All() {
		s[sourcePrefix+name] = s[sourcePrefix+name] || strings.Contains(versions, ":")
	}
}

// HintAtPackages names the packages that no machine has, and the versions that lack an epoch.
func (e *Expr) HintAtPackages(seen SeenPackages) (hints []string) {
	for _, t := range e.packages.tests {
		if hint := t.describeMismatch(seen); hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	return hints
}

func (t packageTest) describeMismatch(seen SeenPackages) string {
	noun, section := "package", inventory.Packages
	if t.isSource {
		noun, section = "source package", inventory.Sources
	}

	hasEpoch, isInstalled := seen[t.key()]
	_, isSource := seen[sourcePrefix+t.name]
	withoutEpoch := slices.IndexFunc(t.versions, func(v string) bool { return !strings.Contains(v, ":") })
	switch {
	case !isInstalled && isSource:
		return fmt.Sprintf("no machine is known to have the package %s, but source(%[1]q) finds packages built from it",
			t.name)
	case !isInstalled:
		return fmt.Sprintf("no machine is known to have the %s %s", noun, t.name)
	case hasEpoch && withoutEpoch >= 0:
		return fmt.Sprintf("version %s lacks the epoch that %s has on some machines, so it counts as older there; "+
			"see: dominion inventory '*' %s %[2]s", t.versions[withoutEpoch], t.name, section)
	}
	return ""
}

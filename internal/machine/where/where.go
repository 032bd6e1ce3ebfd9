package where

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"dominion/module"
)

// Limits; see the package documentation.
const (
	MaxText    = 4 << 10 // bytes of an expression
	maxNodes   = 512
	maxDepth   = 32
	maxRegexp  = 1000    // instructions
	maxCost    = 100_000 // per evaluation
	maxMemory  = 1 << 20 // bytes per evaluation
	checkEvery = 100     // macro iterations between checks of the context
)

// ErrCondition is wrapped by every error about an expression.
var ErrCondition = errors.New("not a condition")

// Language is the schema that expressions are checked against. It is safe for concurrent use.
type Language struct {
	objects map[string]*object
	words   words
	vars    []cel.EnvOption

	// keepsEnv is for Calls, which compiles thousands of expressions on one goroutine and has no objects.
	keepsEnv bool
	env      *cel.Env

	// isForRoster keeps the grammar of release 0.3.0. An agent that cannot read a roster is locked out.
	isForRoster bool
}

// words is the vocabulary of error messages.
type words struct {
	before string // prefix of every error
	noun   string // what a field is called
	all    string // the list of variables
}

func (w words) example() string {
	if w.noun == "fact" {
		return `facts.os == "debian"`
	}
	if w.noun == "argument" {
		return `args.name == "nginx"`
	}
	return `disk["/"].percent > 90`
}

// New returns the language for machines with these facts.
func New(facts []module.Field) *Language {
	l := &Language{objects: make(map[string]*object), words: words{"--where: ", "fact", "facts, labels, groups and name"}}
	l.add(factsPath, facts)
	l.vars = []cel.EnvOption{
		cel.Variable("name", cel.StringType), cel.Variable("groups", cel.ListType(cel.StringType)),
		cel.Variable("facts", cel.ObjectType(typeName(factsPath))),
		cel.Variable("labels", cel.MapType(cel.StringType, cel.StringType)),
		cel.Variable(testsVariable, cel.MapType(cel.StringType, cel.BoolType)),
	}
	return l
}

// Expr is a compiled expression. It is safe for concurrent use.
type Expr struct {
	text  string
	facts *object
	prog  cel.Program
	named []string // groups
	all   bool
	reads []string // These are the names in facts, sorted.
	names bool     // It reads the machine's name.

	hasExclusion bool

	labels   labelReads
	site     siteKinds
	factUses []factUse
	packages packageReads
}

// Compile parses and checks an expression. Errors wrap ErrCondition.
func (l *Language) Compile(text string) (*Expr, error) {
	var packages packageReads
	tree, prog, err := l.compile(text, packages.extract)
	if err != nil {
		return nil, err
	}
	e := &Expr{text: text, facts: l.objects[typeName(factsPath)].only(used(tree)), prog: prog, packages: packages}
	e.named, e.all = groupsOf(tree)
	e.labels, e.site = findLabelReads(tree), findSiteKinds(tree)
	e.reads, e.names = slices.Sorted(maps.Keys(e.facts.fields)), readsName(tree)
	e.hasExclusion = findExclusion(tree)
	if slices.Contains(e.reads, "site") {
		e.factUses = findFactUses(text)
	}
	return e, nil
}

// compile lets rewrite change the tree before its check. rewrite may be nil.
func (l *Language) compile(
	text string, rewrite func(*cel.Ast) error, options ...cel.ProgramOption,
) (*cel.Ast, cel.Program, error) {
	refusef := func(format string, args ...any) error { return refusal{l.words.before + fmt.Sprintf(format, args...)} }
	if strings.TrimSpace(text) == "" {
		return nil, nil, refusef("it is empty; write for example %s", l.words.example())
	}
	if len(text) > MaxText {
		return nil, nil, refusef("%d bytes are more than %d", len(text), MaxText)
	}
	if !utf8.ValidString(text) {
		return nil, nil, refusef("it is not UTF-8")
	}
	env, p, err := l.openEnv()
	if err != nil {
		return nil, nil, err
	}
	tree, issues := env.Parse(text)
	if issues.Err() == nil && rewrite != nil {
		if err := rewrite(tree); err != nil {
			return nil, nil, refusef("%v", err)
		}
	}
	if issues.Err() == nil && !l.isForRoster {
		if err := rewriteVersions(tree); err != nil {
			return nil, nil, refusef("%v", err)
		}
	}
	parsed := tree
	if issues.Err() == nil {
		tree, issues = env.Check(tree)
	}
	if err := issues.Err(); err != nil {
		return nil, nil, refusef("%s", l.explain(p, text, parsed, issues))
	}
	if t := tree.OutputType(); !t.IsExactType(cel.BoolType) && (!l.keepsEnv || !t.IsExactType(cel.DynType)) {
		return nil, nil, refusef("its value is %s, not true or false; compare it with something", typeWord(t))
	}
	lowerNames(tree)
	if !l.keepsEnv || !isCheap(env, tree) {
		options = append(options, cel.CostLimit(maxCost), cel.MemoryLimit(maxMemory))
	}
	options = append(options, cel.InterruptCheckFrequency(checkEvery), cel.EvalOptions(cel.OptOptimize))
	prog, err := env.Program(tree, options...)
	if err != nil {
		return nil, nil, refusef("%s", oneLine(err.Error()))
	}
	return tree, prog, nil
}

func (l *Language) openEnv() (*cel.Env, *provider, error) {
	if l.env != nil {
		return l.env, new(provider), nil
	}
	reg, err := types.NewRegistry()
	if err != nil {
		return nil, nil, fmt.Errorf("make the language of conditions: %w", err)
	}
	p := &provider{Registry: reg, objects: l.objects}
	declared := l.vars
	if !l.isForRoster {
		declared = slices.Concat(declared, declareStrings(), declareVersions())
	}
	env, err := cel.NewEnv(append([]cel.EnvOption{
		cel.CustomTypeAdapter(p.Registry), cel.CustomTypeProvider(p),
		cel.CrossTypeNumericComparisons(true), cel.DefaultUTCTimeZone(true),
		cel.ParserExpressionSizeLimit(MaxText), cel.ParserRecursionLimit(maxDepth * 4),
		cel.ExpressionNodeLimit(maxNodes), cel.ExpressionNestingDepthLimit(maxDepth), cel.RegexProgramSizeLimit(maxRegexp),
	}, declared...)...)
	if err != nil {
		return nil, nil, fmt.Errorf("make the language of conditions: %w", err)
	}
	if l.keepsEnv {
		l.env = env
	}
	return env, p, nil
}

// used returns the facts that an expression refers to, or nil if it may use any of them.
func used(tree *cel.Ast) map[string]bool {
	out := make(map[string]bool)
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind)) {
		if n.AsIdent() != factsPath {
			continue
		}
		above, ok := n.Parent()
		if !ok || above.Kind() != ast.SelectKind {
			return nil
		}
		out[above.AsSelect().FieldName()] = true
	}
	return out
}

// groupsOf computes the result of Expr.Groups.
func groupsOf(tree *cel.Ast) (named []string, all bool) {
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind)) {
		if n.AsIdent() != "groups" {
			continue
		}
		name, ok := member(n)
		if !ok {
			all = true
			continue
		}
		named = append(named, name)
	}
	slices.Sort(named)
	return slices.Compact(named), all
}

// member returns X if list is the right operand of the test "X" in groups.
func member(list ast.NavigableExpr) (string, bool) {
	in, ok := list.Parent()
	if !ok || in.Kind() != ast.CallKind || in.AsCall().FunctionName() != operators.In {
		return "", false
	}
	what := in.AsCall().Args()[0]
	if what.Kind() != ast.LiteralKind {
		return "", false
	}
	name, ok := what.AsLiteral().Value().(string)
	return name, ok
}

// String returns the expression's text.
func (e *Expr) String() string { return e.text }

// Groups returns the groups that the expression tests by name, as in "web" in groups. They are sorted,
// unique and spelled as written. all reports whether the expression also uses the list in another way.
func (e *Expr) Groups() (named []string, all bool) { return e.named, e.all }

// Machine holds the data that an expression can see of one machine.
type Machine struct {
	Name   string
	Groups []string
	Labels map[string]string
	Facts  []byte // a JSON object; empty: it never sent any
	// Packages is nil if they are not known.
	Packages *Packages
	// Elsewhere says that another overlord has the facts, so that not even has() can be decided.
	Elsewhere bool
	// AreLabelsUnknown and AreGroupsUnknown say the same of these fields.
	AreLabelsUnknown, AreGroupsUnknown bool
}

// Judge reports whether a machine matches. lacks is set if the condition cannot be decided, for example
// because a fact is missing; the machine then does not match. err is set only if ctx has ended.
func (e *Expr) Judge(ctx context.Context, m Machine) (matches bool, lacks, err error) {
	facts, err := e.facts.decode(m.Facts)
	if err != nil {
		return false, fmt.Errorf("its facts cannot be read: %w", err), nil
	}
	e.site.dropMistyped(facts)
	if m.Groups == nil {
		m.Groups = []string{}
	}
	vars := map[string]any{"name": m.Name, "groups": m.Groups, "facts": facts, "labels": m.Labels}
	if vars[testsVariable] = e.packages.run(m.Packages); m.Elsewhere {
		delete(vars, "facts")
	}
	if m.AreLabelsUnknown {
		delete(vars, "labels")
	}
	if m.AreGroupsUnknown {
		delete(vars, "groups")
	}
	out, _, err := e.prog.ContextEval(ctx, vars)
	if ctx.Err() != nil {
		return false, nil, context.Cause(ctx)
	}
	if err != nil {
		return false, errors.New(oneLine(err.Error())), nil
	}
	return out == types.True, nil, nil
}

// refusal is the error for an invalid expression.
type refusal struct{ text string }

func (r refusal) Error() string { return r.text }
func (refusal) Unwrap() error   { return ErrCondition }

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// typeWord names a type for error messages.
func typeWord(t *cel.Type) string {
	switch t.Kind() {
	case types.StringKind:
		return "a text"
	case types.IntKind, types.UintKind, types.DoubleKind:
		return "a number"
	case types.ListKind:
		return "a list"
	case types.StructKind:
		return "an object"
	case types.TimestampKind:
		return "a time"
	}
	return t.String()
}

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
	"cel.dev/cel-go/interpreter"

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

	// isForRoster keeps the grammar of signed rosters. An agent that cannot read a roster is locked out.
	isForRoster bool
}

// words is the vocabulary of error messages.
type words struct {
	before    string // prefix of every error
	noun      string // what a field is called
	variables []string
	example   string // a condition that compiles
}

func (w words) showExample() string { return "example of a condition: " + w.example }

// New returns the language for machines with these facts.
func New(facts []module.Field) *Language {
	l := &Language{objects: make(map[string]*object)}
	l.words = words{
		before: "--where: ", noun: "fact", example: `facts.os == "debian"`,
		variables: []string{"facts", "labels", "groups", "name"},
	}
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

// compile lets rewrite change the tree before its check. rewrite may be nil, and is also called for each guess.
func (l *Language) compile(
	text string, rewrite func(*cel.Ast) error, options ...cel.ProgramOption,
) (*cel.Ast, cel.Program, error) {
	refusef := func(format string, args ...any) error { return refusal{l.words.before + fmt.Sprintf(format, args...)} }
	if strings.TrimSpace(text) == "" {
		return nil, nil, refusef("the condition is empty; %s", l.words.showExample())
	}
	if len(text) > MaxText {
		return nil, nil, refusef("the condition is too long: %d bytes (the limit is %d)", len(text), MaxText)
	}
	if !utf8.ValidString(text) {
		return nil, nil, refusef("the condition is not valid UTF-8")
	}
	env, p, err := l.openEnv()
	if err != nil {
		return nil, nil, err
	}

	c := &compiler{Language: l, celEnv: env, provider: p, rewrite: rewrite, options: options, typed: text}
	tree, prog, d := c.build(text)
	if d != nil {
		return nil, nil, refusef("%s", c.explain(d))
	}
	return tree, prog, nil
}

// A compiler builds one condition, and the guesses at what its author meant.
type compiler struct {
	*Language
	celEnv   *cel.Env
	provider *provider
	rewrite  func(*cel.Ast) error
	options  []cel.ProgramOption
	typed    string // typed is the author's text.
}

// build returns either a program or a diagnosis.
func (c *compiler) build(text string) (*cel.Ast, cel.Program, *diagnosis) {
	tree, issues := c.celEnv.Parse(text)
	if issues.Err() != nil {
		return nil, nil, c.diagnoseIssues(text, issues)
	}
	if c.rewrite != nil {
		if err := c.rewrite(tree); err != nil {
			return nil, nil, &diagnosis{problem: err.Error()}
		}
	}
	if !c.isForRoster {
		if err := rewriteVersions(tree); err != nil {
			return nil, nil, &diagnosis{problem: err.Error()}
		}
	}

	c.provider.missing = nil
	tree, issues = c.celEnv.Check(tree)
	if issues.Err() != nil {
		return nil, nil, c.diagnoseIssues(text, issues)
	}
	if t := tree.OutputType(); !t.IsExactType(cel.BoolType) && (!c.keepsEnv || !t.IsExactType(cel.DynType)) {
		return nil, nil, c.diagnoseNonBoolean(oneLine(text), cel.FormatCELType(t))
	}

	lowerNames(tree)
	options := slices.Clone(c.options)
	if !c.keepsEnv || !isCheap(c.celEnv, tree) {
		options = append(options, cel.CostLimit(maxCost), cel.MemoryLimit(maxMemory))
	}
	options = append(options, cel.InterruptCheckFrequency(checkEvery), cel.EvalOptions(cel.OptOptimize))
	prog, err := c.celEnv.Program(tree, options...)
	if err != nil {
		return nil, nil, c.diagnoseRareMessage(err.Error())
	}
	return tree, prog, nil
}

func (l *Language) openEnv() (*cel.Env, *provider, error) {
	if l.env != nil {
		return l.env, new(provider), nil
	}
	reg, err := types.NewRegistry()
	if err != nil {
		return nil, nil, fmt.Errorf("set up the condition compiler: %w", err)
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
		return nil, nil, fmt.Errorf("set up the condition compiler: %w", err)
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
		return false, fmt.Errorf("cannot read its facts: %w", err), nil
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
		return false, explainFailure(err), nil
	}
	return out == types.True, nil, nil
}

// ErrTooCostly is the reason of an evaluation that has passed a limit.
var ErrTooCostly = fmt.Errorf("the condition needs more than its limit of %d steps or %d MiB; simplify it", maxCost,
	maxMemory>>20)

// explainFailure words the error of an evaluation whose context has not ended.
func explainFailure(err error) error {
	if _, isOverLimit := errors.AsType[interpreter.EvalCancelledError](err); isOverLimit {
		return ErrTooCostly
	}
	return errors.New(oneLine(err.Error()))
}

// refusal is the error for an invalid expression.
type refusal struct{ text string }

func (r refusal) Error() string { return r.text }
func (refusal) Unwrap() error   { return ErrCondition }

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

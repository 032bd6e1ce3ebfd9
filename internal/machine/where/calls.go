package where

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/interpreter"
)

// Calls is the language of a policy's conditions. It is not safe for concurrent use, but its conditions are.
type Calls struct {
	language Language
	compiled map[string]*CallCondition
}

// NewCalls returns the language. fields has the module.Field types of the arguments that are known, and may be nil.
func NewCalls(fields map[string]string) *Calls {
	texts := cel.MapType(cel.StringType, cel.StringType)
	l := Language{keepsEnv: true}
	l.words = words{
		noun: "argument", example: `args.name == "nginx"`, variables: []string{"args", "count", "labels", "now"},
	}
	l.vars = []cel.EnvOption{
		cel.Variable("args", cel.MapType(cel.StringType, cel.DynType)), cel.Variable("count", cel.IntType),
		cel.Variable("labels", texts), cel.Variable("now", cel.TimestampType),
		cel.ASTValidators(cel.ValidateTimestampLiterals(), cel.ValidateDurationLiterals(), cel.ValidateRegexLiterals()),
	}
	typeOf := map[string]*cel.Type{
		"string": cel.StringType, "bytes": cel.StringType, "bool": cel.BoolType, "int": cel.IntType,
		"duration": cel.DurationType, "[]string": cel.ListType(cel.StringType), "map[string]string": texts,
	}
	for name, kind := range fields {
		if t := typeOf[kind]; t != nil {
			l.vars = append(l.vars, cel.Variable("args."+name, t))
		}
	}
	return &Calls{language: l, compiled: make(map[string]*CallCondition)}
}

// NewRosterCalls returns the language of a roster's conditions, which is a policy's without the string functions.
func NewRosterCalls() *Calls {
	l := NewCalls(nil)
	l.language.isForRoster = true
	return l
}

// CallCondition is a compiled condition of Calls.
type CallCondition struct {
	Text string
	// Args and Labels have the sorted keys that it reads. An empty key stands for any.
	Args, Labels []string
	ReadsTime    bool
	// Partial has the arguments of which it tests only a part, as startsWith does.
	Partial []string
	// Fixed has arguments that can have only the values which the condition spells out.
	Fixed []string

	prog          cel.Program
	testsPresence bool // testsPresence reports whether it asks if a machine has some label.
}

// Compile parses and checks a condition. Errors wrap ErrCondition.
func (l *Calls) Compile(text string) (*CallCondition, error) {
	if c := l.compiled[text]; c != nil {
		return c, nil
	}
	tree, prog, err := l.language.compile(text, checkZones)
	if err != nil {
		return nil, err
	}
	c := &CallCondition{Text: text, prog: prog, Fixed: findFixedArgs(tree.NativeRep().Expr())}
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind)) {
		switch key, _ := findKey(n); strings.TrimPrefix(n.AsIdent(), ".") {
		case "now":
			c.ReadsTime = true
		case "labels":
			c.Labels = append(c.Labels, key)
			c.testsPresence = c.testsPresence || isTestedForKey(n)
		case "args":
			c.Args = append(c.Args, key)
			if isTestedInPart(n) {
				c.Partial = append(c.Partial, key)
			}
		}
	}
	slices.Sort(c.Args)
	slices.Sort(c.Labels)
	c.Args, c.Labels, l.compiled[text] = slices.Compact(c.Args), slices.Compact(c.Labels), c
	return c, nil
}

// isTestedForKey reports whether a map is the operand of has or in.
func isTestedForKey(n ast.NavigableExpr) bool {
	above, ok := n.Parent()
	return ok && (functionOf(above) == operators.In || above.Kind() == ast.SelectKind && above.AsSelect().IsTestOnly())
}

// isTestedInPart reports whether the value that is looked up in a map goes to a function such as startsWith.
func isTestedInPart(n ast.NavigableExpr) bool {
	above, ok := n.Parent()
	if ok {
		above, ok = above.Parent()
	}
	partial := append([]string{"startsWith", "endsWith", "contains", "matches"}, nonRosterFunctions...)
	return ok && slices.Contains(partial, functionOf(above))
}

// checkZones refuses an unknown time zone, as in now.getHours("Berlin"), which would deny every call.
func checkZones(tree *cel.Ast) error {
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.CallKind)) {
		if c := n.AsCall(); strings.HasPrefix(c.FunctionName(), "get") && len(c.Args()) == 1 {
			zone := literalText(c.Args()[0])
			if _, err := time.LoadLocation(zone); err != nil && !strings.Contains(zone, ":") {
				return fmt.Errorf("unknown time zone %.60q; use a name such as Europe/Berlin", zone)
			}
		}
	}
	return nil
}

// Call has the values of a condition's variables. Reading a zero one is an error, since it is not known.
type Call struct {
	Args   map[string]any
	Count  int
	Labels map[string]string
	Now    time.Time
}

// ResolveName implements interpreter.Activation.
func (c *Call) ResolveName(name string) (any, bool) {
	switch name {
	case "args":
		return c.Args, c.Args != nil
	case "count":
		return c.Count, c.Count > 0
	case "labels":
		return c.Labels, c.Labels != nil
	case "now":
		return c.Now, !c.Now.IsZero()
	}
	return nil, false
}

// Parent implements interpreter.Activation.
func (*Call) Parent() interpreter.Activation { return nil }

// Judge reports whether the condition holds. The error may quote arguments.
func (c *CallCondition) Judge(call *Call) (bool, error) {
	out, _, err := c.prog.Eval(call)
	return err == nil && out == types.True, err
}

// FailsOnlyByTime reports whether the condition is false at call.Now, although the other variables do not make it so.
func (c *CallCondition) FailsOnlyByTime(call Call) bool {
	if isTrue, err := c.Judge(&call); isTrue || err != nil || call.Labels == nil && len(c.Labels) > 0 {
		return false
	}

	// The error of a missing label looks like that of the missing time, so the label gets a value that equals none.
	labels := make(map[string]string)
	for _, key := range c.Labels {
		if key != "" && !c.testsPresence {
			labels[key] = "\n"
		}
	}
	maps.Copy(labels, call.Labels)

	call.Labels, call.Now = labels, time.Time{}
	isTrue, err := c.Judge(&call)
	return isTrue || err != nil
}

// ClassOf returns a text that two machines share only if the condition cannot tell their labels apart.
func (c *CallCondition) ClassOf(labels map[string]string) (class string) {
	keys := c.Labels
	if len(keys) == 1 && keys[0] != "" { // This is the usual case, and needs no new text.
		if value, has := labels[keys[0]]; has {
			return value
		}
		return "\n" // No value has a line end.
	}
	if len(keys) > 0 && keys[0] == "" {
		keys = slices.Sorted(maps.Keys(labels))
	}
	for _, key := range keys {
		if value, has := labels[key]; has {
			class += key + "=" + strconv.Itoa(len(value)) + ":" + value
		}
	}
	return class
}

package where

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"

	"dominion/module"
)

// Figures is the language of conditions over a document whose fields are top-level variables, such as the
// figures of a machine:
//
//	disk["/"].percent > 90 || memory.percent > 95
//
// In all other respects it is like Language. It is safe for concurrent use.
type Figures struct {
	language Language
	top      *object
}

// NewFigures returns the language for a document with these fields.
func NewFigures(fields []module.Field) *Figures {
	l := Language{objects: make(map[string]*object)}
	f := &Figures{top: &object{fields: make(map[string]field, len(fields))}}
	for _, one := range l.add("", fields).order {
		v := l.objects[typeName("")].fields[one]
		f.top.fields[one], f.top.order = v, append(f.top.order, one)
		l.vars = append(l.vars, cel.Variable(one, v.celType()))
	}
	l.words = words{noun: "metric", example: `disk["/"].percent > 90`, variables: f.top.order}
	f.language = l
	return f
}

// NewFields is NewFigures for a document that has no metrics, but has the machine's name.
func NewFields(fields []module.Field) *Figures {
	f := NewFigures(fields)
	f.language.words.noun = "field"
	f.language.words.example = `name == "web1"`
	return f
}

// Condition is a compiled expression of Figures. It is safe for concurrent use.
type Condition struct {
	text  string
	top   *object
	prog  cel.Program
	names []string
	paths []string
	parts []part
}

// part is a subexpression whose value is reported with the result.
type part struct {
	id   int64
	text string
}

// Compile parses and checks an expression. Errors wrap ErrCondition.
func (f *Figures) Compile(text string) (*Condition, error) {
	tree, prog, err := f.language.compile(text, nil, cel.EvalOptions(cel.OptTrackState))
	if err != nil {
		return nil, err
	}
	c := &Condition{text: text, top: f.top, prog: prog}
	seen := map[string]bool{}
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind)) {
		if _, ok := f.top.fields[n.AsIdent()]; !ok {
			continue
		}
		name, whole := accessChain(n)
		c.names, c.paths = append(c.names, name), append(c.paths, selectedPath(n))
		if whole == nil {
			continue
		}
		if text, err := parser.Unparse(whole, tree.NativeRep().SourceInfo()); err == nil && !seen[text] {
			seen[text] = true
			c.parts = append(c.parts, part{whole.ID(), text})
		}
	}
	slices.Sort(c.names)
	c.names = slices.Compact(c.names)
	return c, nil
}

// accessChain follows a variable through selections and indexes. It returns the variable's name, with a literal
// key if there is one ("disk:/"), and the whole chain, such as cpu.user or disk["/"].percent.
func accessChain(n ast.NavigableExpr) (name string, whole ast.NavigableExpr) {
	name, whole = n.AsIdent(), n
	for first := true; ; first = false {
		above, ok := whole.Parent()
		switch {
		case !ok:
			return name, whole
		case above.Kind() == ast.SelectKind && !above.AsSelect().IsTestOnly():
		case above.Kind() == ast.CallKind && above.AsCall().FunctionName() == operators.Index && above.AsCall().Args()[0].ID() == whole.ID():
			key := above.AsCall().Args()[1]
			if key.Kind() != ast.LiteralKind {
				break
			}
			if s, ok := key.AsLiteral().Value().(string); ok && first {
				name += ":" + s
			}
		case above.Kind() == ast.ComprehensionKind: // exists(m, …): its value is not a figure
			return name, nil
		default:
			return name, whole
		}
		whole = above
	}
}

// selectedPath follows a variable through selections alone.
func selectedPath(n ast.NavigableExpr) string {
	path := n.AsIdent()
	for above, ok := n.Parent(); ok && above.Kind() == ast.SelectKind; above, ok = above.Parent() {
		path += "." + above.AsSelect().FieldName()
	}
	return path
}

// Paths returns the parts of the document that the expression reads, such as cpu.user.
func (c *Condition) Paths() []string { return c.paths }

// String returns the expression's text.
func (c *Condition) String() string { return c.text }

// Names returns the sorted fields that the expression needs. A field with a literal key is written
// FIELD:KEY.
func (c *Condition) Names() []string { return c.names }

// Judge reports whether the condition holds for a JSON object, and returns the figures that it used
// ("disk["/"].percent = 93"). lacks is set if the condition cannot be decided, for example because a field
// is missing. err is set only if ctx has ended.
func (c *Condition) Judge(ctx context.Context, doc []byte) (holds bool, figures string, lacks, err error) {
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(doc, &raw); err != nil {
		return false, "", errFacts, nil
	}
	out, details, err := c.prog.ContextEval(ctx, c.top.values(raw))
	if ctx.Err() != nil {
		return false, "", nil, context.Cause(ctx)
	}
	if err != nil {
		return false, "", explainFailure(err), nil
	}
	return out == types.True, c.figures(details), nil, nil
}

// figures formats the values that the evaluation used. It skips parts that were not evaluated.
func (c *Condition) figures(details *cel.EvalDetails) string {
	if details == nil || details.State() == nil {
		return ""
	}
	var out []string
	for _, p := range c.parts {
		v, ok := details.State().Value(p.id)
		if !ok {
			continue
		}
		switch v := v.(type) {
		case types.Int, types.Uint, types.Double, types.String, types.Bool:
			out = append(out, fmt.Sprintf("%s = %v", p.text, v.Value()))
		}
	}
	return strings.Join(out, ", ")
}

// Cause is one entry of a map, such as a disk, that makes a condition hold by itself.
type Cause struct {
	Field, Key string // "disk", "/srv"
	Figures    string // as Judge returns them
}

// Causes evaluates a condition with one entry of each map at a time. It skips a map if the condition also
// holds when that map is empty.
func (c *Condition) Causes(ctx context.Context, doc []byte) (out []Cause) {
	var raw map[string]json.RawMessage
	if json.Unmarshal(doc, &raw) != nil {
		return nil
	}
	for _, name := range c.top.order {
		var entries map[string]json.RawMessage
		if !c.top.fields[name].dict || json.Unmarshal(raw[name], &entries) != nil {
			continue
		}
		with := func(some map[string]json.RawMessage) (bool, string) {
			narrow := maps.Clone(raw)
			narrow[name], _ = json.Marshal(some) // cannot fail: the entries came from JSON
			holds, details, err := c.prog.ContextEval(ctx, c.top.values(narrow))
			return err == nil && holds == types.True, c.figures(details)
		}
		if holds, _ := with(map[string]json.RawMessage{}); holds {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			if holds, figures := with(map[string]json.RawMessage{key: entries[key]}); holds {
				out = append(out, Cause{name, key, figures})
			}
		}
	}
	return out
}

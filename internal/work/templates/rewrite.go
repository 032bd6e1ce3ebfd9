package templates

import (
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"
)

// optionalSuffix ends the name of a function's variant that gives nil for a missing value.
const optionalSuffix = "_or_nil"

// allVariables is the word that stands for a use of .vars as a whole.
const allVariables = ".vars"

// listInternalFunctions returns the functions that only a rewritten tree calls.
func listInternalFunctions() template.FuncMap {
	return template.FuncMap{
		"lookup":                  lookUpPath,
		"lookup" + optionalSuffix: func(v any, path string) (any, error) { return dropMissing(lookUpPath(v, path)) },
		"index" + optionalSuffix:  func(v any, keys ...any) (any, error) { return dropMissing(lookUpKeys(v, keys...)) },
		"condition":               readCondition,
		"writePath":               formatPath,
		"whole":                   checkWhole,
		"write":                   formatOutput,
	}
}

// rewriter puts calls of the internal functions into a parsed template.
type rewriter struct {
	words   map[string]bool // words collects the keys and the strings.
	jinjaAt int             // jinjaAt is the offset of the first tag of Jinja, or negative.
}

func (r *rewriter) rewriteList(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		switch n := node.(type) {
		case *parse.TextNode:
			if at := jinjaTag().FindIndex(n.Text); at != nil && r.jinjaAt < 0 {
				r.jinjaAt = int(n.Pos) + at[0]
			}
		case *parse.ActionNode:
			r.rewriteAction(n.Pipe)
		case *parse.IfNode:
			r.rewriteBranch(&n.BranchNode)
			n.Pipe.Cmds = append(n.Pipe.Cmds, newCommand(n.Pos, "condition"))
		case *parse.WithNode:
			r.rewriteBranch(&n.BranchNode)
			n.Pipe.Cmds = append(n.Pipe.Cmds, newCommand(n.Pos, "condition"))
		case *parse.RangeNode:
			r.rewriteBranch(&n.BranchNode)
			n.Pipe.Cmds = append(n.Pipe.Cmds, newCommand(n.Pos, "whole"))
		case *parse.TemplateNode:
			r.rewritePipe(n.Pipe)
		}
	}
}

func (r *rewriter) rewriteAction(pipe *parse.PipeNode) {
	source := pipe.String()
	r.rewritePipe(pipe)
	if len(pipe.Decl) > 0 {
		return
	}

	// Most actions only print a value. Each call of a function is reflection, so they get one in place of two.
	inner, isPipe := pipe.Cmds[0].Args[0].(*parse.PipeNode)
	isAlone := isPipe && len(pipe.Cmds) == 1 && len(pipe.Cmds[0].Args) == 1
	if isAlone && findFunction(inner.Cmds[0]) == "lookup" {
		pipe.Cmds[0] = newCommand(pipe.Pos, "writePath", inner.Cmds[0].Args[1:]...)
		return
	}
	pipe.Cmds = append(pipe.Cmds, newCommand(pipe.Pos, "write", newString(pipe.Pos, source)))
}

func (r *rewriter) rewriteBranch(n *parse.BranchNode) {
	r.rewritePipe(n.Pipe)
	r.rewriteList(n.List)
	r.rewriteList(n.ElseList)
}

func (r *rewriter) rewritePipe(pipe *parse.PipeNode) {
	if pipe == nil {
		return
	}
	for i, cmd := range pipe.Cmds {
		for k, arg := range cmd.Args {
			cmd.Args[k] = r.rewriteOperand(arg)
		}

		switch last := len(cmd.Args) - 1; findFunction(cmd) {
		case "default":
			if i > 0 {
				makeOptional(pipe.Cmds[i-1])
			} else {
				makeOptional(cmd.Args[last])
			}
		case "hasKey":
			makeOptional(cmd.Args[min(1, last)])
		case "and", "or": // The last operand is the result, and decides nothing.
			if i > 0 {
				last++
			}
			for k := 1; k < last; k++ {
				cmd.Args[k] = newCall(cmd.Pos, "condition", cmd.Args[k])
			}
		}
	}
}

// rewriteOperand replaces an access to a value with a call of lookup.
func (r *rewriter) rewriteOperand(node parse.Node) parse.Node {
	at := node.Position()
	lookUp := func(from parse.Node, name string, keys []string) parse.Node {
		for _, key := range keys {
			r.words[key] = true
		}
		if len(keys) > 0 && keys[len(keys)-1] == "vars" {
			r.words[allVariables] = true
		}
		path := strings.Join(slices.Concat([]string{name}, keys), ".")
		return newCall(at, "lookup", from, newString(at, path))
	}

	switch n := node.(type) {
	case *parse.DotNode:
		return lookUp(n, "", nil)
	case *parse.FieldNode:
		return lookUp(&parse.DotNode{NodeType: parse.NodeDot, Pos: at}, "", n.Ident)
	case *parse.VariableNode:
		return lookUp(&parse.VariableNode{NodeType: parse.NodeVariable, Pos: at, Ident: n.Ident[:1]}, n.Ident[0], n.Ident[1:])
	case *parse.ChainNode:
		return lookUp(r.rewriteOperand(n.Node), "", n.Field)
	case *parse.PipeNode:
		r.rewritePipe(n)
	case *parse.StringNode:
		r.words[n.Text] = true
		r.words[allVariables] = r.words[allVariables] || n.Text == "vars"
	}
	return node
}

// makeOptional lets the access that gives default its value return nil for a missing value.
func makeOptional(node parse.Node) {
	switch n := node.(type) {
	case *parse.PipeNode:
		makeOptional(n.Cmds[len(n.Cmds)-1])
	case *parse.CommandNode:
		name := findFunction(n)
		switch {
		case name == "machines":
			n.Args[0] = newCommand(n.Pos, name+optionalSuffix).Args[0]
		case name == "lookup", name == "index" && len(n.Args) > 1:
			n.Args[0] = newCommand(n.Pos, name+optionalSuffix).Args[0]
			makeOptional(n.Args[1])
		case len(n.Args) == 1:
			makeOptional(n.Args[0])
		}
	}
}

// findFunction returns the name of the function that a command calls, or "".
func findFunction(cmd *parse.CommandNode) string {
	if name, ok := cmd.Args[0].(*parse.IdentifierNode); ok {
		return name.Ident
	}
	return ""
}

func newCommand(at parse.Pos, function string, args ...parse.Node) *parse.CommandNode {
	words := append([]parse.Node{parse.NewIdentifier(function).SetPos(at)}, args...)
	return &parse.CommandNode{NodeType: parse.NodeCommand, Pos: at, Args: words}
}

func newCall(at parse.Pos, function string, args ...parse.Node) *parse.PipeNode {
	return &parse.PipeNode{NodeType: parse.NodePipe, Pos: at, Cmds: []*parse.CommandNode{newCommand(at, function, args...)}}
}

func newString(at parse.Pos, text string) *parse.StringNode {
	return &parse.StringNode{NodeType: parse.NodeString, Pos: at, Quoted: strconv.Quote(text), Text: text}
}

package nodescript

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// command is a simple command (XCU 2.9.1), or the head of a compound one, such as "for NAME".
type command struct {
	line    int
	assigns []word                // These are the NAME=… before the program.
	words   []word                // These are the program and its arguments.
	here    []word                // These are its here-documents.
	targets []word                // Its standard output goes to these files.
	after   syntax.BinCmdOperator // It directly follows this operator, if any.
	piped   bool                  // Its output goes into a pipe.
	inFunc  bool                  // It is in the body of a function.
}

// name returns the base name of the program.
func (c command) name() string {
	if len(c.words) == 0 {
		return ""
	}
	p := c.words[0].plain
	return p[strings.LastIndexByte(p, '/')+1:]
}

// addStatements adds the commands of a list. c tells the circumstances of the first one.
func (s *shellScript) addStatements(list []*syntax.Stmt, c command) {
	for _, stmt := range list {
		s.addStatement(stmt, c)
		c.after = 0
	}
}

// addStatement adds the commands of a statement. c has only after, piped and inFunc.
func (s *shellScript) addStatement(stmt *syntax.Stmt, c command) {
	if stmt == nil {
		return
	}
	if stmt.Negated {
		c.after = 0
	}
	if !s.addCompound(stmt.Cmd, c) {
		s.readSimple(stmt.Cmd, &c)
	}
	for _, r := range stmt.Redirs {
		s.readRedirect(r, &c)
	}
	if len(c.words)+len(c.assigns)+len(c.targets) > 0 {
		if c.line == 0 {
			c.after = 0 // It only has the redirections of a compound command, which decide no status.
		}
		s.commands = append(s.commands, c)
	}
}

// addCompound adds the commands within a compound command, and reports whether cmd is one.
func (s *shellScript) addCompound(cmd syntax.Command, c command) bool {
	inner := command{inFunc: c.inFunc}
	addHead := func(keyword string, w word) {
		s.commands = append(s.commands, command{words: []word{{plain: keyword}, w}, inFunc: c.inFunc})
	}
	switch cmd := cmd.(type) {
	case *syntax.BinaryCmd:
		piped := cmd.Op == syntax.Pipe || cmd.Op == syntax.PipeAll
		s.addStatement(cmd.X, command{after: c.after, piped: piped, inFunc: c.inFunc})
		s.addStatement(cmd.Y, command{after: cmd.Op, piped: c.piped, inFunc: c.inFunc})
	case *syntax.Subshell:
		s.addStatements(cmd.Stmts, command{after: c.after, inFunc: c.inFunc})
	case *syntax.Block:
		s.addStatements(cmd.Stmts, inner)
	case *syntax.FuncDecl:
		s.addFunction(cmd.Body, inner)
	case *syntax.TimeClause:
		s.addStatement(cmd.Stmt, c)
	case *syntax.CoprocClause:
		s.addStatement(cmd.Stmt, command{piped: true, inFunc: c.inFunc})
	case *syntax.IfClause:
		for ; cmd != nil; cmd = cmd.Else {
			s.addStatements(cmd.Cond, inner)
			s.addStatements(cmd.Then, inner)
		}
	case *syntax.WhileClause:
		s.addStatements(cmd.Cond, inner)
		s.addStatements(cmd.Do, inner)
	case *syntax.ForClause:
		if loop, ok := cmd.Loop.(*syntax.WordIter); ok {
			addHead("for", word{plain: loop.Name.Value})
		} else {
			s.addCounters(cmd.Loop)
			addHead("for", word{uses: s.findExpansions(cmd.Loop)})
		}
		s.addStatements(cmd.Do, inner)
	case *syntax.CaseClause:
		addHead("case", s.readWord(cmd.Word, unquoted))
		for _, item := range cmd.Items {
			s.addStatements(item.Stmts, inner)
		}
		addHead("esac", word{}) // The last branch is not the last command: it is often *) exit 1.
	default:
		return false
	}
	return true
}

// addFunction adds the body of a function. The parser counts the b of "f() { a; } && b" as part of it.
func (s *shellScript) addFunction(body *syntax.Stmt, outside command) {
	chain, ok := body.Cmd.(*syntax.BinaryCmd)
	if !ok {
		s.addStatement(body, command{inFunc: true})
		return
	}
	s.addFunction(chain.X, outside)
	outside.after = chain.Op
	s.addStatement(chain.Y, outside)
}

// addCounters adds an assignment for each variable that arithmetic sets, as in ((i = 0)).
func (s *shellScript) addCounters(in syntax.Node) {
	syntax.Walk(in, func(n syntax.Node) bool {
		if b, ok := n.(*syntax.BinaryArithm); ok && b.Op == syntax.Assgn {
			if name, ok := b.X.(*syntax.Word); ok {
				s.commands = append(s.commands, command{assigns: []word{{plain: name.Lit()}}})
			}
		}
		_, isWord := n.(*syntax.Word)
		return !isWord
	})
}

// readSimple fills in the words of a command that contains no others. cmd is nil for a bare redirection.
func (s *shellScript) readSimple(cmd syntax.Command, c *command) {
	if cmd == nil {
		return
	}
	c.line = lineOf(cmd)
	switch cmd := cmd.(type) {
	case *syntax.CallExpr:
		for _, a := range cmd.Assigns {
			c.assigns = append(c.assigns, s.readAssignment(a))
		}
		for _, w := range cmd.Args {
			s.addProcesses(w, *c)
			c.words = append(c.words, s.readWord(w, unquoted))
		}
	case *syntax.DeclClause:
		for _, a := range cmd.Assigns {
			c.assigns = append(c.assigns, s.readAssignment(a))
		}
		c.words = []word{{plain: cmd.Variant.Value}}
		for _, a := range cmd.Args {
			c.words = append(c.words, s.readAssignment(a))
		}
	case *syntax.TestClause:
		c.words = []word{{plain: "[[", uses: s.findExpansions(cmd)}}
	default: // It is ((…)) or let.
		s.addCounters(cmd)
		c.words = []word{{plain: "let", uses: s.findExpansions(cmd)}}
	}
}

// readAssignment returns a word whose plain text begins with the variable's name.
func (s *shellScript) readAssignment(a *syntax.Assign) word {
	if a.Name == nil { // For example, export "A=1".
		return s.readWord(a.Value, unquoted)
	}
	return word{plain: a.Name.Value, uses: s.findExpansions(a)}
}

// addProcesses adds the commands of <(…) and >(…).
func (s *shellScript) addProcesses(w *syntax.Word, c command) {
	for _, part := range w.Parts {
		if p, ok := part.(*syntax.ProcSubst); ok {
			s.addStatements(p.Stmts, command{piped: p.Op == syntax.CmdIn, inFunc: c.inFunc})
		}
	}
}

// readRedirect records a here-document, or a redirection of standard output.
func (s *shellScript) readRedirect(r *syntax.Redirect, c *command) {
	s.addProcesses(r.Word, *c)
	switch r.Op {
	case syntax.Hdoc, syntax.DashHdoc:
		q := doubleQuoted
		if end := r.Word.Lit(); end == "" || strings.Contains(end, `\`) {
			q = singleQuoted
		}
		c.here = append(c.here, s.readWord(r.Hdoc, q))
	case syntax.RdrOut, syntax.AppOut, syntax.RdrClob, syntax.RdrAll, syntax.AppAll, syntax.DplOut:
		if r.N == nil || r.N.Value == "1" {
			c.targets = append(c.targets, s.readWord(r.Word, unquoted))
		}
	}
}

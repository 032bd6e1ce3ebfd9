package steps

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"dominion/internal/text/lazyregexp"
)

func isShell(program string) bool {
	return slices.Contains([]string{"sh", "ash", "bash", "dash", "ksh", "zsh"}, path.Base(program))
}

// walkShell visits the nodes of a script in the order of its text. A script that does not parse has none.
func walkShell(script string, visit func(syntax.Node)) {
	if len(script) > MaxInline { // This keeps the parser's stack small.
		return
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return
	}
	syntax.Walk(file, func(n syntax.Node) bool {
		visit(n)
		return true
	})
}

// listWords returns the words of a simple command. One with quotes or expansions is empty.
func listWords(n syntax.Node) (words []string) {
	if command, ok := n.(*syntax.CallExpr); ok {
		for _, word := range command.Args {
			words = append(words, word.Lit())
		}
	}
	return words
}

// splitPlainCommand returns the words of a script that is one command without expansions, and otherwise nil.
func splitPlainCommand(script string) (words []string) {
	isPlain := true
	walkShell(script, func(n syntax.Node) {
		if !isPlain {
			return
		}
		switch n := n.(type) {
		case nil, *syntax.File, *syntax.CallExpr, *syntax.DblQuoted:
		case *syntax.Stmt:
			isPlain = words == nil
		case *syntax.Word:
			words = append(words, "")
		case *syntax.Lit:
			words[len(words)-1] += n.Value
		case *syntax.SglQuoted:
			words[len(words)-1] += n.Value
		default:
			isPlain = false
		}
	})
	if !isPlain {
		return nil
	}
	return words
}

func hasReboot(script string) (has bool) {
	walkShell(script, func(n syntax.Node) { has = has || isReboot(listWords(n)) })
	return has
}

// isReboot reports whether a command restarts its machine. One that plans this for a time of day does not count.
func isReboot(argv []string) bool {
	if len(argv) == 0 {
		return false
	}

	args := argv[1:]
	has := func(words ...string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(words, arg) })
	}
	first := slices.IndexFunc(args, func(arg string) bool {
		return !strings.HasPrefix(arg, "-") && !strings.Contains(arg, "=")
	})

	switch path.Base(argv[0]) {
	case "sudo", "doas", "env", "exec", "nohup", "setsid", "systemd-run", "busybox":
		return first >= 0 && isReboot(args[first:])
	case "reboot":
		return !has("--help", "-w", "--wtmp-only")
	case "systemctl":
		isVerb := first >= 0 && slices.Contains([]string{"reboot", "soft-reboot", "kexec"}, args[first])
		return (isVerb || has("start", "isolate") && has("reboot.target")) && !has("--dry-run", "-H", "-M")
	case "shutdown":
		return has("-r", "--reboot") && !has("-c", "-k") && (first < 0 || !strings.Contains(args[first], ":"))
	case "init", "telinit":
		return has("6")
	}
	return isShell(argv[0]) && first > 0 && strings.HasSuffix(args[first-1], "c") && hasReboot(args[first])
}

// choosesErrexit matches the commands by which an author decides whether a failure stops the script.
var choosesErrexit = lazyregexp.New(`^set (.* )?([-+][a-zA-Z]*e|errexit)|^trap .* ERR\b`)

// findIgnoredFailure returns the first line of a script whose failure would not stop a later line, or 0.
func findIgnoredFailure(script string) (line uint) {
	var chosenAt uint
	walkShell(script, func(n syntax.Node) {
		if chosenAt == 0 && choosesErrexit().MatchString(strings.Join(listWords(n), " ")) {
			chosenAt = n.Pos().Line()
		}

		body := listBody(n)
		for i := 1; i < len(body); i++ {
			this, next := body[i-1], body[i]
			isIgnored := next.Pos().Line() > this.End().Line() && canFail(this) && !readsStatus(next)
			if isIgnored && (line == 0 || this.Pos().Line() < line) {
				line = this.Pos().Line()
			}
		}
	})

	if chosenAt != 0 && chosenAt <= line {
		return 0
	}
	return line
}

// listBody returns the statements that a node runs one after the other.
func listBody(n syntax.Node) []*syntax.Stmt {
	switch n := n.(type) {
	case *syntax.File:
		return n.Stmts
	case *syntax.Block:
		return n.Stmts
	case *syntax.Subshell:
		return n.Stmts
	case *syntax.IfClause:
		return n.Then
	case *syntax.ForClause:
		return n.Do
	case *syntax.WhileClause:
		return n.Do
	case *syntax.CaseItem:
		return n.Stmts
	}
	return nil
}

// canFail reports whether a statement does work whose failure it does not handle.
func canFail(s *syntax.Stmt) bool {
	if s.Background {
		return false
	}

	switch command := s.Cmd.(type) {
	case *syntax.FuncDecl, *syntax.DeclClause:
		return false
	case *syntax.BinaryCmd:
		return command.Op != syntax.OrStmt && canFail(command.Y)
	case *syntax.CallExpr:
		if len(command.Args) == 0 {
			return containsNode(s, func(*syntax.CmdSubst) bool { return true })
		}
		harmless := []string{":", "true", "echo", "printf", "set", "unset", "umask", "trap", "sleep", "exit"}
		opensFile := slices.ContainsFunc(s.Redirs, func(r *syntax.Redirect) bool { return r.Op != syntax.DplOut })
		return opensFile || !slices.Contains(harmless, command.Args[0].Lit())
	case *syntax.IfClause:
		return command.Else != nil || slices.ContainsFunc(command.Then, canFail)
	case *syntax.WhileClause, *syntax.ForClause:
		return slices.ContainsFunc(listBody(command), canFail)
	}
	return true
}

func readsStatus(s *syntax.Stmt) bool {
	return containsNode(s, func(p *syntax.ParamExp) bool { return p.Param != nil && p.Param.Value == "?" })
}

func containsNode[T syntax.Node](s *syntax.Stmt, test func(T) bool) (found bool) {
	syntax.Walk(s, func(n syntax.Node) bool {
		if typed, ok := n.(T); ok && test(typed) {
			found = true
		}
		return !found
	})
	return found
}

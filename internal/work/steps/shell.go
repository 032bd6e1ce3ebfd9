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

const errexit = "set -e; "

// setsErrexit matches a script whose author has begun it with set -e or set +e.
var setsErrexit = lazyregexp.New(`^\s*set [-+][a-zA-Z]*e`)

// stopAtFailure returns a script that stops at its first failing command. It keeps the numbers of the lines.
func stopAtFailure(script string) string {
	isParsed, hasSequence := false, false
	walkShell(script, func(n syntax.Node) {
		isParsed = true
		switch n.(type) {
		case *syntax.ForClause, *syntax.WhileClause:
			hasSequence = true
		default:
			hasSequence = hasSequence || len(listBody(n)) > 1
		}
	})

	if isParsed && !hasSequence || setsErrexit().MatchString(script) {
		return script
	}
	return errexit + script
}

// listBody returns the statements that a node, except a loop, runs one after the other.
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
	case *syntax.CaseItem:
		return n.Stmts
	}
	return nil
}

package mistake

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"dominion/internal/text/lazyregexp"
)

const (
	bashBuiltins = "bind builtin caller compgen complete dirs disown enable help history mapfile popd pushd readarray " +
		"shopt source"
	bashVariables = "BASH BASHPID BASH_VERSINFO BASH_VERSION EPOCHREALTIME EPOCHSECONDS EUID GROUPS HOSTNAME HOSTTYPE " +
		"MACHTYPE OSTYPE PIPESTATUS RANDOM REPLY SECONDS SHELL SHLVL SRANDOM UID"
	maxParsed = 128 << 10 // A script is no longer, and the parser's stack stays small.
)

var (
	// bashOnlyUse matches the uses of builtins that dash refuses, or that do something else there.
	bashOnlyUse = lazyregexp.New(`^(echo (-n )?-n?[eE]|echo .*\\|printf (-v|.*(%q|%\(|\\[xue]))|(\[|test) .* == |` +
		`set .*pipefail|read (.* )?-[a-z]*[adnNpstu]|type -|kill .*-SIG|trap .* (ERR|SIG)|ulimit -[a-zA-Z]*[uiqx]|` +
		`exec -|wait -|export -[fn])`)
	negatedClass = lazyregexp.New(`\[\^.+\]`)
)

// FindBashSyntax names the first part of a script that bash runs, and that /bin/sh may refuse or take for something
// else. Otherwise it returns "". The name quotes no argument.
func FindBashSyntax(script string) (found string) {
	if len(script) > maxParsed {
		return ""
	}
	file, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(script), "")
	if err != nil { // Each shell reports that.
		return ""
	}

	syntax.Walk(file, func(n syntax.Node) bool {
		found = cmp.Or(found, nameBashNode(n))
		return found == ""
	})
	if found != "" {
		return found
	}
	if _, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(script), ""); err != nil {
		return "some of its syntax"
	}
	return ""
}

// nameBashNode finds what the parser for POSIX accepts too, with another meaning.
func nameBashNode(n syntax.Node) string {
	switch n := n.(type) {
	case *syntax.TestClause:
		return "[["
	case *syntax.ArithmCmd, *syntax.LetClause:
		return "the arithmetic"
	case *syntax.TimeClause:
		return "time"
	case *syntax.DeclClause:
		if !isAmong(n.Variant.Value, "export local readonly") {
			return n.Variant.Value
		}
	case *syntax.Redirect:
		isToFile := n.Op == syntax.DplOut && strings.Trim(n.Word.Lit(), "0123456789-") != ""
		if n.Op == syntax.RdrAll || n.Op == syntax.AppAll || isToFile {
			return n.Op.String()
		}
		if path := spell(n.Word); strings.HasPrefix(path, "/dev/tcp/") || strings.HasPrefix(path, "/dev/udp/") {
			return path[:len("/dev/tcp")]
		}
	case *syntax.SglQuoted:
		if n.Dollar {
			return "$'"
		}
	case *syntax.Assign:
		if n.Append {
			return "+="
		}
	case *syntax.ParamExp:
		if n.Param != nil && isAmong(n.Param.Value, bashVariables) {
			return "$" + n.Param.Value
		}
	case *syntax.CallExpr:
		return nameBashCall(n.Args)
	case *syntax.WordIter:
		return nameBashExpansion(n.Items)
	}
	return ""
}

func nameBashCall(args []*syntax.Word) string {
	var words []string
	for _, arg := range args {
		words = append(words, spell(arg))
	}
	switch {
	case len(words) == 0:
		return ""
	case slices.Contains(strings.Fields(bashBuiltins), words[0]):
		return words[0]
	case bashOnlyUse().MatchString(strings.Join(words, " ")):
		return fmt.Sprintf("this use of %s", words[0])
	}
	return nameBashExpansion(args)
}

// nameBashExpansion looks at the parts of words that are outside quotes.
func nameBashExpansion(words []*syntax.Word) string {
	for _, word := range words {
		var bare strings.Builder
		for _, part := range word.Parts {
			if literal, ok := part.(*syntax.Lit); ok {
				bare.WriteString(literal.Value)
			}
		}
		switch text := bare.String(); {
		case braceExpansion().MatchString(text) && !strings.Contains(text, `\{`):
			return "the list in braces"
		case negatedClass().MatchString(text):
			return "[^"
		}
	}
	return ""
}

// spell returns the literal text of a word without its quotes.
func spell(word *syntax.Word) string {
	var text strings.Builder
	syntax.Walk(word, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Lit:
			text.WriteString(n.Value)
		case *syntax.SglQuoted:
			text.WriteString(n.Value)
		case *syntax.CmdSubst:
			return false
		}
		return true
	})
	return text.String()
}

package guess

import (
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
)

// builtInMethod matches a method of a module that Salt has too. Other words with a dot may be host names.
var builtInMethod = lazyregexp.New(
	`^(test|service|package|file|disk|user|group|network|sysctl|mount|facts|process|log|reboot)\.[a-z_]+$`)

var (
	stateArgument = lazyregexp.New(`\b(?:state|enabled)=["']?(\w+)`)
	// clush reads [12] as the number 12, and a target as one of the characters 1 and 2.
	bracketedNumber = lazyregexp.New(`\[\d\d+\]`)
)

// translateLine returns the command for a whole line of Salt, Ansible or clush, with or without that program's name.
func translateLine(words []string) string {
	if advice := translateFirstWords(words); advice != "" {
		return advice
	}
	if slices.Contains([]string{"salt", "salt-run", "ansible", "clush", "pdsh"}, words[0]) && len(words) > 1 {
		words = words[1:]
	}

	switch {
	case strings.HasPrefix(words[0], "-"):
		return translateClush(words)
	case slices.Contains(words, "-m"), len(words) > 2 && slices.Contains(words[1:], "-a"):
		return translateAnsible(words)
	case builtInMethod().MatchString(words[0]):
		return "call TARGET " + words[0]
	case strings.Contains(words[0], ".") && findAdvice(methods, words[0]) != "":
		return findAdvice(methods, words[0])
	case len(words) > 1:
		return translateSalt(words)
	}
	return ""
}

// beginnings has the lines that their first two words decide, joined by a colon.
var beginnings = []row{
	{"salt-key:-a salt-key:--accept", "cert sign NAME"},
	{"salt-key:-d salt-key:--delete", "machines remove NAME"},
	{"salt-key:-r salt-key:--reject", "cert reject NAME"},
	{"get:nodes get:machines get:hosts get:minions", "machines"},
	{"get:jobs", "job list"},
}

func translateFirstWords(words []string) string {
	switch {
	case len(words) < 2:
		return ""
	case slices.Contains(words, "--list-hosts"):
		return "machines TARGET"
	case words[0] == "ssh" && len(words) > 2:
		return "run TARGET --shell -- COMMAND"
	}
	return findAdvice(beginnings, words[0]+":"+words[1])
}

// translateSalt reads TARGET FUNCTION [VALUE]...
func translateSalt(words []string) string {
	hasOptions := slices.ContainsFunc(words, isOption)
	switch {
	case strings.Contains(words[1], ".") && findAdvice(methods, words[1]) != "":
		return translateMethod(words, hasOptions)
	case lineWriters[words[1]] != "":
		return fillValues(lineWriters[words[1]], slices.Concat(words[:1], words[2:]))
	case !builtInMethod().MatchString(words[1]):
		return ""
	case hasOptions:
		return "call TARGET " + words[1]
	}

	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = shellword.Quote(word)
	}
	return "call " + strings.Join(quoted, " ")
}

// translateAnsible reads PATTERN [-m MODULE] [-a ARGUMENTS].
func translateAnsible(words []string) string {
	module, arguments, isUnderstood := "command", "", !strings.ContainsAny(words[0], ":!&~")
	for rest := words[1:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case rest[0] == "-m" && len(rest) > 1:
			module, rest = rest[1], rest[1:]
		case rest[0] == "-a" && len(rest) > 1:
			arguments, rest = rest[1], rest[1:]
		default:
			isUnderstood = false
		}
	}

	call := []string{words[0], module}
	if words[0] == "all" {
		call[0] = "*"
	}
	if arguments != "" {
		call = append(call, arguments)
	}
	hasSettings := strings.Contains(arguments, "=") // Ansible reads chdir= and creates= anywhere in a command.
	// Ansible's module command uses no shell.
	differsInShell := strings.HasSuffix(module, "command") && strings.ContainsAny(arguments, ";|&<>$`*?[(#~")
	if advice := translateMethod(call, !isUnderstood || hasSettings || differsInShell); advice != "" {
		return advice
	}
	return "modules"
}

// translateClush reads [-b] (-a | -w NODES | -g GROUP) COMMAND...
func translateClush(words []string) string {
	const template = "run TARGET --shell -- COMMAND"
	var targets []string
	for ; len(words) > 0 && strings.HasPrefix(words[0], "-"); words = words[1:] {
		switch flag := strings.Replace(words[0], "-b", "-", 1); {
		case flag == "-":
		case flag == "-a":
			targets = append(targets, "*")
		case flag == "-w" && len(words) > 1:
			targets, words = append(targets, words[1]), words[1:]
		case flag == "-g" && len(words) > 1 && !strings.Contains(words[1], ","):
			targets, words = append(targets, "@"+words[1]), words[1:]
		case len(targets) > 0 && (flag == "-c" || flag == "--copy"):
			return "copy FILE TARGET:PATH"
		case len(targets) > 0:
			return template
		default:
			return ""
		}
	}

	switch {
	case len(targets) == 0:
		return ""
	case len(targets) > 1 || bracketedNumber().MatchString(targets[0]) || slices.ContainsFunc(words, isClushOption):
		return template
	}
	return fillValues(template, []string{targets[0], strings.Join(words, " ")})
}

// isClushOption reports whether a word after the command may have been meant to leave out machines.
func isClushOption(word string) bool { return word == "-x" || word == "-X" }

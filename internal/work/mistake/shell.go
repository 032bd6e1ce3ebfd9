package mistake

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// Programs, by what their arguments are.
const (
	shellBuiltins = ". cd eval exec export for if set source ulimit umask unset while"
	// These pass their words to a shell, or have operators of their own.
	takeOperators = "[ expr parallel ssh test tmux watch"
	// For these, a word such as "|" is often a pattern or a separator.
	takePatterns = "awk egrep fgrep grep printf sed tr"
	// These take names of files, and expand nothing themselves.
	takeFiles = "bzip2 cat chgrp chmod chown cp gzip ln ls mkdir mv rm rmdir shred touch truncate xz zstd"
	// These run the program that follows their options.
	wrappers = "chroot chrt doas env flock ionice nice nohup runuser setsid stdbuf sudo taskset time timeout"
	// These wrappers take a path before the program.
	takePathFirst = "chroot flock"
)

var (
	programSyntax = lazyregexp.New("&&|\\|\\||[|&;<>$*`\n]|^~")
	assignment    = lazyregexp.New(`^\w+=`)
	operator      = lazyregexp.New(`^(?:(&&|\|\||[|;&<]|[12&]?>>?|[12]?>&[12])$|([12&]?>>?) ?/)`)
	// A separator follows its option, as in: cut -d '|'.
	separatorOption  = lazyregexp.New(`^(-[dFst]|--[a-z-]*(delim|sep)[a-z-]*)$`)
	fileExpansion    = lazyregexp.New(`(\*)|^(~)/|(\$)[({A-Za-z]`)
	braceExpansion   = lazyregexp.New(`\{[^{}]*(,|\.\.)[^{}]*\}`)
	pathSubstitution = lazyregexp.New("^/[\\w./-]*(\\$\\(|`)")
	// A wrapper's own words are options, variables and numbers, and the values of some options.
	wrapperWord = lazyregexp.New(`^(-|\w+=|\d)`)
	valueOption = lazyregexp.New(`^(-[a-zA-Z]*[CDgu]|--(chdir|group|signal|unset|user))$`)
	// Outside quotes the shell drops the backslash, as cron does.
	quotedPercent = lazyregexp.New(`\bdate [^|;&)]*(\+["']|["']\+)[^"']*\\%`)
)

func isAmong(program, programs string) bool {
	return slices.Contains(strings.Fields(programs), path.Base(program))
}

// FindShellSyntax returns the likely mistakes of a command that runs without a shell. The texts quote no argument,
// because that may be a secret.
func FindShellSyntax(argv []string) []string {
	problem := DescribeShellSyntax(argv)
	if problem == "" {
		return nil
	}
	advice := "pass it as a single string to --shell, to command.shell, or to run in a steps file"
	if FindBashSyntax(strings.Join(argv, " ")) != "" {
		advice = "pass it as a single string to --shell=bash, or to command.shell with shell=bash"
	}
	return []string{"the command runs without a shell, so " + problem + "; " + advice}
}

// IsCommandLine reports whether a word is a line for a shell, and not the name of a program.
func IsCommandLine(word string) bool { return describeProgramSyntax(word) != "" }

// DescribeShellSyntax says what becomes of the shell syntax in a command that runs without a shell, or returns "".
func DescribeShellSyntax(argv []string) string {
	if len(argv) == 0 {
		return ""
	}
	if problem := describeProgramSyntax(argv[0]); problem != "" {
		return problem
	}

	const text = "the program gets %q as plain text"
	programAt := findWrappedProgram(argv)
	if isAmong(argv[programAt], takeFiles) && slices.ContainsFunc(argv[programAt+1:], braceExpansion().MatchString) {
		return fmt.Sprintf(text, "{")
	}
	for at := 1; at < len(argv); at++ {
		if syntax := findArgumentSyntax(argv, programAt, at); syntax != "" {
			return fmt.Sprintf(text, syntax)
		}
	}
	return ""
}

// findWrappedProgram returns the index of the program that sudo, nice and the like would run, or else 0.
func findWrappedProgram(argv []string) int {
	if !isAmong(argv[0], wrappers) {
		return 0
	}

	awaitsPath := false
	for at, word := range argv {
		switch {
		case at > 0 && valueOption().MatchString(argv[at-1]), wrapperWord().MatchString(word):
		case awaitsPath:
			awaitsPath = false
		case isAmong(word, wrappers):
			awaitsPath = isAmong(word, takePathFirst)
		default:
			return at
		}
	}
	return 0
}

func describeProgramSyntax(program string) string {
	// A folder may have a blank in its name, as in /opt/My App/run.
	hasArguments := strings.ContainsAny(path.Base(program), " \t") || strings.Contains(program, " -") ||
		strings.Contains(program, " /") || strings.Contains(strings.Split(program, "/")[0], " ")

	switch syntax := programSyntax().FindString(program); {
	case syntax != "":
		return fmt.Sprintf("%q is treated as part of the program name", syntax)
	case assignment().MatchString(program):
		return "the variable assignment is treated as the program name"
	case slices.Contains(strings.Fields(shellBuiltins), program):
		return fmt.Sprintf("the shell builtin %q is not available", program)
	case hasArguments:
		return "the whole string is treated as the program name"
	}
	return ""
}

// findArgumentSyntax returns the part of one argument that only a shell understands, or "".
func findArgumentSyntax(argv []string, programAt, at int) string {
	word := argv[at]
	program := argv[0]
	if at > programAt {
		program = argv[programAt]
	}

	match := operator().FindStringSubmatch(word)
	if match == nil && isAmong(program, takeFiles) {
		match = fileExpansion().FindStringSubmatch(word)
	}
	if match == nil {
		match = pathSubstitution().FindStringSubmatch(word)
	}
	if match == nil {
		return ""
	}

	// The program may follow another one, such as nice or timeout.
	follows := func(programs string) bool {
		return slices.ContainsFunc(argv[:at], func(earlier string) bool { return isAmong(earlier, programs) })
	}
	isList := word == "&&" || word == "||"
	followsFile := at > 1 && strings.HasPrefix(argv[at-1], "/")
	isRedirection := word == ">" || word == ">>"
	isBetweenCommands := (isList || isRedirection) && at+1 < len(argv)
	followsOperands := isBetweenCommands && isAmong(program, "egrep fgrep grep printf") && hasTwoOperands(argv[:at])
	switch {
	case isAmong(program, "[ test") && isList:
	case isAmong(program, takeOperators), argv[at-1] != "ssh" && slices.Contains(argv[:at], "ssh"),
		argv[at-1] == "-c" && follows("sh bash dash su runuser flock"),
		word == ";" && follows("find"),
		len(word) == 1 && separatorOption().MatchString(argv[at-1]),
		isAmong(program, "ls") && (ignoreOption().MatchString(argv[at-1]) || strings.HasPrefix(word, "--")),
		len(word) == 1 && isAmong(argv[at-1], "dport len sport"), // The filters of ss and tcpdump compare.
		follows(takePatterns) && !followsFile && !followsOperands:
		return ""
	}
	return strings.Join(match[1:], "")
}

// ignoreOption matches the options of ls that take a pattern.
var ignoreOption = lazyregexp.New(`^(-[a-zA-Z]*I|--ignore|--hide)$`)

// FindLostQuotes returns the likely mistakes of words that are joined with blanks, and then read by a shell.
func FindLostQuotes(words []string) []string {
	isSplit := func(word string) bool { return word == "" || strings.ContainsAny(word, " \t\n'\"") }
	if len(words) < 2 || !slices.ContainsFunc(words, isSplit) {
		return nil
	}
	return []string{"--shell joins the words without their quotes, so the machine's shell splits them again; " +
		"put the whole command into one pair of quotes, or omit --shell"}
}

// FindCrontabEscapes returns the likely mistakes of a script that was copied from a crontab.
func FindCrontabEscapes(script string) []string {
	if !quotedPercent().MatchString(script) {
		return nil
	}
	return []string{`date will print the backslash of \%, which only a crontab needs; use % without the backslash`}
}

// hasTwoOperands reports whether a command ends with two words that are neither options nor numbers, as a pattern and a
// file are.
func hasTwoOperands(argv []string) bool {
	return len(argv) > 2 && !slices.ContainsFunc(argv[len(argv)-2:], func(word string) bool {
		return wrapperWord().MatchString(word) || isAmong(word, takePatterns)
	})
}

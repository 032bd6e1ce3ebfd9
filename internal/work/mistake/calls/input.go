package calls

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/work/steps"
	"dominion/module"
)

// Programs, by when they read standard input.
const (
	readAlways = "chpasswd envsubst sponge tee tr xargs"
	readNever  = ": [ cd chgrp chmod chown cp date df diff dmesg dpkg-query du echo exit export false find free hostname id " +
		"ip journalctl ln ls mkdir mv mysqldump pg_dump printf ps rm seq service set sleep stat systemctl test touch " +
		"true uname uptime"
	// These read it unless they get a file.
	readWithoutFile = "base64 bash bunzip2 bzip2 cat gunzip gzip head iptables-restore md5sum patch perl python " +
		"python3 sh sha256sum sort tac tail uniq unxz wc xz zcat zstd"
	// These take an expression first.
	readAfterExpression = "awk grep sed"
	// These read it unless an option gives them statements.
	readStatements = "mariadb mysql psql"
	// These pass it on to the program among their arguments.
	wrappers = "doas env exec ionice nice nohup setsid stdbuf sudo time timeout"
)

// NeedsInput reports whether the arguments of a command say that it reads standard input. It knows only common
// programs.
func NeedsInput(args []byte) bool { return readerSearch{}.searchCommand(args) }

// MayNeedInput is like NeedsInput, but also counts an unknown program whose output replaces a file. If that is a
// filter, it would leave the file empty.
func MayNeedInput(args []byte) bool { return readerSearch{guardsFiles: true}.searchCommand(args) }

// MayReadInput reports whether a command has any program that is not known to leave standard input alone.
func MayReadInput(args []byte) bool { return readerSearch{countsUnknown: true}.searchCommand(args) }

// readerSearch looks for a program that reads the input of a command.
type readerSearch struct {
	// guardsFiles sets countsUnknown inside a statement whose output goes to a file.
	guardsFiles bool
	// countsUnknown takes a program for a reader in case of doubt.
	countsUnknown bool
}

func (s readerSearch) searchCommand(args []byte) bool {
	var command struct {
		Argv    []string     `json:"argv"`
		Script  string       `json:"script"`
		Content module.Bytes `json:"content"` // Content is a script file.
	}
	if json.Unmarshal(args, &command) != nil {
		return false
	}
	return s.readsInput(command.Argv) || s.searchScript(command.Script) || s.searchScript(string(command.Content))
}

func (s readerSearch) searchScript(script string) bool {
	if len(script) > steps.MaxInline { // The parser's stack stays small.
		return s.countsUnknown
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil { // It may be in another language.
		return s.countsUnknown
	}
	return s.searchPart(file)
}

// searchPart reports whether a part of a script has a command that reads the script's own input.
func (s readerSearch) searchPart(part syntax.Node) (found bool) {
	syntax.Walk(part, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Stmt:
			if s.guardsFiles && !s.countsUnknown && replacesFile(n) {
				found = found || readerSearch{guardsFiles: true, countsUnknown: true}.searchPart(n)
				return false
			}
			return !slices.ContainsFunc(n.Redirs, replacesInput)
		case *syntax.BinaryCmd:
			if isPipeline(n) {
				found = found || s.searchPart(n.X)
				return false
			}
		case *syntax.CallExpr:
			var words []string
			for _, word := range n.Args {
				words = append(words, unquoteWord(word))
			}
			found = found || s.readsInput(words)
		}
		return true
	})
	return found
}

// unquoteWord returns the text of a plain word, or of the quotes that it begins with. It is empty if that expands.
func unquoteWord(word *syntax.Word) string {
	switch first := word.Parts[0].(type) {
	case *syntax.SglQuoted:
		return first.Value
	case *syntax.DblQuoted:
		return (&syntax.Word{Parts: first.Parts}).Lit()
	}
	return word.Lit()
}

func isPipeline(c *syntax.BinaryCmd) bool { return c.Op == syntax.Pipe || c.Op == syntax.PipeAll }

// replacesFile reports whether the output of a statement, or of the end of its pipeline, replaces a file.
func replacesFile(s *syntax.Stmt) bool {
	if c, ok := s.Cmd.(*syntax.BinaryCmd); ok && isPipeline(c) {
		return replacesFile(c.Y) || runsTee(c.Y)
	}
	return slices.ContainsFunc(s.Redirs, func(r *syntax.Redirect) bool {
		truncates := r.Op == syntax.RdrOut || r.Op == syntax.RdrClob || r.Op == syntax.RdrAll
		isStdout := r.N == nil || r.N.Value == "1"
		return truncates && isStdout && !strings.HasPrefix(r.Word.Lit(), "/dev/")
	})
}

func runsTee(s *syntax.Stmt) bool {
	c, isCall := s.Cmd.(*syntax.CallExpr)
	return isCall && slices.ContainsFunc(c.Args, func(word *syntax.Word) bool { return word.Lit() == "tee" })
}

// endsWithFile reports whether the last argument is evidently a file to read, and not the value of an option.
func endsWithFile(args []string) bool {
	n := len(args)
	isOutput := n > 1 && args[n-2] == "-o"
	if n == 0 || isOutput {
		return false
	}
	return args[n-1] == "" || pathStart().MatchString(args[n-1]) // A variable is empty here.
}

var pathStart = lazyregexp.New(`^(?:/|~|\./)`)

func replacesInput(r *syntax.Redirect) bool { return strings.HasPrefix(r.Op.String(), "<") }

// wrapperOption matches the options of a wrapper, its variables and its times.
var wrapperOption = lazyregexp.New(`^[-\d]|=`)

// dropWrappers returns the command that programs such as sudo run.
func dropWrappers(argv []string) []string {
	for i, word := range argv {
		isWrapper := slices.Contains(strings.Fields(wrappers), path.Base(word))
		isOption := i > 0 && (wrapperOption().MatchString(word) || argv[i-1] == "-u" || argv[i-1] == "-g")
		if !isWrapper && !isOption {
			return argv[i:]
		}
	}
	return nil
}

func (s readerSearch) readsInput(argv []string) bool {
	if argv = dropWrappers(argv); len(argv) == 0 {
		return false
	}

	program, args := path.Base(argv[0]), argv[1:]
	isAmong := func(programs string) bool { return slices.Contains(strings.Fields(programs), program) }
	hasPrefix := func(prefixes ...string) bool {
		return slices.ContainsFunc(args, func(arg string) bool {
			return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(arg, p) })
		})
	}
	operands := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "-") })

	switch {
	case isAmong(readAlways), slices.Contains(args, "/dev/stdin"):
		return true
	case isAmong(readNever), hasPrefix("--version", "--help", "-V"):
		return false
	case isAmong("bash dash sh") && len(operands) > 0 && hasPrefix("-c", "-ec", "-lc"):
		return s.searchScript(operands[0])
	case s.countsUnknown && isAmong(readWithoutFile+" jq "+readAfterExpression):
		lacksFile := isAmong("jq "+readAfterExpression) && len(operands) < 2
		isInterpreter := isAmong("bash perl python python3 sh")
		readsOnlyFiles := endsWithFile(args) && !slices.Contains(args, "-")
		return lacksFile || isInterpreter || !readsOnlyFiles
	case program == "perl" && hasPrefix("-p", "-n", "-lp", "-ln"):
		return len(operands) == 1
	case program == "python3" && hasPrefix("-c"):
		return slices.ContainsFunc(operands, func(code string) bool { return strings.Contains(code, "stdin") })
	case program == "iconv":
		return !slices.ContainsFunc(operands, func(arg string) bool { return strings.ContainsAny(arg, "./") })
	case program == "jq":
		return len(operands) == 1 && !hasPrefix("-n", "--null-input")
	case isAmong(readWithoutFile):
		return len(operands) == 0
	case isAmong(readAfterExpression):
		return len(operands) == 1 && !hasPrefix("-r", "-R", "-n", "--regexp", "--expression")
	case isAmong(readStatements):
		return !hasPrefix("-c", "-e", "-f", "-l", "--command", "--execute", "--file", "--list")
	case program == "dd":
		return !hasPrefix("if=")
	case program == "crontab":
		return slices.Contains(args, "-")
	}
	return s.countsUnknown
}

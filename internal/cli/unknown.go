package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/cli/guess"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/target"
)

// unknownCommand returns the usage error for a word that names no subcommand of parent. With
// topics, it also suggests a help topic.
func unknownCommand(parent *cobra.Command, word string, topics bool) error {
	names := slices.Clone(parent.ValidArgs)
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	for _, t := range helpTopics {
		if topics {
			names = append(names, t.name)
		}
	}
	hint := ""
	if near := append(findSynonyms(parent, word), input.Nearest(word, names)...); len(near) > 0 {
		hint = " (did you mean " + near[0] + "?)"
	} else if parent.HasParent() {
		hint = "; available: " + strings.Join(names, ", ")
	}
	return fmt.Errorf("unknown command %q%s; see: %s --help", word, hint, parent.CommandPath())
}

// explainUsageError returns the message for an error with exit status 2. words is the whole command line.
func explainUsageError(cmd *cobra.Command, words []string, err error) string {
	_, text := Verdict(err)
	hasRun := errors.As(err, new(*ranError))
	pasted := checkPastedWords(words, -1)
	switch {
	case pasted != nil && !hasRun:
		return pasted.Error() // This is the likelier cause.
	case cmd.Root().Name() != "dominion" || text == "":
		return text
	case hasExpandedStar(cmd):
		return "the shell has replaced * with the names of the files in this directory; put it in quotes: '*'"
	case !hasRun:
		return cmp.Or(explainGuess(cmd, words), text+adviseOnForm(cmd, text))
	}

	if advice := cmp.Or(adviseOnSequence(cmd), adviseOnTarget(cmd)); advice != "" {
		return text + "; " + advice
	}
	return text
}

// hasExpandedStar reports whether all files of the working directory stand in the place of the target of cmd.
func hasExpandedStar(cmd *cobra.Command) bool {
	at := findTargetOperand(listOperands(cmd))
	files, _ := filepath.Glob("[^.]*") // The pattern is valid.
	words := cmd.Flags().Args()
	if at < 0 || len(files) < 2 || at+len(files) > len(words) {
		return false
	}
	return slices.Equal(files, slices.Sorted(slices.Values(words[at:at+len(files)])))
}

// explainGuess returns a better message for a command line that cmd has refused before it ran, or "".
// A guessed command comes with flags of its own, so the parser's complaint about these would mislead.
func explainGuess(cmd *cobra.Command, words []string) string {
	words = words[skipGlobalFlags(words):]
	found, rest := subcommand(cmd.Root(), words)
	if len(rest) == 0 || found != cmd {
		return ""
	}

	advice := guess.Subcommand(getCommandWords(cmd), rest)
	if !cmd.HasParent() {
		advice = guess.Command(rest)
	}
	switch {
	case advice != "" && strings.HasPrefix(rest[0], "-"):
		return "missing command; " + advice
	case advice != "":
		return fmt.Sprintf("unknown command %q; %s", rest[0], advice)
	case cmd.HasSubCommands() && !takesArguments(cmd) && !strings.HasPrefix(rest[0], "-"):
		return unknownCommand(cmd, rest[0], false).Error()
	}
	return ""
}

// adviseOnForm returns a second line with the right form of cmd, for a message that only points to the help.
func adviseOnForm(cmd *cobra.Command, message string) string {
	if !strings.HasSuffix(message, cmd.CommandPath()+" --help") || strings.Contains(message, "did you mean") {
		return ""
	}

	name, words := getCommandWords(cmd), cmd.Flags().Args()
	switch {
	case name == "call" && len(words) > 1 && guess.Method(words, true) != "":
		return fmt.Sprintf("\n%s is not a built-in method; %s", words[1], guess.Method(words, true))
	case guess.Form(name) != "":
		return "\n" + guess.Form(name)
	case takesArguments(cmd):
		return "\nusage: " + cmd.Parent().CommandPath() + " " + cmd.Use + showExample(cmd)
	}
	return ""
}

// showExample returns a further line with the first example of cmd that fits on one line, or "".
func showExample(cmd *cobra.Command) string {
	for line := range strings.Lines(cmd.Example) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, cmd.CommandPath()+" ") && !strings.HasSuffix(line, `\`) {
			return "\nexample: " + line
		}
	}
	return ""
}

// adviseOnSequence returns advice if cmd takes a file and then a target, and has got them in the other sequence.
func adviseOnSequence(cmd *cobra.Command) string {
	words := cmd.Flags().Args()
	if !strings.HasPrefix(cmd.Use, cmd.Name()+" FILE TARGET") || len(words) < 2 {
		return ""
	}

	_, firstErr := os.Stat(words[0])
	_, secondErr := os.Stat(words[1])
	if firstErr == nil || secondErr != nil {
		return ""
	}
	return "the file comes first: " + cmd.CommandPath() + " FILE TARGET"
}

// verbChoice matches the verbs of an [Operand] in a usage line.
var verbChoice = lazyregexp.New(`\[[a-z |]+\]`)

// listOperands returns the words of the usage line of cmd after its name.
func listOperands(cmd *cobra.Command) []string {
	return strings.Fields(verbChoice().ReplaceAllString(cmd.Use, ""))[1:]
}

// findTargetOperand returns the index of the operand that selects machines, or -1.
func findTargetOperand(operands []string) int {
	return slices.IndexFunc(operands, func(operand string) bool {
		return slices.Contains([]string{"TARGET", "MACHINE"}, strings.Trim(operand, "[]."))
	})
}

// adviseOnTarget returns advice if the target of cmd is misplaced, or written as for another tool. Otherwise it
// returns "".
func adviseOnTarget(cmd *cobra.Command) string {
	operands := listOperands(cmd)
	words := cmd.Flags().Args()
	at := findTargetOperand(operands)
	if at < 0 || at >= len(words) {
		return ""
	}
	if _, err := target.Parse(words[at]); err == nil {
		return ""
	}
	if at+1 < min(len(operands), len(words)) && hasFormOf(words[at], operands[at+1]) {
		return "the target comes first: " + cmd.Parent().CommandPath() + " " + cmd.Use
	}
	return guess.Target(words[at])
}

// hasFormOf reports whether a word has the form of a label or a path, if an operand of a usage line takes one.
func hasFormOf(word, operand string) bool {
	isLabel := strings.Contains(operand, "=") && strings.Contains(word, "=")
	isPath := strings.Contains(operand, "FILE") && strings.Contains(word, "/")
	return isLabel || isPath
}

// explainFlagError adds the next step to the parser's words for an unknown flag.
func explainFlagError(cmd *cobra.Command, err error) error {
	missing, unknown := errors.AsType[*pflag.NotExistError](err)
	advice := SuggestFlag(cmd, err)
	if _, malformed := errors.AsType[*pflag.InvalidSyntaxError](err); !unknown && !malformed && advice == "" {
		return err
	}
	if unknown && strings.IndexAny(missing.GetSpecifiedShortnames(), ".0123456789") == 0 {
		err = fmt.Errorf("-%s was read as a flag", missing.GetSpecifiedShortnames())
	}
	isLongFlag := unknown && missing.GetSpecifiedShortnames() == ""
	if advice == "" && takesArguments(cmd) && !isLongFlag {
		advice = "; if it is a value, put -- before it, after all flags"
	}
	return fmt.Errorf("%w%s; see: %s --help", err, advice, cmd.CommandPath())
}

// falseFriends has words that resemble a global flag and never mean it.
var falseFriends = map[string]string{"status": "state", "over": "overlord"}

// SuggestFlag returns the words that name this command's flag for a mistyped one, or for one of other tools, or "".
func SuggestFlag(cmd *cobra.Command, err error) string {
	missing, isUnknown := errors.AsType[*pflag.NotExistError](err)
	if !isUnknown {
		return ""
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	near := slices.DeleteFunc(input.Nearest(missing.GetSpecifiedName(), names), func(name string) bool {
		return falseFriends[missing.GetSpecifiedName()] == name
	})

	typed, isLong := "-"+missing.GetSpecifiedName(), missing.GetSpecifiedShortnames() == ""
	if isLong {
		typed = "-" + typed
	}
	advice, ok := guess.Flag(typed, func(name string) bool { return slices.Contains(names, name) })
	switch {
	case ok && advice.Text != "":
		return "; " + advice.Text
	case ok:
		return " (did you mean --" + advice.Flag + "?)"
	case isLong && len(near) > 0:
		return " (did you mean --" + near[0] + "?)"
	case isLong && strings.Contains(cmd.Use, "name=value"):
		return "; if it is an argument of the method, write " + missing.GetSpecifiedName() + "=VALUE"
	}
	return ""
}

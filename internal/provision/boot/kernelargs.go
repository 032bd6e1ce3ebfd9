package boot

import (
	"fmt"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

// maxArgs leaves room for our own arguments in the 2,048 bytes that a kernel takes.
const maxArgs = 1024

// PanicLine is the last line that an import gives a capsule's arguments. A kernel that panics then restarts, so that
// the overlord can give it another capsule.
const PanicLine = "\npanic=30\n"

// JoinArgs returns the arguments for all nodes, and then a capsule's. PanicLine is only a default: it is left out if
// the others have panic=, or leave no room for it.
func JoinArgs(common, capsule string) string {
	all := common + " " + capsule
	chosen := strings.TrimSuffix(all, PanicLine)
	setsPanic := func(arg string) bool { return strings.HasPrefix(arg, "panic=") }
	if slices.ContainsFunc(splitArgs(chosen), setsPanic) || CheckArgs(all) != nil {
		return chosen
	}
	return all
}

// splitArgs splits kernel arguments at blanks and line ends, as a YAML block has them.
func splitArgs(args string) []string {
	return strings.FieldsFunc(args, func(r rune) bool { return strings.ContainsRune(" \t\r\n", r) })
}

// CheckArgs checks that iPXE would pass kernel arguments on as they are. Errors wrap ErrText.
func CheckArgs(args string) error {
	words := splitArgs(args)
	for _, w := range words {
		if problem := argProblem(w); problem != "" {
			return fmt.Errorf("%w: kernel argument %+.80q: %s", ErrText, w, problem)
		}
	}
	if n := len(strings.Join(words, " ")); n > maxArgs {
		return fmt.Errorf("%w: the kernel arguments have %d bytes; the limit is %d", ErrText, n, maxArgs)
	}
	return nil
}

func argProblem(arg string) string {
	switch pasted := input.Pasted(arg); {
	case pasted != "":
		return "the argument contains " + pasted + "; type it again"
	case !plainLine(arg):
		return "use printable ASCII only"
	case strings.Contains(arg, "${"):
		return "iPXE would replace ${...} with one of its settings; use the literal value"
	case arg == "||", arg == "&&", arg == ";":
		return "iPXE would start a new command here; remove it"
	case arg[0] == '#':
		return "iPXE would ignore the arguments after #; remove the comment"
	case strings.Contains(strings.ReplaceAll(arg, `\x`, ""), `\`): // systemd reads \x20
		return "the kernel would get the backslash, which only GRUB and shells need; remove it"
	}
	return ""
}

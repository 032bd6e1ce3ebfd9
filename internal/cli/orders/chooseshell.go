package orders

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/text/shellword"
	"dominion/internal/work/mistake"
)

// chooseShell gives a command line that was typed as one word to the shell, as ssh does. It refuses a command that
// would mean something else than over ssh, and prints the line that means the same.
func (a *app) chooseShell(ctx context.Context, cmd *cobra.Command, shell *shellFlag, command []string) error {
	if cmd.Flags().Changed("shell") {
		return nil
	}

	if len(command) == 1 {
		shell.isOn = mistake.IsCommandLine(command[0])
		if syntax := mistake.FindBashSyntax(command[0]); shell.isOn && syntax != "" {
			return cli.Usagef("%s needs bash, but the command would run with /bin/sh; nothing was run; use: %s", syntax,
				a.correctLine(command, command[0]))
		}
		return nil
	}

	problem := mistake.DescribeShellSyntax(command)
	isDryRun, _ := cmd.Flags().GetBool("dry-run") // It only warns.
	if problem == "" || isDryRun || mistake.IsForced(ctx) {
		return nil
	}
	if slices.Contains(command, ";") { // Programs such as nft take it as a word of their own.
		problem += "; if that is right, add --force before the --"
	}
	return cli.Usagef("without a shell, %s; nothing was run; for a shell, use: %s", problem,
		a.correctLine(command, joinForShell(command)))
}

// joinForShell joins words as ssh does, but a word that the user had to quote for its blanks stays one word.
func joinForShell(words []string) string {
	words = slices.Clone(words)
	for i, word := range words {
		isRedirection := strings.HasPrefix(strings.TrimLeft(word, "12&"), ">")
		isSplit := word == "" || strings.ContainsAny(word, " \t\n'\"\\")
		if i > 0 && isSplit && !isRedirection {
			words[i] = shellword.Quote(word)
		}
	}
	return strings.Join(words, " ")
}

// correctLine returns the typed command line with a script in place of its remote command.
func (a *app) correctLine(command []string, script string) string {
	words := slices.Clone(a.Words)
	at := len(words)
	for _, word := range slices.Backward(command) { // Flags may stand between these words, or behind them.
		for at--; at > 0 && words[at] != word; {
			at--
		}
		words = slices.Delete(words, max(at, 0), at+1)
	}
	words = slices.DeleteFunc(words, func(word string) bool { return word == "--" })

	if mistake.FindBashSyntax(script) != "" {
		words = append(words, "--shell=bash")
	}
	return "dominion " + strings.Join(cli.QuoteWords(append(words, "--", script)), " ")
}

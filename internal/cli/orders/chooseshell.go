package orders

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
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
	script, isClear := mistake.JoinForShell(command)
	if !isClear {
		return cli.Usagef("without a shell, %s; nothing was run; for a shell, put the whole command into one pair of "+
			"quotes, as that shell should read it", problem)
	}
	return cli.Usagef("without a shell, %s; nothing was run; for a shell, use: %s", problem,
		a.correctLine(command, script))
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

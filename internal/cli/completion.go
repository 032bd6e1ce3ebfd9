package cli

import (
	"context"
	_ "embed" // for the scripts below

	"github.com/spf13/cobra"
)

// These scripts unquote the words before the cursor, then ask the program for completions. Cobra's own
// scripts pass an open quote on, which matches nothing, and most targets are quoted. Its bash script also
// breaks words at "@" and needs the package bash-completion.
var (
	//go:embed completion.bash
	bashScript string
	//go:embed completion.zsh
	zshScript string
	//go:embed completion.fish
	fishScript string
)

func (a *App) completionCmd() *cobra.Command {
	script := func(shell, example, text string) *cobra.Command {
		return &cobra.Command{
			Use: shell, Short: "Print the script for " + shell, Example: "  # Set up completion for " + shell + "\n  " + example, Args: Args(0, 0, "nothing"),
			RunE: a.Action(func(context.Context, *cobra.Command, []string) error { return a.Write([]byte(text)) }),
		}
	}
	return ParentCommand("completion", "Set up completion for a shell",
		`Completion prints a script for your shell. The script completes commands, flags,
machines, groups, methods and their arguments. It asks the overlord for the
names of machines, groups and methods, and waits at most 2 s for the answer.`,
		`  # Install it for bash
  dominion completion bash >/etc/bash_completion.d/dominion
  # Load it into this zsh
  source <(dominion completion zsh)
  # Load it into this fish
  dominion completion fish | source`,
		script("bash", "source <(dominion completion bash)", bashScript),
		script("zsh", "dominion completion zsh >/usr/share/zsh/vendor-completions/_dominion", zshScript),
		script("fish", "dominion completion fish >~/.config/fish/completions/dominion.fish", fishScript))
}

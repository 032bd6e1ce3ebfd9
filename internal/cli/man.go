package cli

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

func (a *App) manCmd() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the man pages into a directory",
		Example: "  dominion man /usr/local/share/man/man1",
		Args:    Args(1, 1, "a directory"),
		RunE: a.Action(func(_ context.Context, cmd *cobra.Command, words []string) error {
			if err := os.MkdirAll(words[0], 0o755); err != nil {
				return fmt.Errorf("write man pages: %w", err)
			}
			roots := []*cobra.Command{cmd.Root()}
			for _, n := range a.Program.Names {
				if n.Root != nil {
					roots = append(roots, n.Root(a))
				}
			}
			head := &doc.GenManHeader{Section: "1", Source: "Dominion " + a.Program.Version, Manual: "Dominion", Date: new(time.Time)}
			if info, err := os.Stat(os.Args[0]); err == nil {
				head.Date = new(info.ModTime())
			}
			if a.Getenv("SOURCE_DATE_EPOCH") != "" {
				head.Date = nil // cobra reads the variable
			}
			for _, root := range roots {
				root.DisableAutoGenTag = true // keeps the pages reproducible
				if err := doc.GenManTree(root, head, words[0]); err != nil {
					return fmt.Errorf("write man pages: %w", err)
				}
			}
			return nil
		}),
	}
}

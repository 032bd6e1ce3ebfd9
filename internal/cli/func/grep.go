package funccmd

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/funccall"
)

func (l *funcLine) grepCmd() *cobra.Command {
	var (
		modules []string
		mapped  bool
	)
	cmd := &cobra.Command{
		Use: "grep [-m MODULE]... WORD", Short: "Search the data of modules for a word",
		Long: `Grep asks modules to search their data for WORD, ignoring case. It prints each
machine's name and the matches. Without -m it asks all modules that can search,
and prints only those with matches.`,
		Example: `  # Search all modules
  func '*' grep nginx
  # Search two modules
  func 'web*' grep -m process -m service nginx`,
		Args: cli.Args(1, 1, "one word"),
	}
	cmd.RunE = l.order(func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, words []string) error {
		has, err := l.values(ctx, conn, in, mapped, "system.inventory")
		if err != nil {
			return err
		}
		search := modules
		if len(search) == 0 {
			if search, err = modulesWithGrep(ctx, conn, has); err != nil {
				return err
			}
		}
		found := make(map[string][]any, len(has)) // by machine, each module's answer in turn
		failed := funcErrors(has)
		for _, name := range failed {
			found[name] = []any{has[name]}
		}
		for _, m := range search {
			values, err := l.values(ctx, conn, in, mapped, m+".grep", words[0])
			if err != nil {
				return err
			}
			for name, v := range values {
				inventory, _ := has[name].(map[string]any)
				if inventory[m] == nil || len(modules) == 0 && isNothing(v) {
					continue
				}
				found[name] = append(found[name], v)
				if funccall.IsError(v) {
					failed = append(failed, name)
				}
			}
		}
		for _, name := range slices.Sorted(maps.Keys(found)) {
			for _, v := range found[name] {
				text, err := funccall.Pretty.Text(v)
				if err != nil {
					return err
				}
				if err := l.a.Text("%s: %s\n", name, text); err != nil {
					return err
				}
			}
		}
		slices.Sort(failed)
		return funcVerdict(slices.Compact(failed), len(has))
	})
	fl := cmd.Flags()
	fl.StringArrayVarP(&modules, "modules", "m", nil, "search `MODULE`; may be repeated")
	fl.BoolP("verbose", "v", false, "accepted")
	fl.BoolP("async", "a", false, "ignored: all machines are asked at once")
	fl.BoolVarP(&mapped, "delegate", "d", false, "also reach machines below sub-overlords, using the delegation map")
	return cmd
}

// modulesWithGrep returns the machines' modules that implement grep. The default grep finds nothing.
func modulesWithGrep(ctx context.Context, conn *client.Conn, has map[string]any) ([]string, error) {
	all := make(map[string]bool)
	for _, v := range has {
		inventory, _ := v.(map[string]any)
		for m := range inventory {
			all[m] = true
		}
	}
	var out []string
	for _, m := range slices.Sorted(maps.Keys(all)) {
		own, err := funccall.Declared(ctx, conn, m+".grep")
		if err != nil {
			return nil, err
		}
		if own {
			out = append(out, m)
		}
	}
	return out, nil
}

// isNothing reports whether a module's answer is an empty map or list.
func isNothing(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return false
}

package host

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store/pgurl"
)

func (a *app) storeCmd() *cobra.Command {
	return cli.ParentCommand("store", "Move or upgrade the overlord's store",
		`The store is the overlord's database. It is an SQLite file in the state
directory, or a PostgreSQL database.`,
		`  # Move from SQLite to PostgreSQL
  dominion store copy --to postgres://dominion@db1/dominion`, a.storeCopyCmd(), a.storeUpgradeCmd())
}

// copiedDoc is the JSON outcome of store copy.
type copiedDoc struct {
	Tables  int   `json:"tables"`
	Rows    int64 `json:"rows"`
	Records int64 `json:"records"` // of the audit log, verified
}

func (a *app) storeCopyCmd() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use: "copy", Short: "Copy the store while the overlord is stopped",
		Long: `Copy copies the store into an empty database, and verifies the audit log there.
Stop the overlord first. The old store is not changed. An interrupted copy
leaves nothing behind, so you can repeat it.

Afterwards put the line "store: URL" into overlord.yaml. If you copied back to
SQLite, remove that line instead.`,
		Example: `  # Move from SQLite to PostgreSQL
  dominion store copy --to postgres://dominion@db1/dominion
  # Move back to SQLite
  dominion store copy --from postgres://dominion@db1/dominion
  # Move to another server
  dominion store copy --from postgres://db1/fleet --to postgres://db2/fleet`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if from == "" && to == "" {
			return cli.Usagef("specify --to URL, --from URL, or both")
		}
		for flag, url := range map[string]string{"--from": from, "--to": to} {
			if url == "" {
				continue
			}
			if err := pgurl.CheckURL(url); err != nil {
				return cli.Usagef("%s: %v", flag, err)
			}
		}
		return a.storeCopy(ctx, from, to)
	})
	cmd.Flags().StringVar(&from, "from", "", "`URL` of the database to copy from (default: the file in the state directory)")
	cmd.Flags().StringVar(&to, "to", "", "`URL` of an empty database to copy to (default: the file in the state directory)")
	return cmd
}

func (a *app) storeCopy(ctx context.Context, from, to string) error {
	bar := a.Bar()
	did, err := storage.CopyStore(ctx, a.StateDir(), from, to, func(done, total int64, what string) {
		bar.ShowText(fmt.Sprintf("%d/%d %s", done, total, what))
	})
	bar.Clear()
	if err != nil {
		return err
	}
	if a.Output != cli.OutText {
		return a.Document(copiedDoc{did.Tables, did.Rows, did.Log.Size})
	}
	next := "start the overlord with \"store: " + to + "\" in its configuration, or with --store"
	if to == "" {
		next = "remove the \"store:\" line from the configuration, and start the overlord without --store"
	}
	return a.Text("%d rows of %d tables copied, %d audit records verified; now %s\n", did.Rows, did.Tables, did.Log.Size, next)
}

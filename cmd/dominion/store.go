package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"dominion/internal/overlord"
	"dominion/internal/store"
)

func (a *app) storeCmd() *cobra.Command {
	return parent("store", "Move the overlord's store to another database",
		"Store is about the database that the overlord keeps its state in: a file in its state\ndirectory, or a database of a PostgreSQL server.",
		"  dominion store copy --to postgres://dominion@db1/dominion", a.storeCopyCmd())
}

// copiedDoc is what was copied, in json.
type copiedDoc struct {
	Tables  int   `json:"tables"`
	Rows    int64 `json:"rows"`
	Records int64 `json:"records"` // of the audit log, verified
}

func (a *app) storeCopyCmd() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use: "copy", Short: "Copy the store to another database, while the overlord is stopped",
		Long: `Copy copies all that an overlord has stored, from its state directory to the database
--to, which has to be empty; or back, from the database --from to the state directory.
The overlord must not run. The audit log is verified in the new place. Copy can be
broken off and begun again: there is all of it in the end, or nothing. The old store
stays as it is.

Afterwards start the overlord with store: URL in its configuration (or --store URL),
or without it when the store is in the state directory again.`,
		Example: `  dominion store copy --to postgres://dominion@db1/dominion
  dominion store copy --from postgres://dominion@db1/dominion
  dominion store copy --from postgres://db1/dominion --to postgres://db2/dominion`,
		Args: args(0, 0, "flags only"),
	}
	cmd.RunE = a.do(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if from == "" && to == "" {
			return usagef("say where to copy it with --to URL, or with --from URL from where")
		}
		for flag, url := range map[string]string{"--from": from, "--to": to} {
			if url == "" {
				continue
			}
			if err := store.CheckURL(url); err != nil {
				return usagef("%s: %v", flag, err)
			}
		}
		return a.storeCopy(ctx, from, to)
	})
	cmd.Flags().StringVar(&from, "from", "", "`URL` of the database to copy from (default: the file in the state directory)")
	cmd.Flags().StringVar(&to, "to", "", "`URL` of an empty database to copy to (default: the file in the state directory)")
	return cmd
}

func (a *app) storeCopy(ctx context.Context, from, to string) error {
	bar := a.bar()
	did, err := overlord.CopyStore(ctx, a.stateDir(), from, to, func(done, total int64, what string) {
		bar.text(fmt.Sprintf("%d/%d %s", done, total, what))
	})
	bar.clear()
	if err != nil {
		return err
	}
	if a.output != outText {
		return a.document(copiedDoc{did.Tables, did.Rows, did.Log.Size})
	}
	next := "start the overlord with store: " + to + " in its configuration, or --store"
	if to == "" {
		next = "start the overlord without store: in its configuration, and without --store"
	}
	return a.text("%d rows of %d tables copied, %d records of the audit log hold; now %s\n", did.Rows, did.Tables, did.Log.Size, next)
}

package fleet

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/target"
)

const treeListHelp = `The list includes the entries of sub-overlords, with the sub-overlord in the
last column, unless you use --delegate=false. If one does not respond, the
command warns and shows its last known entries.`

// listScope says how much of the tree a list of labels, groups or maintenances covers.
type listScope struct {
	isWhole  bool // isWhole reports whether the list asks for the entries of sub-overlords.
	hasSites bool
}

// askListScope covers the whole tree, unless --delegate or a limited login says otherwise.
func askListScope(ctx context.Context, cmd *cobra.Command, conn *client.Conn) (listScope, error) {
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err != nil {
		return listScope{}, err
	}

	s := listScope{hasSites: status.GetSubOverlords() > 0}
	s.isWhole = s.hasSites && !cli.IsLimited(conn)
	if cmd.Flags().Changed("delegate") {
		s.isWhole, _ = cmd.Flags().GetBool("delegate") // The command has registered the flag.
	}
	return s, nil
}

// addSiteCell appends the column for sub-overlords to a row, if the list covers any.
func (s listScope) addSiteCell(row []string, cell string) []string {
	if s.isWhole && s.hasSites {
		return append(row, cell)
	}
	return row
}

// tellCoverage names the sub-overlords whose entries a list lacks.
func (a *app) tellCoverage(cmd *cobra.Command, c *apipb.Coverage) {
	name := cmd.CommandPath()
	if sites := c.GetLeftOut(); sites != "" {
		a.Note("%s: left out the entries that were set at %s; to see all, add --delegate", name, target.Readable(sites))
	}
	if sites := c.GetSilent(); sites != "" {
		a.Note("%s: no response from %s: the entries that were set there may be missing or out of date",
			name, target.Readable(sites))
	}
}

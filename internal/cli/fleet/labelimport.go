package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/machine/label"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const labelImportLong = `Import reads a CSV file that has one row for each machine. Use - as FILE to
read standard input. The first line has the column headings. The column "name"
identifies the machine, and every other heading becomes the key of a label:

  name,rack,env
  web1,a3,prod

Import also reads NetBox's exports, and the output of -o csv from the commands
label list, machines and call.

An empty cell leaves that label unchanged, unless you use --remove-empty. A row
that is not about a machine, such as a patch panel in NetBox, is skipped with a
note. If any other line has an error, such as a total or a second table, the
command lists all errors and changes no label.

Headings are converted to keys: "Position (U)" becomes position_u, and a heading
without Latin letters or digits becomes a key such as column_3. --columns also
accepts such keys, and column numbers. Newlines and no-break spaces in a cell
become spaces. For a dash as a value, write '- in the cell. Title lines and rows
that begin with # are skipped.

Importing the output of "dominion inventory" creates a label for each item. The
output of "dominion call" creates one for each field, such as result_os.`

// labelImportFlags are the flags of label import.
type labelImportFlags struct {
	table            label.TableOptions
	enrolled, dryRun bool
}

func (a *app) labelImportCmd() *cobra.Command {
	var f labelImportFlags
	cmd := &cobra.Command{
		Use: "import FILE", Short: "Set labels from a CSV file", Long: labelImportLong,
		Example: `  # See what a spreadsheet would change
  dominion label import racks.csv --dry-run
  # Synchronise two labels with an export from NetBox
  dominion label import netbox.csv --enrolled --columns rack,role --remove-empty`,
		Args: cli.Args(1, 1, "a file"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		return a.importLabels(ctx, cmd, conn, &f, words[0])
	})

	fl := cmd.Flags()
	fl.StringSliceVar(&f.table.Columns, "columns", nil,
		"read only the columns in `LIST`, each as HEADING or KEY=HEADING (default: all)")
	fl.StringVar(&f.table.NameColumn, "name-column", "",
		"take the machine names from the column `HEADING` (default: name, host, server or the like)")
	fl.BoolVar(&f.enrolled, "enrolled", false, "skip the rows of machines that are not enrolled")
	fl.BoolVar(&f.table.RemoveEmpty, "remove-empty", false, "remove a label whose cell is empty or a dash")
	cli.PreviewFlag(cmd, &f.dryRun)
	cli.ForceFlag(cmd)
	return cmd
}

func (a *app) importLabels(
	ctx context.Context, cmd *cobra.Command, conn *client.Conn, f *labelImportFlags, file string,
) error {
	if cmd.Flags().Changed("columns") && len(f.table.Columns) == 0 {
		return cli.Usagef("--columns: specify at least one column heading")
	}
	text, err := cli.ReadText(cmd.InOrStdin(), file, label.MaxTable)
	if err != nil {
		return cli.Usagef("%s: %v", file, err)
	}

	var overlordErr error
	if f.enrolled {
		f.table.FindUnknown = func(machines []string) (unknown []string, _ error) {
			unknown, overlordErr = findUnknownMachines(ctx, conn, machines)
			return unknown, overlordErr
		}
	}
	known := cli.NewKnownMachines(ctx, conn)
	f.table.IsMachine = known.Has
	table, err := label.ReadTable(text, f.table)
	if err := cmp.Or(overlordErr, known.Err); err != nil {
		return err
	}

	prefix := cmd.CommandPath() + ": " + file
	a.noteOmissions(prefix, table)
	mistake.Report(ctx, table.Mistakes...)
	if err != nil {
		return explainTableError(file, err)
	}
	if err := mistake.Refuse(ctx); err != nil {
		return err
	}

	req := &apipb.SetLabelsRequest{Changes: foldLabelRows(table.Labels), DryRun: f.dryRun}
	return a.changeLabels(ctx, conn, req, table, nil)
}

// explainTableError puts the file's name before each mistake.
func explainTableError(file string, err error) error {
	text := strings.ReplaceAll(err.Error(), "\n", "\n"+file+": ")
	if strings.HasPrefix(text, "line ") {
		text += "\nno label was changed; correct the file, or import only a part of it with --columns or --enrolled"
	}
	return cli.Usagef("%s: %s", file, text)
}

// findUnknownMachines asks with an empty change, whose answer also knows the machines below sub-overlords.
func findUnknownMachines(ctx context.Context, conn *client.Conn, machines []string) ([]string, error) {
	ask := &apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{{Machines: target.Fold(machines)}}, DryRun: true}
	answer, err := conn.Previews.PreviewSetLabels(ctx, ask)
	if err != nil {
		return nil, err
	}
	return target.Unfold(answer.GetOutcome().GetUnknown())
}

// noteOmissions names all that a table has and the import does not use.
func (a *app) noteOmissions(prefix string, table label.Table) {
	for _, row := range table.Skipped {
		a.Note("%s: %s", prefix, row.String())
	}
	for _, note := range table.Notes {
		a.Note("%s: %s", prefix, note)
	}
	if len(table.Unknown) > 0 {
		a.Note("%s: skipped because they are not enrolled: %s", prefix, phrase.ReadableNames(table.Unknown))
	}
}

// foldLabelRows makes one change, and so one audit record, of the machines that get and lose the same labels.
func foldLabelRows(table map[string]label.Set) (changes []*apipb.LabelChange) {
	alike := make(map[string][]string)
	for name, set := range table {
		text := set.String()
		alike[text] = append(alike[text], name)
	}

	for _, text := range slices.Sorted(maps.Keys(alike)) {
		set := table[alike[text][0]]
		change := &apipb.LabelChange{Machines: target.Fold(alike[text]), Set: set}
		for _, key := range set.Keys() {
			if set[key] == "" {
				change.Remove = append(change.Remove, key)
				delete(change.Set, key)
			}
		}
		changes = append(changes, change)
	}
	return changes
}

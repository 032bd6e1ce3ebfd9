package fleet

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/guess"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/phrase"
)

const sectionsHelp = `  packages    installed packages and their versions
  sources     the source packages of those, as named in security advisories
  unfinished  packages that are half-installed or not configured; in the two
              sections above, their versions end in (unfinished)
  updates     available updates, according to the machine's package lists
  security    those of the updates that have a security fix
  lists       the date of those lists, and whether the repositories are frozen
              at one release, so that they get no updates
  reboot      whether an installed package needs a reboot
  kernel      the running kernel
  services    enabled and masked systemd units
  ports       listening ports, such as tcp/0.0.0.0:22
  users       local users, with their groups
  keys        the fingerprints of the local users' ssh keys
  files       the files that you have chosen with the method track.add

PATTERN selects entries by name. It may contain * and ?, and commas separate
several patterns. Machines that have not reported an inventory are listed as
unknown, and the exit status is then 3.

` + cli.TargetHelp

func (a *app) inventoryCmd() *cobra.Command {
	var which minionsView
	cmd := &cobra.Command{
		Use:   "inventory TARGET [SECTION [PATTERN]]",
		Short: "See packages, services, ports and users, now or in the past",
		Long: `Inventory shows what the agents last reported, so it also covers machines that
are offline. Each agent scans its machine every 10 minutes, and before and after
each order that changes something.

SECTION is one of the following; the default is packages:

` + sectionsHelp,
		Example: `  # See which versions of OpenSSL the fleet has
  dominion inventory '*' packages 'openssl*'
  # List the machines with an older version
  dominion machines --where 'source("openssl") < version("3.0.15-1")'
  # See what a machine had on Monday
  dominion inventory web1 packages --as-of monday
  # Find a port
  dominion inventory '@web' ports '*:5432'
  # Make the machines scan now
  dominion call '@web' agent.inventory`,
		Args: cli.Args(1, 3, "a target such as '*', a section and a pattern"), SuggestFor: []string{"packages", "software"},
		ValidArgsFunction: a.completeSection,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		words = append(words, inventory.Packages)[:max(2, len(words))]
		r := &apipb.InventoryRequest{Grouped: true}
		return a.askInventory(ctx, cmd, &which, words, r, func(conn *client.Conn) (none document.InventoryGaps, _ error) {
			r.UntilMs = apipb.Millis(which.AsOfTime)
			resp, err := conn.Inventory.Inventory(ctx, r)
			if err != nil {
				return none, err
			}
			doc := document.FoldedInventoryOf(words[1], resp)
			doubts := doc.AskLists(ctx, conn.Inventory, r)
			err = a.showInventory(doc)
			for _, line := range doubts {
				a.Note("dominion inventory: %s", line)
			}
			return doc.InventoryGaps, err
		})
	})
	which.ShowsPast = true
	which.TargetFlags.Register(cmd)
	registerTreeFlag(cmd)
	return cmd
}

func (a *app) showInventory(doc document.Inventory) error {
	switch {
	case a.CSV:
		return a.writeInventoryCSV(doc)
	case a.Output == cli.OutJSONL:
		for row := range doc.Rows() {
			if err := a.JSONLine(row); err != nil {
				return err
			}
		}
		return nil
	case a.Output != cli.OutText:
		return a.Document(doc)
	}
	head := []string{"NAME", "VALUE", "COUNT", "MACHINES"}
	if inventory.HasVersions(doc.Section) {
		head[1] = "VERSION"
	}
	return cli.List(a.App, "", doc.Items, head, func(i document.InventoryItem) []string {
		folded, count := i.FoldMachines()
		if a.OutTerm {
			folded = a.Fold(i.ListMachines())
		}
		return []string{i.Name, i.Value, strconv.Itoa(count), folded}
	})
}

// writeInventoryCSV skips the way through JSON, because a fleet has millions of rows.
func (a *app) writeInventoryCSV(doc document.Inventory) error {
	columns := ui.ColumnsOf(reflect.TypeFor[document.InventoryRow]())
	return ui.WriteTextCSV(a.Stdout, columns, func(yield func([]string) bool) {
		var cells []string
		for row := range doc.Rows() {
			cells = row.AppendCells(cells[:0])
			if !yield(cells) {
				return
			}
		}
	})
}

func (a *app) changesCmd() *cobra.Command {
	var which minionsView
	var span cli.SearchFlags
	r := new(apipb.InventoryRequest)
	cmd := &cobra.Command{
		Use:   "changes [TARGET [SECTION [PATTERN]]]",
		Short: "See what has changed on machines, and during which job",
		Long: `Changes lists the changes that the agents have found in their inventories. Each
agent scans its machine every 10 minutes, and before and after each order that
changes something. Each change is shown with the jobs that ran since the
previous scan. If no job ran, it is marked "outside Dominion" (drift).

SECTION is one of the following. Without SECTION, the command lists all of them
except updates, security, lists, sources and unfinished.

` + sectionsHelp,
		Example: `  # See what has changed since yesterday
  dominion changes '@web' --since yesterday
  # Follow one package
  dominion changes '*' packages openssl
  # See the changes that were made outside Dominion
  dominion changes --outside
  # Raise an event for such changes
  dominion rule set '*' by-hand --outside packages,users,keys`,
		Args: cli.Args(0, 3, "at most a target, a section and a pattern"), SuggestFor: []string{"drift"},
		ValidArgsFunction: a.completeSection,
	}
	limit := a.NewListLimit(cmd, "change", 1000)
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		search, err := span.Search()
		if err != nil {
			return err
		}
		r.SinceMs, r.UntilMs = search.GetSinceMs(), search.GetUntilMs()
		return a.askInventory(ctx, cmd, &which, words, r, func(conn *client.Conn) (none document.InventoryGaps, _ error) {
			doc, err := document.ReadChanges(ctx, conn.Inventory.Changes, r, limit.Rows())
			if err != nil {
				return none, err
			}
			if doc.More && len(doc.Changes) != limit.Rows() {
				defer a.Note("dominion changes: too many changes were found at one moment, so older ones are not " +
					"shown; specify fewer machines, a section or a pattern")
			} else if doc.More {
				defer limit.NoteCut()
			}
			return doc.InventoryGaps, a.showChanges(doc)
		})
	})
	f := cmd.Flags()
	f.StringVar(&span.Since, "since", "", "only changes since `TIME`: 2h, 7d, yesterday, 2027-01-05 (default: any time)")
	f.StringVar(&span.Until, "until", "",
		"only changes before `TIME`; a time without a date means today, or the first such time after --since")
	f.BoolVar(&r.Outside, "outside", false, "only changes that were made outside Dominion, while no job ran")
	which.TargetFlags.Register(cmd)
	registerTreeFlag(cmd)
	return cmd
}

func (a *app) showChanges(doc document.Changes) error {
	if a.Output == cli.OutJSON && !a.CSV {
		return a.Document(doc)
	}
	head := []string{"FOUND", "MACHINE", "SECTION", "CHANGE", "WHEN"}
	return cli.List(a.App, "", doc.Changes, head, func(c document.Change) []string {
		return []string{phrase.StampOf(c.Time), c.Machine, c.Section, c.Describe(), c.DescribeCause()}
	})
}

// askInventory completes r from a command's words and flags, lets ask send it, and says what the answer lacks.
func (a *app) askInventory(
	ctx context.Context, cmd *cobra.Command, which *minionsView, words []string, r *apipb.InventoryRequest,
	ask func(*client.Conn) (document.InventoryGaps, error),
) error {
	words = append(slices.Clone(words), "", "", "")
	if which.target, r.Pattern = words[0], words[2]; words[1] != "" {
		r.Sections = words[1:2]
	}
	if err := inventory.CheckSections(r.Sections...); err != nil {
		advice := "specify a target, a section and a name, as in: " + cmd.CommandPath() + " '*' packages openssl"
		return cli.Usagef("%v; %s", err, cmp.Or(guess.InventorySection(words[1]), advice))
	}
	if err := which.settle(a, cmd); err != nil {
		return err
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	tree, err := askTreeView(ctx, cmd, conn)
	if err != nil {
		return err
	}
	which.opt.SetDelegate(tree.whole)
	tell := func(format string, args ...any) { a.Note(cmd.CommandPath()+": "+format, args...) }
	if r.Machines, err = which.buildResolveRequest(ctx, conn, tell); err != nil {
		return err
	}
	gaps, err := ask(conn)
	if err != nil {
		return err
	}
	for _, line := range gaps.Describe() {
		tell("%s", line)
	}
	a.tellFurtherDown(ctx, cmd.CommandPath(), which.target, tree)
	if !gaps.IsIncomplete() {
		return nil
	}

	if advice := guess.InventorySection(which.target); advice != "" {
		tell("%s", advice)
	} else if slices.Contains(inventory.Sections(), which.target) {
		tell("the target comes first, as in: %s '*' %s", cmd.CommandPath(), which.target)
	}
	return cli.QuietExit(cli.ExitIncomplete)
}

// buildResolveRequest keeps the machines that the condition cannot judge, so that the answer names them as unknown.
func (v *minionsView) buildResolveRequest(
	ctx context.Context, conn *client.Conn, tell func(string, ...any),
) (*apipb.ResolveRequest, error) {
	v.keepsUnjudged = true
	m, err := v.request(ctx, conn, tell)
	return &apipb.ResolveRequest{
		Target: m.GetTarget(), Exclude: m.GetExclude(), Narrow: m.GetNarrow(), Among: m.GetAmong(),
		Where: v.opt.Where, Delegate: v.opt.Delegate,
	}, err
}

func (a *app) completeSection(cmd *cobra.Command, words []string, typed string) ([]string, cobra.ShellCompDirective) {
	switch len(words) {
	case 0:
		return a.CompleteTarget(cmd, words, typed)
	case 1:
		return inventory.Sections(), cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

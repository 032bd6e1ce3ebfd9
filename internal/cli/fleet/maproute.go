package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/delegation"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/wire/mapchoice"
	"dominion/target"
)

func (a *app) mapRouteCmd() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "route TARGET",
		Short: "Show the routes that orders take to machines",
		Long: `Route shows through which sub-overlords an order reaches each machine.
If a machine has several routes, the shortest is used, and of equally
short routes the first by name. The other routes are used for failover, when the
connection to the first sub-overlord of that route is lost.`,
		Example: `  # Show the route to one machine
  dominion map route web1
  # Show all routes of a local map
  dominion map route '*' --map ./map`,
		Args:              cli.Args(1, 1, "a target"),
		ValidArgsFunction: a.completeOnMap,
		RunE: a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
			e, err := target.Parse(words[0])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			m, err := a.loadMap(ctx, file)
			if err != nil {
				return err
			}
			for _, c := range m.Cut {
				a.Note("%s: %s", cmd.CommandPath(), c)
			}
			ix := m.Index()
			groups, err := a.groupsFor(ctx, e)
			if err != nil {
				return err
			}
			res, err := ix.Match(e, groups)
			if err != nil {
				return cli.Usagef("%v", err)
			}
			if len(res.Names)+len(res.Unknown) == 0 {
				return cli.ExitWith(cli.ExitNoMatch, fmt.Sprintf("no machine in the map matches %q; see: dominion "+
					"map show", words[0]))
			}
			if err := a.showRoutes(document.RoutesOf(ix, res.Names)); err != nil {
				return err
			}
			if len(res.Unknown) > 0 {
				const text = "the map does not contain %s; see: dominion map show"
				return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf(text, target.Fold(res.Unknown)))
			}
			return nil
		}),
	}
	mapFileFlag(cmd, &file)
	return cmd
}

// completeOnMap is CompleteTarget for all machines in the overlord's map.
func (a *app) completeOnMap(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	head := word[:strings.LastIndexAny(word, ",;&!")+1]
	if len(words) > 0 || strings.HasPrefix(word[len(head):], "@") {
		return a.CompleteTarget(cmd, words, word)
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		m, err := conn.Map(ctx)
		if err != nil {
			return nil, err
		}
		var out []string
		for _, name := range m.Index().Names() {
			if strings.HasPrefix(name, word[len(head):]) {
				out = append(out, head+name)
			}
		}
		return out, nil
	})
}

// groupsFor fetches the groups of the whole tree and returns a lookup function, or nil if e uses no group.
func (a *app) groupsFor(ctx context.Context, e *target.Expr) (func(string) ([]string, bool), error) {
	if !e.UsesGroups() {
		return nil, nil
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Delegate: true})
	if err != nil {
		return nil, err
	}
	members := make(map[string][]string)
	for _, g := range resp.GetGroups() {
		if g.GetMembers() == "" {
			members[g.GetName()] = nil
			continue
		}
		if members[g.GetName()], err = target.Expand(g.GetMembers()); err != nil {
			return nil, call.Errorf(call.Internal, "group %s: %v", g.GetName(), err)
		}
	}
	return func(name string) ([]string, bool) { m, ok := members[name]; return m, ok }, nil
}

// showRoutes prints the routes. In text, machines with the same routes share a line.
func (a *app) showRoutes(docs []document.Route) error {
	if a.Output != cli.OutText {
		return cli.List(a.App, "routes", docs, nil, nil)
	}
	byWay := make(map[string][]string)
	var ways []string
	for _, d := range docs {
		w := wayText(d)
		if byWay[w] == nil {
			ways = append(ways, w)
		}
		byWay[w] = append(byWay[w], d.Machine)
	}
	slices.SortStableFunc(ways, func(x, y string) int { return cmp.Compare(byWay[x][0], byWay[y][0]) })
	for _, w := range ways {
		if err := a.Text("%s: %s\n", phrase.FoldedNames(byWay[w]), w); err != nil {
			return err
		}
	}
	return nil
}

// wayText describes a machine's routes, without its name.
func wayText(d document.Route) string {
	var others []string
	for _, w := range d.Others {
		others = append(others, jobview.HopsText(w))
	}
	switch {
	case d.Conflict:
		return "not routed, because machines with different keys share the name: " + strings.Join(others, ", ")
	case len(others) > 0:
		return jobview.HopsText(d.Route) + "; also " + strings.Join(others, ", ")
	}
	return jobview.HopsText(d.Route)
}

func (a *app) mapDiffCmd() *cobra.Command {
	f := MapBuildFlags{timeout: Seconds(delegation.DefaultTimeout)}
	cmd := &cobra.Command{
		Use:   "diff [FILE]",
		Short: "Show what a fresh build would change",
		Long: `Diff asks all sub-overlords for their machines, as map build does, and compares
the answers with the current map. It writes nothing. It marks new entries with
+, missing entries with - and moved machines with >. With FILE, it compares the
current map with that file, and does not ask the sub-overlords.

As with diff, the exit status is 0 if there are no differences, and 1 if there
are some.`,
		Example: `  # Compare the map with the fleet
  dominion map diff
  # Compare it with a local map
  dominion map diff ./map`,
		Args: cli.Args(0, 1, "at most one map file"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		old, err := conn.Map(mapchoice.With(ctx, mapchoice.File))
		if err != nil {
			return err
		}
		var fresh delegation.Map
		if len(words) == 1 {
			if fresh, err = delegation.Load(words[0]); err != nil {
				return err
			}
			for _, c := range fresh.Cuts {
				a.Note("%s: %s", cmd.CommandPath(), c)
			}
		} else {
			m, err := BuildMap(ctx, a.App, conn, cmd.CommandPath(), &f, true)
			if err != nil {
				return err
			}
			for _, d := range mapSummaryOf(m).Silent {
				a.Note("%s: %s: %s", cmd.CommandPath(), d.Path, d.Problem)
			}
			fresh = m.Unambiguous()
		}
		d := delegation.Diff(old.Unambiguous(), fresh)
		if err := a.showDifference(d); err != nil {
			return err
		}
		if len(d.Added)+len(d.Removed)+len(d.Moved) > 0 {
			return cli.QuietExit(cli.ExitFailed)
		}
		return nil
	})
	cmd.Flags().VarP(&f.timeout, "timeout", "t", "wait `SECONDS` for each overlord's response")
	return cmd
}

func (a *app) showDifference(d delegation.Difference) error {
	docs := []document.MapChange{}
	for _, p := range d.Removed {
		docs = append(docs, document.MapChange{Change: "removed", Path: p})
	}
	for _, p := range d.Added {
		docs = append(docs, document.MapChange{Change: "added", Path: p})
	}
	for _, m := range d.Moved {
		docs = append(docs, document.MapChange{Change: "moved", Path: m.To, From: m.From})
	}
	if a.Output != cli.OutText {
		return cli.List(a.App, "changes", docs, nil, nil)
	}
	for _, group := range []struct {
		mark  string
		paths []delegation.Path
	}{{"-", d.Removed}, {"+", d.Added}} {
		for _, line := range foldPaths(group.paths) {
			if err := a.Text("%s %s\n", group.mark, line); err != nil {
				return err
			}
		}
	}
	for _, m := range d.Moved {
		if err := a.Text("> %s to %s\n", m.From, m.To); err != nil {
			return err
		}
	}
	return nil
}

// foldPaths folds paths below the same overlord, as in "dc1/rack1/web[1-3] (3)". The lines are in order of
// first appearance.
func foldPaths(paths []delegation.Path) []string {
	var out []string
	var order []string
	byHop := make(map[string][]string)
	for _, p := range paths {
		hop := strings.Join(p[:len(p)-1], "/")
		if byHop[hop] == nil {
			order = append(order, hop)
		}
		byHop[hop] = append(byHop[hop], p[len(p)-1])
	}
	for _, hop := range order {
		line := phrase.FoldedNames(byHop[hop])
		if hop != "" {
			line = hop + "/" + line
		}
		out = append(out, line)
	}
	return out
}

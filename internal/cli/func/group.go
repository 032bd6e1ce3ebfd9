package funccmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/func/python"
	"dominion/target"
)

const funcGroupName = "func-group"

// funcGroup holds the options of func group and func-group.
type funcGroup struct {
	a *app

	addGroup, removeGroup, listGroup string
	listAll                          bool
	addHost, removeHost, listHosts   string
	exclude                          exclusions
}

func (a *app) funcGroupRoot() *cobra.Command {
	cmd := a.toolRoot(a.funcGroupCmd(funcGroupName))
	a.EndpointFlags(cmd)
	cmd.Flags().Bool("version", false, "print the version") // keeps cobra from adding -v
	return cmd
}

func (a *app) funcGroupCmd(use string) *cobra.Command {
	g := &funcGroup{a: a}
	cmd := &cobra.Command{
		Use: use + " ACTION", Short: "Create, change and list groups",
		Long: `Group lists or changes the overlord's groups, as dominion group does. Use one
action.

MEMBERS is @GROUP:MACHINES; separate several by semicolons, as in
'@web:web1,web2;@db:db*'. Without MACHINES it means all machines. GROUPS is a
pattern of group names. The options also have short names: --ag --rg --lg --la
--ah --rh --lh --e.`,
		Example: `  # Create a group
  func-group --ag web
  # Add machines
  func-group --ah '@web:web*' --exclude web7
  # List its machines
  func-group --lh @web`,
		Args: cli.Args(0, 0, "options only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error { return g.run(ctx, conn) })
	fl := cmd.Flags()
	short := map[string]string{
		"ag": "add_group", "rg": "remove_group", "lg": "list_group", "la": "list_all",
		"ah": "add_host", "rh": "remove_host", "lh": "list_hosts", "e": "exclude",
	}
	fl.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if long, ok := short[name]; ok {
			name = long
		}
		return pflag.NormalizedName(name)
	})
	fl.StringVar(&g.addGroup, "add_group", "", "create the group `NAME`")
	fl.StringVar(&g.removeGroup, "remove_group", "", "remove `GROUPS`")
	fl.StringVar(&g.listGroup, "list_group", "", "list the names of `GROUPS`")
	fl.BoolVar(&g.listAll, "list_all", false, "list all groups with their machines")
	fl.StringVar(&g.addHost, "add_host", "", "add `MEMBERS`")
	fl.StringVar(&g.removeHost, "remove_host", "", "remove `MEMBERS` from their groups")
	fl.StringVar(&g.listHosts, "list_hosts", "", "list `MEMBERS`")
	fl.Var(&g.exclude, "exclude", "exclude the machines or groups that match `TARGET`")
	markSelectors(fl, "add_host", "remove_host", "remove_group")
	return cmd
}

// run does the one action that the options ask for.
func (g *funcGroup) run(ctx context.Context, conn *client.Conn) error {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{})
	if err != nil {
		return err
	}
	groups := make(map[string][]string)
	for _, one := range resp.GetGroups() {
		if groups[one.GetName()], err = cli.GroupMembers(one); err != nil {
			return err
		}
	}
	var do []func() error
	for _, action := range []struct {
		word string
		f    func(context.Context, *client.Conn, map[string][]string, string) error
	}{
		{g.addGroup, g.add},
		{g.removeGroup, g.remove},
		{g.listGroup, g.list},
		{g.addHost, g.join},
		{g.removeHost, g.removeHosts},
		{g.listHosts, g.hosts},
	} {
		if action.word != "" {
			do = append(do, func() error { return action.f(ctx, conn, groups, action.word) })
		}
	}
	if g.listAll {
		do = append(do, func() error { return g.all(groups) })
	}
	if len(do) != 1 {
		return cli.Usagef("specify exactly one action; see --help")
	}
	return do[0]()
}

// matching returns the groups whose names match, without those of --exclude.
func (g *funcGroup) matching(groups map[string][]string, word string) ([]string, error) {
	want, err := target.Glob(cli.GroupName(word))
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	var not target.Pattern
	if len(g.exclude) > 0 {
		if not, err = target.Glob(strings.NewReplacer("@", "", ";", ",").Replace(g.exclude.String())); err != nil {
			return nil, cli.Usagef("--exclude: %v", err)
		}
	}
	var out []string
	for name := range groups {
		if want.Match(name) && !not.Match(name) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out, nil
}

func (g *funcGroup) set(ctx context.Context, conn *client.Conn, name, members string, mode apipb.SetGroupRequest_Mode) error {
	_, err := conn.Fleet.SetGroup(ctx, &apipb.SetGroupRequest{Name: name, Members: members, Mode: mode})
	return err
}

// refuse returns a failure with a message in Func's words.
func (g *funcGroup) refuse(format string, words ...any) error {
	return cli.ExitWith(cli.ExitFailed, fmt.Sprintf(format, words...))
}

func (g *funcGroup) add(ctx context.Context, conn *client.Conn, groups map[string][]string, word string) error {
	name := strings.ToLower(cli.GroupName(word))
	if _, there := groups[name]; there {
		return g.refuse("Group name : %s already exists", name)
	}
	return g.set(ctx, conn, name, "nobody!nobody", apipb.SetGroupRequest_ADD)
}

func (g *funcGroup) remove(ctx context.Context, conn *client.Conn, groups map[string][]string, word string) error {
	names, err := g.matching(groups, word)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return g.refuse("Group name : %s doesnt exist", word)
	}
	for _, name := range names {
		if _, err := conn.Fleet.DeleteGroup(ctx, &apipb.DeleteGroupRequest{Name: name}); err != nil {
			return err
		}
	}
	return nil
}

func (g *funcGroup) list(_ context.Context, _ *client.Conn, groups map[string][]string, word string) error {
	names, err := g.matching(groups, word)
	if err != nil {
		return err
	}
	return g.a.Text("GROUPS : %s\n", literal(names))
}

func (g *funcGroup) all(groups map[string][]string) error {
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if err := g.a.Text("Group : %s\n", name); err != nil {
			return err
		}
		for _, host := range groups[name] {
			if err := g.a.Text("\tHost : %s\n", host); err != nil {
				return err
			}
		}
	}
	return nil
}

// literal formats names as a Python list.
func literal(names []string) string {
	list := make([]any, len(names))
	for i, n := range names {
		list[i] = n
	}
	return python.Pretty(list)
}

// membership is a group and a target for some of its machines.
type membership struct{ group, machines string }

// memberships parses MEMBERS, such as '@web:web1,web2;@db:db*'.
func memberships(word string) ([]membership, error) {
	var out []membership
	for part := range strings.SplitSeq(trimTarget(word), ";") {
		name, ok := strings.CutPrefix(strings.TrimSpace(part), "@")
		name, machines, colon := strings.Cut(name, ":")
		if !ok || name == "" {
			return nil, cli.Usagef("%q: expected @GROUP:MACHINES", part)
		}
		if colon && machines == "" {
			return nil, cli.Usagef("%q has no machines after the colon; use @%s:* for all machines", part, name)
		}
		machines = cmp.Or(machines, "*")
		out = append(out, membership{strings.ToLower(name), machines})
	}
	return out, nil
}

// join adds machines to groups, and creates missing groups.
func (g *funcGroup) join(ctx context.Context, conn *client.Conn, groups map[string][]string, word string) error {
	list, err := memberships(word)
	if err != nil {
		return err
	}
	for _, m := range list {
		c, err := conn.Target(m.machines, client.Options{Direct: true, Exclude: g.exclude.String()})
		if err != nil {
			return err
		}
		r, err := c.Resolve(ctx)
		if err != nil {
			return err
		}
		names := slices.Concat(r.Names, r.Unknown)
		if in := groups[m.group]; !slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(in, n) }) {
			return g.refuse("Host is already in database : %s", target.Fold(names))
		}
		if err := g.set(ctx, conn, m.group, target.Fold(names), apipb.SetGroupRequest_ADD); err != nil {
			return err
		}
	}
	return nil
}

// removeHosts removes machines from groups.
func (g *funcGroup) removeHosts(ctx context.Context, conn *client.Conn, groups map[string][]string, word string) error {
	list, err := memberships(word)
	if err != nil {
		return err
	}
	for _, m := range list {
		names, err := g.among(groups, m)
		if err != nil {
			return err
		}
		if len(names) == 0 {
			return g.refuse("Non existing group or name")
		}
		if err := g.set(ctx, conn, m.group, target.Fold(names), apipb.SetGroupRequest_REMOVE); err != nil {
			return err
		}
	}
	return nil
}

func (g *funcGroup) hosts(_ context.Context, _ *client.Conn, groups map[string][]string, word string) error {
	list, err := memberships(word)
	if err != nil {
		return err
	}
	var all []string
	for _, m := range list {
		names, err := g.among(groups, m)
		if err != nil {
			return err
		}
		all = append(all, names...)
	}
	slices.Sort(all)
	return g.a.Text("%s\n", literal(slices.Compact(all)))
}

// among returns the members of m.group that match m.machines and not --exclude.
func (g *funcGroup) among(groups map[string][]string, m membership) ([]string, error) {
	env := target.Env{Known: groups[m.group], Group: func(name string) ([]string, bool) { in, ok := groups[name]; return in, ok }}
	named := func(expr string) ([]string, error) {
		e, err := target.Parse(expr)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		r, err := e.Resolve(env)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		return r.Names, nil
	}
	names, err := named(m.machines)
	if err != nil || len(g.exclude) == 0 {
		return names, err
	}
	not, err := named(g.exclude.String())
	return slices.DeleteFunc(names, func(n string) bool { return slices.Contains(not, n) }), err
}

package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/minion/rules"
	"dominion/internal/text/nameset"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/module"
	"dominion/target"
)

// findStoppedRules describes, by group, the rules that machines ignore because of their roster. The overlord sends them
// such rules all the same.
func findStoppedRules(ctx context.Context, conn *client.Conn, docs []groupRules) (map[string]string, error) {
	docs = slices.DeleteFunc(slices.Clone(docs), func(d groupRules) bool { return d.revoked || d.denied })
	if len(docs) == 0 {
		return nil, nil
	}
	v, err := conn.Roster(ctx)
	if v == nil || err != nil {
		return nil, err
	}

	var protected []string
	stopped := make(map[string]string)
	for _, d := range docs {
		if judgeRules(ctx, conn, v, d, []string{policy.Anywhere}).Denied == nil { // It is allowed on all machines.
			continue
		}
		if protected == nil {
			states, err := conn.RosterStates(ctx)
			if err != nil {
				return nil, err
			}
			protected = listMachinesWithRoster(states)
		}
		members, err := listMembersAmong(ctx, conn, d.Group, protected)
		if err != nil {
			return nil, err
		}
		if verdict := judgeRules(ctx, conn, v, d, members); len(verdict.Denied) > 0 {
			stopped[d.Group] = fmt.Sprintf("on %s: %s; to fix it, a person on the roster who may call %s on those "+
				"machines without approval runs: dominion rule sign %s",
				target.Fold(verdict.Denied), verdict.Why, rules.Right, shellword.Quote(d.Group))
		}
	}
	return stopped, nil
}

// checkRulesAccepted returns an error if a group has machines, and the roster of each refuses the group's stored rules.
func checkRulesAccepted(ctx context.Context, conn *client.Conn, v *client.Roster, group string) error {
	docs, err := readRules(ctx, conn)
	at := slices.IndexFunc(docs, func(d groupRules) bool { return d.Group == group })
	if at < 0 || judgeRules(ctx, conn, v, docs[at], []string{policy.Anywhere}).Denied == nil {
		return err
	}
	states, err := conn.RosterStates(ctx)
	if err != nil {
		return err
	}

	unprotected := nameset.Sort(admin.ListUnprotected(states))
	all := nameset.Sort(append(listMachinesWithRoster(states), unprotected...))
	members, err := listMembersAmong(ctx, conn, group, all)
	denied := judgeRules(ctx, conn, v, docs[at], nameset.Subtract(members, unprotected)).Denied
	if len(members) == 0 || len(denied) < len(members) {
		return err
	}
	return fmt.Errorf("the rules for %s are stored, but apply nowhere: the roster refuses them on all their machines",
		group)
}

// judgeRules decides as the agents of some sorted machines do.
func judgeRules(ctx context.Context, conn *client.Conn, v *client.Roster, d groupRules, on []string) *roster.Verdict {
	return v.Judge(d.Claim, roster.Work{
		Request: policy.Request{Calls: policy.CallsOf(rules.Right), Timeless: true}, Machines: on,
		Schemas: func(method string) []module.Schema {
			versions, _ := conn.Versions(ctx, method) // Every overlord knows this method.
			return versions
		},
	})
}

// listMachinesWithRoster returns the sorted machines that have a roster, or may have one. It is not nil.
func listMachinesWithRoster(states []client.RosterState) []string {
	names := []string{}
	for _, s := range states {
		if s.Digest != "" || s.Problem != "" || s.IsUnknown {
			machines, _ := target.Unfold(s.Machines) // RosterStates has checked them.
			names = append(names, machines...)
		}
	}
	slices.Sort(names)
	return names
}

// listMembersAmong returns those of some sorted machines that are in a group of rules.
func listMembersAmong(ctx context.Context, conn *client.Conn, group string, among []string) ([]string, error) {
	if group == rules.Everybody {
		return among, nil
	}
	c, err := conn.Target("@"+group, client.Options{Delegate: true})
	if err != nil {
		return nil, err
	}
	found, err := c.ResolveTree(ctx)
	if code := call.CodeOf(err); code == call.NoMatch || code == call.Invalid { // The group is empty, or gone.
		return nil, nil
	}
	slices.Sort(found.Names)
	return slices.DeleteFunc(found.Names, func(name string) bool {
		_, has := slices.BinarySearch(among, name)
		return !has
	}), err
}

func (a *app) noteStoppedRules(stopped map[string]string) {
	if a.Output != cli.OutText {
		return
	}
	for _, group := range slices.Sorted(maps.Keys(stopped)) {
		a.Note("the roster stops the rules for %s %s", group, stopped[group])
	}
}

package client

import (
	"cmp"
	"context"
	"path"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/templates"
	"dominion/target"
)

// templateFleet answers the questions of templates for the whole tree. It implements templates.Fleet.
type templateFleet struct{ conn *Conn }

// Describe implements templates.Fleet.
func (f templateFleet) Describe(ctx context.Context, names []string, withFacts bool) ([]templates.Machine, error) {
	resp, err := f.listMachines(ctx, &apipb.MinionsRequest{Narrow: true, Among: target.Fold(names), Facts: withFacts})
	if err != nil {
		return nil, err
	}
	return describeRows(resp), nil
}

// Match implements templates.Fleet.
func (f templateFleet) Match(ctx context.Context, text string, withFacts bool) ([]templates.Machine, error) {
	expr, err := target.Parse(text)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	resp, err := f.listMachines(ctx, &apipb.MinionsRequest{Target: text, Facts: withFacts})
	if err != nil {
		return nil, err
	}
	machines := describeRows(resp)
	return machines, checkWhole(expr, resp)
}

func (f templateFleet) listMachines(ctx context.Context, ask *apipb.MinionsRequest) (*apipb.TreeMinionsResponse, error) {
	return f.conn.Tree.Minions(ctx, &apipb.TreeMinionsRequest{Minions: ask, CheckRights: true})
}

// checkWhole returns an error unless an answer has every machine of a target.
func checkWhole(expr *target.Expr, resp *apipb.TreeMinionsResponse) error {
	silent, _ := target.Unfold(resp.GetSilent()) // The answer is validated.
	for _, site := range resp.GetSummary().GetOverlords() {
		if site.GetProblem() != "" && expr.HasOpenGlob() {
			silent = append(silent, path.Base(site.GetPath()))
		}
	}

	switch {
	case len(silent) > 0 || resp.GetUndecided() != "":
		return call.Errorf(call.Invalid, "machines may be missing, because %s did not answer; repeat the command "+
			"later, or name the machines", cmp.Or(phrase.ReadableNames(nameset.Sort(silent)), "a sub-overlord"))
	case !resp.GetSeesAll():
		return call.Errorf(call.Invalid, "your rights may hide some of these machines; use names, or a group of "+
			"which you may read every member")
	case resp.GetUnknown() != "":
		return call.Errorf(call.Invalid, "no machine is named %s", target.Readable(resp.GetUnknown()))
	}
	return nil
}

// describeRows returns one machine for each name in an answer.
func describeRows(resp *apipb.TreeMinionsResponse) (machines []templates.Machine) {
	hidden, _ := target.Unfold(resp.GetHiddenLabels()) // The answer is validated.
	for _, row := range resp.GetMinions() {
		m := templates.Machine{
			Name: row.GetMinion().GetName(), Labels: row.GetMinion().GetLabels(), Facts: row.GetMinion().GetFacts(),
		}
		isRepeated := len(machines) > 0 && machines[len(machines)-1].Name == m.Name
		switch {
		case isRepeated:
			machines = machines[:len(machines)-1]
			m.NoLabels = "machines with different keys share the name"
			m.NoFacts = m.NoLabels
		case row.GetUnreachable():
			m.NoLabels = "its sub-overlord " + row.GetVia() + " did not answer"
			m.NoFacts = m.NoLabels
		case nameset.Contains(hidden, m.Name):
			m.NoLabels = "the policy does not let you read it"
		}
		if m.NoFacts == "" && len(m.Facts) == 0 {
			m.NoFacts = cmp.Or(m.NoLabels, "the machine has not reported any")
		}
		machines = append(machines, m)
	}
	return machines
}

// ListGroups implements templates.Fleet.
func (f templateFleet) ListGroups(ctx context.Context, wanted []string) (map[string]templates.Group, error) {
	ofPrograms := slices.DeleteFunc(slices.Clone(wanted), func(name string) bool {
		_, _, hasSource := target.Source(name)
		return !hasSource
	})

	groups := make(map[string]templates.Group)
	for _, name := range append([]string{""}, ofPrograms...) {
		resp, err := f.conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Name: name, Delegate: true})
		if err != nil {
			return nil, err
		}
		for _, g := range resp.GetGroups() {
			members, _ := target.Unfold(g.GetMembers()) // The answer is validated.
			undecided, _ := target.Unfold(g.GetUndecided())
			groups[g.GetName()] = templates.Group{Members: members, Undecided: undecided}
		}
	}
	return groups, nil
}

// SeesAll implements templates.Fleet.
func (f templateFleet) SeesAll(ctx context.Context) (bool, error) {
	resp, err := f.listMachines(ctx, &apipb.MinionsRequest{Narrow: true})
	return resp.GetSeesAll(), err
}

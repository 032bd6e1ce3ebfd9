package machinelist

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/machine/label"
	"dominion/target"
)

// ExpandCensus returns a row for each machine of a census, sorted by name. A row has only the fields of its class, and
// an empty period stands for a maintenance. The result is nil if the census is nil, or cannot be expanded.
func ExpandCensus(c *apipb.Census) *apipb.TreeMinionsResponse {
	if c == nil {
		return nil
	}

	out := &apipb.TreeMinionsResponse{Summary: c.GetSummary()}
	for _, class := range c.GetClasses() {
		names, err := target.Unfold(class.GetNames())
		if err != nil || len(out.Minions)+len(names) > call.MaxMachines {
			return nil
		}
		out.Minions = appendRows(out.Minions, class, names)
	}
	slices.SortFunc(out.Minions, func(a, b *apipb.TreeMinion) int {
		if order := strings.Compare(a.Minion.Name, b.Minion.Name); order != 0 {
			return order
		}
		return strings.Compare(a.Via, b.Via)
	})
	return out
}

func appendRows(to []*apipb.TreeMinion, class *apipb.MachineClass, names []string) []*apipb.TreeMinion {
	var period *apipb.Maintenance
	if class.InMaintenance {
		period = new(apipb.Maintenance)
	}
	to = slices.Grow(to, len(names))
	rows, machines := make([]apipb.TreeMinion, len(names)), make([]apipb.Minion, len(names))
	for i, name := range names {
		machines[i] = apipb.Minion{
			Name: name, Connected: class.Connected, Overlord: class.Overlord, Cloned: class.Cloned,
			AgentVersion: class.AgentVersion, Maintenance: period, Ephemeral: class.Ephemeral,
		}
		rows[i] = apipb.TreeMinion{
			Via: class.Via, Unreachable: class.Unreachable, Refusing: class.Refusing, Groups: class.Groups,
			Minion: &machines[i],
		}
		to = append(to, &rows[i])
	}
	return to
}

// Outline is a Survey from a census. Its machines have only the fields for which IsInOutline is true.
type Outline struct {
	Survey
	Status     *apipb.StatusResponse // Status is brief.
	LabelPaths []string              // LabelPaths has the fields of the labels in use.
	HasCensus  bool                  // Without HasCensus only Status is set, and Take must list the machines.
}

// IsInOutline reports whether an Outline has the values of a field.
func IsInOutline(field string) bool {
	return slices.Contains([]string{"name", "state", "version", "overlord", "groups", "via"}, field)
}

// TakeOutline asks for the census of every level.
func TakeOutline(ctx context.Context, conn *client.Conn) (Outline, error) {
	ask := &apipb.StatusRequest{Brief: true, Census: &apipb.CensusRequest{Delegate: new(true), Groups: true}}
	resp, err := conn.Fleet.Status(ctx, ask)
	if err != nil {
		return Outline{}, err
	}

	o, rows := Outline{Status: resp}, ExpandCensus(resp.GetCensus())
	if rows == nil {
		return o, nil
	}
	o.Machines, o.HasCensus = OfTree(rows), true
	if resp.GetSubOverlords() > 0 {
		o.Tree = rows
	}
	for _, key := range resp.GetCensus().GetLabelKeys() {
		o.LabelPaths = append(o.LabelPaths, label.Prefix+key)
	}
	return o, nil
}

// Describe asks for the complete rows of some folded names of the survey. They lack their groups.
func (s Survey) Describe(ctx context.Context, conn *client.Conn, names string, facts bool) ([]Machine, error) {
	ask := &apipb.MinionsRequest{Target: names, Facts: facts}
	if s.Tree != nil {
		resp, err := conn.Tree.Minions(ctx, &apipb.TreeMinionsRequest{Minions: ask})
		if err != nil {
			return nil, err
		}
		return OfTree(resp), nil
	}

	resp, err := conn.Fleet.Minions(ctx, ask)
	if err != nil {
		return nil, err
	}
	return Of(resp), nil
}

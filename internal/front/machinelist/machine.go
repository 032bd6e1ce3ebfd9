// Package machinelist lists the machines of a fleet for a front end: their states, fields and order.
package machinelist

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/target"
)

// Machine is a machine with what only the views need to know.
type Machine struct {
	document.Minion

	Groups      []string `json:"-"` // They are set only on request.
	Via         string   `json:"-"` // It is the path of the machine's overlord, and empty for the one that was asked.
	Unreachable bool     `json:"-"` // An overlord on that path does not answer.
}

// Of converts an overlord's own machines.
func Of(r *apipb.MinionsResponse) (machines []Machine) {
	for _, m := range r.GetMinions() {
		machines = append(machines, Machine{Minion: document.MinionOf(m)})
	}
	return machines
}

// OfTree converts the machines of every level.
func OfTree(r *apipb.TreeMinionsResponse) (machines []Machine) {
	machines = slices.Grow(machines, len(r.GetMinions()))
	for _, m := range r.GetMinions() {
		machines = append(machines, Machine{document.MinionOf(m.GetMinion()), m.GetGroups(), m.GetVia(), m.GetUnreachable()})
	}
	return machines
}

// AddGroups fills in the groups of an overlord's own machines.
func AddGroups(ctx context.Context, conn *client.Conn, machines []Machine) error {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{})
	if err != nil {
		return err
	}
	of := make(map[string][]string)
	for _, g := range resp.GetGroups() {
		members, _ := target.Expand(g.GetMembers()) // An empty group has none.
		for _, name := range members {
			of[name] = append(of[name], g.GetName())
		}
	}
	for i := range machines {
		machines[i].Groups = of[machines[i].Name]
	}
	return nil
}

// State returns connected, cloned, unreachable or lost.
func (d *Machine) State() string {
	if d.Cloned {
		return "cloned"
	}
	if d.Connected {
		return "connected"
	}
	if d.Unreachable {
		return "unreachable"
	}
	return "lost"
}

// Note returns the text of the NOTE column.
func (d *Machine) Note() string {
	var words []string
	if d.Overlord {
		words = append(words, "overlord")
	}
	if d.Ephemeral {
		words = append(words, "ephemeral")
	}
	if d.Maintenance != nil {
		words = append(words, d.Maintenance.String())
	}
	if d.DialAddress != "" {
		words = append(words, "dialled at "+d.DialAddress)
	}
	if d.Problem != "" {
		words = append(words, d.Problem)
	}
	return strings.Join(words, "; ")
}

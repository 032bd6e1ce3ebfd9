package admin

import (
	"dominion/client"
	"dominion/target"
)

// ListUnprotected returns the machines that are not known to have a roster, or to wait for one.
func ListUnprotected(states []client.RosterState) (machines []string) {
	for _, s := range states {
		if s.Serial == 0 && s.Digest == "" {
			names, _ := target.Unfold(s.Machines) // The connection has checked them.
			machines = append(machines, names...)
		}
	}
	return machines
}

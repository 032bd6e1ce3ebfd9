package provisioning

import (
	"context"
	"strconv"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/input"
	"dominion/internal/text/owners"
	"dominion/internal/text/shellword"
)

// checkOwner refuses a node for a site's machine, which would enrol here at its next boot.
func (ns *Service) checkOwner(ctx context.Context, r *apipb.AddNodeRequest) error {
	var flags []string
	for _, flag := range [][2]string{{"--group", r.Group}, {"--vnfs", r.Vnfs}, {"--boot", r.Boot}} {
		if flag[1] != "" {
			flags = append(flags, flag[:]...)
		}
	}
	if r.Enabled != nil && !*r.Enabled {
		flags = append(flags, "--enabled=false")
	}
	if r.Debug != 0 {
		flags = append(flags, "--debug", strconv.FormatUint(uint64(r.Debug), 10))
	}

	atSite := ns.Directory.Now().FindOwners(caller.ViewOf(ctx), []string{input.Lower(r.Name)})
	return atSite.Refuse("the node", owners.SpellWith("node add "+shellword.Quote(r.Hwaddr), flags...))
}

package nodes

import (
	"slices"

	"dominion/internal/provision/vnfs"
)

// capsules returns the names of the VNFS capsules that are there.
func (p *provisioning) capsules() ([]string, error) {
	s, err := vnfs.Open(p.cfg.Statedir)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return s.Names()
}

// missingCapsule gives back the name of a capsule that is not there. A node may be given
// one that is imported later, so this is no error; where it cannot be said, nothing is,
// as below another overlord, from where files come that are not here.
func (ns *Service) missingCapsule(name string) string {
	if name == "" || ns.Parent != nil {
		return ""
	}
	have, err := ns.prov.capsules()
	if err != nil {
		ns.Log.Warn("capsules cannot be listed", "error", err)
		return ""
	}
	if slices.Contains(have, name) {
		return ""
	}
	return name
}

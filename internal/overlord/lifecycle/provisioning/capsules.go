package provisioning

import (
	"slices"

	"dominion/internal/provision/vnfs"
)

// capsules returns the names of the imported VNFS capsules.
func (p *provisioning) capsules() ([]string, error) {
	s, err := vnfs.Open(p.cfg.Statedir)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return s.Names()
}

// missingCapsule returns name if there is no such capsule. That is no error: it may be imported later. It
// returns "" if it cannot tell, as at a sub-overlord, which gets missing files from its parent.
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

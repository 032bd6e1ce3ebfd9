package steps

import (
	"crypto/sha256"
	"fmt"
)

// ListTurns returns the names of the locks that a list holds from its first step to its last. Two lists share a name if
// both can reboot, or if both have the same call with Always: one list's undrain must not fall into another's work.
func (p *Plan) ListTurns() (names []string) {
	if p.Restarts {
		names = append(names, "list/reboot")
	}
	for _, s := range p.Steps {
		if s.Always {
			bare := List{Steps: []Step{{Call: s.Call, With: encode(membersOf(s.With))}}, Files: p.Files}
			names = append(names, fmt.Sprintf("list/%x", sha256.Sum256([]byte(bare.Identify(0)))))
		}
	}
	return names
}

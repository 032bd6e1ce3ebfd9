package steps

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"dominion/module"
)

// ListTurns returns the names of the locks that a list holds from its first step to its last. Two lists share a name if
// both can reboot, or if both have the same call with Always: one list's undrain must not fall into another's work.
func (p *Plan) ListTurns() (names []string) {
	if p.Restarts {
		names = append(names, "list/reboot")
	}
	for _, s := range p.Steps {
		if s.Always {
			bare := List{Steps: []Step{normalizeCall(s)}, Files: p.Files}
			names = append(names, fmt.Sprintf("list/%x", sha256.Sum256([]byte(bare.Identify(0)))))
		}
	}
	return names
}

// normalizeCall returns only the call of a step, in one spelling. A script that is a plain command becomes its words.
func normalizeCall(s Step) Step {
	var in struct {
		Script string
		Argv   []string
	}
	_ = json.Unmarshal(s.With, &in) // Other methods may have such fields with other types.
	if s.Call == "command.shell" {
		in.Argv = splitPlainCommand(in.Script)
	}

	args := membersOf(s.With)
	if strings.HasPrefix(s.Call, "command.") && in.Argv != nil {
		s.Call = "command.run"
		args["argv"] = encode(in.Argv)
		delete(args, "script")
		delete(args, "shell")
	}
	return Step{Call: s.Call, With: encode(args)}
}

// ListChanges returns the steps that may change something, and have not finished. Call it before Do.
func (r *Run) ListChanges() (changes []Step) {
	for i := len(r.outcomes); i < len(r.Steps); i++ {
		if r.calls[i].effect != module.Read {
			changes = append(changes, r.Steps[i])
		}
	}
	return changes
}

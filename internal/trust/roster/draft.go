package roster

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dominion/internal/trust/policy"
	"dominion/module"
)

// Person is a name with the lines of its public keys.
type Person struct {
	Name     string
	Keys     []string
	IsKeeper bool
}

// WriteFirst returns the text of version 1, in which everybody may do everything.
func WriteFirst(people []Person, quorum int, root string) []byte {
	var keepers []string
	var list strings.Builder
	for _, p := range people {
		if p.IsKeeper {
			keepers = append(keepers, p.Name)
		}
		fmt.Fprintf(&list, "  %s:\n    - %s\n", p.Name, strings.Join(p.Keys, "\n    - "))
	}
	// The random word keeps the digest from being guessed, and makes a second roster another fleet.
	return fmt.Appendf(nil, `# The roster %s
serial: 1
roots: %s
quorum: %d
keepers: [%s]
people:
%steams:
  # ops: [alice, bob]
groups:
  # db: "db*"
policy:
  - {operators: "*", methods: "*", targets: "*"}
  # - {teams: ops, methods: "*", targets: "@db", approvals: 1, approvers: ops}
`, rand.Text(), root, quorum, strings.Join(keepers, ", "), &list)
}

// SetKey replaces a key of the top level with its value, or adds it before the first. An empty value removes it.
func SetKey(text []byte, key, value string) []byte {
	line := []byte(key + ": " + value + "\n")
	if value == "" {
		line = nil
	}
	at := regexp.MustCompile(`(?m)^` + key + `:.*\n?(?:[ -].*\n?)*`).FindIndex(text)
	if at == nil {
		before := len(regexp.MustCompile(`\A(?:(?:#.*|---.*|\s*)\n)*`).Find(text))
		at = []int{before, before}
	}
	return slices.Concat(text[:at[0]], line, text[at[1]:])
}

// Succeed makes an edited text the successor of r.
func (r *Roster) Succeed(text []byte) []byte {
	text = SetKey(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), "serial", fmt.Sprint(r.Serial+1))
	return SetKey(SetKey(text, "previous", r.Digest), "fleet", r.Fleet)
}

// FindWaysAround describes what one person or the overlord can do in spite of the roster. The machines are sorted.
func (r *Roster) FindWaysAround(schemas []module.Schema, machines []string) (ways []string) {
	if r.Quorum == 1 {
		ways = append(ways, "the quorum is 1, so each keeper alone can change the roster")
	}
	if r.Quorum == len(r.Keepers) {
		ways = append(ways, "there is no spare keeper; if one key is lost, only root on each machine can replace "+
			"the roster")
	}
	for _, name := range r.Keepers {
		if _, isLimited := policy.Limit(name); isLimited {
			ways = append(ways, fmt.Sprintf("the limited login %s is a keeper; its key may be stored unattended on "+
				"a server", name))
		}
	}
	if r.Exempt != nil {
		ways = append(ways, fmt.Sprintf("status does not warn if the roster does not protect %.200s", r.Exempt))
	}
	return slices.Concat(ways, r.Policy.FindWaysAround(schemas, machines),
		policy.DescribeWeakApprovers(r.Policy, r.Keepers))
}

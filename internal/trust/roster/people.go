package roster

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
	"dominion/internal/trust/sshsig"
)

// addPeople reads the value of the key people.
func (r *Roster) addPeople(n *yaml.Node) error {
	r.owners = make(map[sshsig.Key]string, len(n.Content)/2)
	err := eachPair(n, func(name string, value *yaml.Node) error {
		lines, err := readTexts(value)
		if err != nil {
			return err
		}
		return r.addPerson(name, lines)
	})
	slices.Sort(r.People)
	return err
}

func (r *Roster) addPerson(name string, lines []string) error {
	if clean, err := input.Name(name); err != nil || clean != name || name == "root" {
		return errors.New("expected an operator name in lower case, other than root")
	}
	if len(lines) == 0 {
		return errors.New("expected a public ssh key")
	}
	r.People = append(r.People, name)
	for _, line := range lines {
		key, err := sshsig.ParseKey(line)
		if err != nil {
			return err
		}
		if other := r.owners[key]; other != "" {
			return fmt.Errorf("this key is already listed for %s", other)
		}
		r.owners[key] = name
	}
	return nil
}

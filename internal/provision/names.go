package provision

import (
	"fmt"
	"strconv"
	"strings"

	"dominion/call"
)

// Pattern generates node names. A run of "#" stands for a number, padded with zeros to that width.
type Pattern struct {
	Text  string // such as n####
	First int    // the lowest number
}

// Check returns an error unless the pattern yields valid names.
func (p Pattern) Check() error {
	before, width, after := p.parts()
	if width == 0 || strings.Contains(after, "#") || p.First < 0 {
		return fmt.Errorf("%q is not a valid name pattern: it must contain exactly one sequence of #, as in n####, "+
			"and the first number must not be negative", p.Text)
	}
	const longest = "00000000000000000000"
	if _, err := call.ParseName(before + longest + after); err != nil || width > len(longest) {
		return fmt.Errorf("the pattern %q does not produce valid machine names", p.Text)
	}
	return nil
}

func (p Pattern) parts() (before string, width int, after string) {
	i := strings.IndexByte(p.Text, '#')
	if i < 0 {
		return p.Text, 0, ""
	}
	j := i
	for j < len(p.Text) && p.Text[j] == '#' {
		j++
	}
	return p.Text[:i], j - i, p.Text[j:]
}

func (p Pattern) name(number int) string {
	before, width, after := p.parts()
	digits := strconv.Itoa(number)
	return strings.ToLower(before + strings.Repeat("0", max(width-len(digits), 0)) + digits + after)
}

// next returns the name of the lowest number that no node and no machine has.
func (p Pattern) next(tx RoomTx) (string, error) {
	names, err := tx.Names()
	if err != nil {
		return "", err
	}
	return p.free(tx, names)()
}

// free returns a function that yields the free names in ascending order. names are those of the nodes.
func (p Pattern) free(tx RoomTx, names []string) func() (string, error) {
	have := make(map[string]struct{}, len(names))
	for _, n := range names {
		have[n] = struct{}{}
	}
	number := p.First
	return func() (string, error) {
		// One of this many numbers is free, unless machines have taken many of the names.
		for number <= p.First+2*MaxNodes {
			name := p.name(number)
			number++
			if _, is := have[name]; is {
				continue
			}
			taken, err := tx.Taken(name)
			if err != nil {
				return "", err
			}
			if !taken {
				return name, nil
			}
		}
		return "", call.Errorf(call.Busy, "all names of the pattern %s are in use", p.Text)
	}
}

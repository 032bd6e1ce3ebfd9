// Package roster decides whether the people behind some work may have it run. It trusts nothing that an overlord could
// forge. docs/protocol/roster.md has the formats.
package roster

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/sshsig"
	"dominion/target"
)

// Limits of a roster. A version has to fit into the arguments of one order.
const (
	MaxText    = 300 << 10 // It counts bytes.
	maxKeepers = 16
	maxLines   = 1000
)

// ErrRoster is wrapped by every error about the text or the encoding of a version.
var ErrRoster = errors.New("bad roster")

// Roster is the checked text of one version. It is immutable.
type Roster struct {
	Text     []byte
	Digest   string
	Fleet    string // It is the digest of version 1.
	Serial   uint64
	Previous string
	Quorum   int
	Keepers  []string // They are sorted.
	Roots    []string // These are pins. A machine with another root enrols under the first.
	Address  []string // It enrols there, unless Stay names it.
	// Stay and Exempt may be nil. Machines of Exempt may lack the roster without a warning.
	Stay, Exempt *target.Expr
	policy.Members
	Policy *policy.Policy
	// Misread names the first value of which YAML has dropped a part, or is nil. A new version must not have one, but a
	// signed version opens. Policy lacks the lines that have such a value.
	Misread error

	owners  map[sshsig.Key]string
	message *sshsig.Message // It is Text.
}

// DigestOf returns the SHA-256 of some bytes in the form of a pin.
func DigestOf(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

// Shorten returns as much of a digest as people compare.
func Shorten(digest string) string {
	return fmt.Sprintf("%.16s", strings.TrimPrefix(digest, "sha256:"))
}

// KeysOf returns the keys of some people, sorted.
func (r *Roster) KeysOf(people ...string) (keys []sshsig.Key) {
	for key, owner := range r.owners {
		if slices.Contains(people, owner) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// OwnerOf returns the person who has a key, or "".
func (r *Roster) OwnerOf(key sshsig.Key) string { return r.owners[key] }

// Has reports whether a person is in the roster.
func (r *Roster) Has(name string) bool {
	_, has := slices.BinarySearch(r.People, name)
	return has
}

// IsExempt reports whether Exempt names a machine.
func (r *Roster) IsExempt(machine string) bool { return r.Exempt != nil && r.Exempt.Matches(machine) }

// Parse reads a text, which the result keeps. It verifies no signature.
func Parse(text []byte) (*Roster, error) {
	r := &Roster{Text: text, message: sshsig.NewMessage(text)}
	if err := r.read(); err != nil {
		return nil, fmt.Errorf("%w: %s", ErrRoster, strings.TrimPrefix(err.Error(), policy.ErrPolicy.Error()+": "))
	}
	r.Digest = fmt.Sprintf("sha256:%x", r.message.SHA256())
	r.Fleet = cmp.Or(r.Fleet, r.Digest)
	return r, nil
}

// keys is in the order in which the values are read, since some name others.
var keys = []string{
	"fleet", "serial", "previous", "roots", "address", "stay", "exempt",
	"people", "keepers", "quorum", "teams", "groups", "policy",
}

func (r *Roster) read() error {
	if len(r.Text) > MaxText {
		return fmt.Errorf("the file is larger than %d KiB", MaxText>>10)
	}
	if at := findInvisible(r.Text); at >= 0 {
		return fmt.Errorf("line %d: contains an invisible character", 1+bytes.Count(r.Text[:at], []byte("\n")))
	}
	tree, err := config.ParseTree(r.Text)
	if err != nil {
		return addLine(err)
	}
	r.Misread = addLine(tree.CheckValues(tree.Root))

	values := make(map[string]*yaml.Node)
	err = eachPair(tree.Root, func(key string, value *yaml.Node) error {
		if values[key] = value; !slices.Contains(keys, key) {
			return errors.New("unknown key; " + input.Hint(key, keys))
		}
		return nil
	})
	if lines := values["policy"]; lines != nil && lines.Kind == yaml.SequenceNode {
		lines.Content = slices.DeleteFunc(lines.Content, func(n *yaml.Node) bool { return tree.CheckValues(n) != nil })
	}
	for i := 0; err == nil && i < len(keys); i++ {
		if value := values[keys[i]]; !isEmpty(value) {
			err = locate(value, keys[i], r.set(keys[i], value))
		}
	}
	return cmp.Or(err, r.checkWhole())
}

// addLine words an error of package config like the others. It returns nil for nil.
func addLine(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return fmt.Errorf("line %d: %w", max(e.Line, 1), e.Err)
	}
	return err
}

// findInvisible returns the place of the first character that a keeper could not see, or -1.
func findInvisible(text []byte) int {
	next := 0 // The bytes before it belong to characters that were checked.
	for at, b := range text {
		if b >= ' ' && b <= '~' || b == '\n' || b == '\t' || at < next {
			continue
		}
		c, size := utf8.DecodeRune(text[at:])
		if next = at + size; c == utf8.RuneError || !unicode.IsPrint(c) {
			return at
		}
	}
	return -1
}

func (r *Roster) checkWhole() error {
	isFirst := r.Serial == 1
	switch {
	case r.Serial == 0 || r.Roots == nil || r.Policy == nil:
		return errors.New("the keys serial, roots, people, keepers, quorum and policy are required")
	case isFirst != (r.Fleet == "") || isFirst != (r.Previous == ""):
		return errors.New("the keys fleet and previous are required after the first version, and not allowed in the " +
			"first")
	case r.Quorum < 1 || r.Quorum > len(r.Keepers) || len(r.Keepers) > maxKeepers:
		return fmt.Errorf("it has %d keepers and a quorum of %d, but needs 1 to %d keepers, and a quorum between 1 "+
			"and their number",
			len(r.Keepers), r.Quorum, maxKeepers)
	}
	return nil
}

func (r *Roster) set(key string, n *yaml.Node) (err error) {
	switch key {
	case "fleet":
		r.Fleet, err = readDigest(n.Value)
	case "previous":
		r.Previous, err = readDigest(n.Value)
	case "serial":
		r.Serial, err = readNumber(n)
	case "quorum":
		quorum, err := readNumber(n)
		r.Quorum = int(quorum)
		return err
	case "roots":
		r.Roots, err = readList(n, readDigest)
	case "address":
		r.Address, err = readList(n, func(text string) (string, error) { return input.Dial(text, "51235") })
	case "stay":
		r.Stay, err = readMachines(n)
	case "exempt":
		r.Exempt, err = readMachines(n)
	case "people":
		err = r.addPeople(n)
	case "keepers":
		r.Keepers, err = r.readPeople(n)
	case "teams":
		r.Teams = make(map[string][]string)
		err = eachPair(n, r.addTeam)
	case "groups":
		r.Groups = make(map[string]*target.Expr)
		err = eachPair(n, r.addGroup)
	case "policy":
		if n.Kind != yaml.SequenceNode || len(n.Content) > maxLines {
			return fmt.Errorf("expected a list of at most %d lines", maxLines)
		}
		r.Policy, err = policy.ParseRoster(n.Content, &r.Members)
	}
	return err
}

func (r *Roster) addTeam(name string, n *yaml.Node) (err error) {
	if clean, err := policy.ParseTeam(name); err != nil || clean != name || r.Has(name) {
		return errors.New("a team name must be valid, in lower case, and different from every person's name")
	}
	r.Teams[name], err = r.readPeople(n)
	return err
}

func (r *Roster) addGroup(name string, n *yaml.Node) (err error) {
	if clean, err := target.GroupName(name); err != nil || clean != name {
		return errors.New("expected a group name in lower case, without @")
	}
	r.Groups[name], err = readMachines(n)
	return err
}

func (r *Roster) readPeople(n *yaml.Node) ([]string, error) {
	names, err := readList(n, func(name string) (string, error) {
		if !r.Has(name) {
			return "", fmt.Errorf("%.70q is not listed under people", name)
		}
		return name, nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}

func readDigest(text string) (string, error) { return text, pki.CheckPin(text) }

func readNumber(n *yaml.Node) (uint64, error) {
	number, err := strconv.ParseUint(n.Value, 10, 31)
	if err != nil || n.Kind != yaml.ScalarNode {
		return 0, errors.New("expected a whole number")
	}
	return number, nil
}

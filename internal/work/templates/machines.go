package templates

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
)

// Fleet answers a Set's questions about machines.
type Fleet interface {
	// Describe returns those of some machines that exist.
	Describe(ctx context.Context, names []string, withFacts bool) ([]Machine, error)
	// Match returns all machines of a target, or an error if there may be more.
	Match(ctx context.Context, target string, withFacts bool) ([]Machine, error)
	// ListGroups returns the groups, and among those of programs the wanted ones.
	ListGroups(ctx context.Context, wanted []string) (map[string]Group, error)
	// SeesAll reports whether no machine and no group is hidden from the operator.
	SeesAll(ctx context.Context) (bool, error)
}

// Machine is what the overlord says about a machine.
type Machine struct {
	Name   string
	Labels map[string]string
	Facts  []byte // Facts is a JSON object.
	// NoLabels and NoFacts say why these are unknown, or are empty.
	NoLabels, NoFacts string
}

// Group has the machines of a group.
type Group struct {
	Members   []string
	Undecided []string // Undecided has the machines that may be members.
}

// memberships has the sorted groups of each machine.
type memberships struct{ certain, undecided map[string][]string }

// match is the result of the function machines.
type match struct {
	records []any
	err     error
}

// fleetError is the failure of a question to the overlord, which ends the rendering for all machines.
type fleetError struct{ error }

// Unwrap returns the cause.
func (e *fleetError) Unwrap() error { return e.error }

// Load asks for those values of an order's machines that the parsed templates may use.
func (s *Set) Load(ctx context.Context, names []string) error {
	readsVarsOfGroups := s.words["vars"] && len(s.vars.groups) > 0
	if s.words["groups"] || readsVarsOfGroups {
		if err := s.loadGroups(ctx); err != nil {
			return err
		}
	}

	for _, key := range slices.Sorted(maps.Keys(s.vars.given)) {
		if !s.words[key] && !s.words[allVariables] {
			mistake.Report(ctx, fmt.Sprintf("no template uses the variable %.60s", key))
		}
	}

	const unknown = "the overlord does not know the machine"
	for _, name := range names {
		s.own[name] = &record{set: s, Machine: Machine{Name: name, NoLabels: unknown, NoFacts: unknown}}
	}
	if s.words["facts"] || s.words["labels"] {
		machines, err := s.fleet.Describe(ctx, names, s.words["facts"])
		if err != nil {
			return err
		}
		for _, m := range machines {
			s.own[m.Name] = &record{set: s, Machine: m}
		}
	}

	others := nameset.Subtract(slices.Sorted(maps.Keys(s.vars.machines)), nameset.Sort(slices.Clone(names)))
	if !s.words["vars"] || len(others) == 0 {
		return nil
	}
	existing, err := s.fleet.Describe(ctx, others, false)
	if err != nil {
		return err
	}
	missing := nameset.Of(others...).Without(nameset.Of(listNames(existing)...))
	return s.reportMissing(ctx, "machine", missing.List())
}

func listNames(machines []Machine) (names []string) {
	for _, m := range machines {
		names = append(names, m.Name)
	}
	return names
}

func (s *Set) loadGroups(ctx context.Context) error {
	wanted := slices.Sorted(maps.Keys(s.vars.groups))
	groups, err := s.fleet.ListGroups(ctx, wanted)
	if err != nil {
		return err
	}

	members, undecided := make(map[string][]string), make(map[string][]string)
	for name, g := range groups {
		members[name] = g.Members
		undecided[name] = g.Undecided
	}
	s.groups = memberships{certain: nameset.Invert(members), undecided: nameset.Invert(undecided)}
	return s.reportMissing(ctx, "group", nameset.Subtract(wanted, slices.Sorted(maps.Keys(groups))))
}

// reportMissing reports the names in the file of variables that do not exist. After a typing error, a machine would get
// the general value.
func (s *Set) reportMissing(ctx context.Context, kind string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	seesAll, err := s.fleet.SeesAll(ctx)
	if seesAll {
		const text = "%s has values for %s, but no %s has such a name"
		mistake.Report(ctx, fmt.Sprintf(text, s.vars.path, phrase.ReadableNames(names), kind))
	}
	return err
}

// listMachines is the function machines. It asks once for each target.
func (s *Set) listMachines(ctx context.Context, target string) (any, error) {
	found, wasAsked := s.matches[target]
	if !wasAsked {
		found = s.askForMachines(ctx, target)
		s.matches[target] = found
	}
	return found.records, found.err
}

func (s *Set) askForMachines(ctx context.Context, target string) (found match) {
	machines, err := s.fleet.Match(ctx, target, s.words["facts"])
	switch {
	case call.CodeOf(err) == call.Invalid:
		return match{err: refuse("machines %.200q: %s", target, call.DetailOf(err))}
	case err != nil:
		return match{err: &fleetError{err}}
	case len(machines) == 0:
		text := fmt.Sprintf("machines %.200q has no machine; if that is in order, add: | default list", target)
		return match{err: &valueError{text: text, isMissing: true}}
	}

	slices.SortFunc(machines, func(a, b Machine) int { return nameset.CompareNaturally(a.Name, b.Name) })
	for _, m := range machines {
		found.records = append(found.records, &record{set: s, Machine: m, isOther: true})
	}
	return found
}

// record is a machine as a template sees it.
type record struct {
	Machine
	set     *Set
	isOther bool // isOther reports whether its values go into the files of other machines.
	wasRead bool

	values map[string]any // values has the keys that were looked up.
}

// MarshalText refuses to encode a machine, of which only the parts that a template names are loaded.
func (r *record) MarshalText() ([]byte, error) {
	return nil, refuse("a whole machine cannot be encoded; use .name, .vars, .labels, .facts or .groups")
}

func (r *record) lookUp(key string) (any, error) {
	r.wasRead = true
	if r.values == nil {
		r.values = map[string]any{"name": r.Name}
	}
	if r.values[key] == nil {
		r.values[key] = r.makeValue(key)
	}
	return checkUsable(r.values[key])
}

func (r *record) makeValue(key string) any {
	if !r.set.words[key] { // Nothing was loaded for a key that a template has computed.
		return refuse("write the key %.60q of a machine directly, as in .facts", key)
	}

	switch key {
	case "vars":
		return r.set.vars.merge(r.Name, r.set.groups, r.describeOwner())
	case "groups":
		return r.listGroups()
	case "labels":
		if r.NoLabels != "" {
			return refuse(".labels%s is unknown, because %s", r.describeOwner(), r.NoLabels)
		}
		labels := make(map[string]any, len(r.Labels))
		for name, value := range r.Labels {
			labels[name] = value
		}
		return screen{owner: r.describeOwner()}.check(labels, ".labels")
	case "facts":
		return r.readFacts()
	}
	return refuse("a machine has no .%.60s, only .name, .vars, .labels, .facts and .groups; for a variable, write "+
		".vars.%.60[1]s", key)
}

// describeOwner returns the words that follow a key in a message. The message itself names a template's own machines.
func (r *record) describeOwner() string {
	if r.isOther {
		return " of " + r.Name
	}
	return ""
}

func (r *record) listGroups() any {
	isOfProgram := func(group string) bool { return strings.Contains(group, "/") }
	undecided := slices.DeleteFunc(slices.Clone(r.set.groups.undecided[r.Name]), isOfProgram)
	if len(undecided) > 0 {
		return refuse(".groups%s is unknown, because a sub-overlord did not answer for @%s",
			r.describeOwner(), undecided[0])
	}
	return slices.DeleteFunc(append([]string{}, r.set.groups.certain[r.Name]...), isOfProgram)
}

func (r *record) readFacts() any {
	if r.NoFacts != "" {
		return refuse(".facts%s is unknown, because %s", r.describeOwner(), r.NoFacts)
	}

	var facts map[string]any
	decoder := json.NewDecoder(bytes.NewReader(r.Facts))
	decoder.UseNumber()
	if decoder.Decode(&facts) != nil {
		return refuse(".facts%s is not a JSON object", r.describeOwner())
	}
	problems, _ := facts["problems"].([]any)
	checked := screen{owner: r.describeOwner(), isStrict: r.isOther}.check(facts, ".facts")
	if _, isRefused := checked.(*valueError); isRefused || len(problems) == 0 {
		return checked
	}
	if custom, hasSome := facts["site"].(map[string]any); hasSome {
		facts["site"] = partialFacts(custom)
	}
	return partialFacts(facts)
}

// screen replaces the strings that could break out of their place in a file.
type screen struct {
	owner    string
	isStrict bool // isStrict is for the facts that one machine puts into the files of others.
}

// check returns a value for templates, which may be v itself after changes. path names v in errors.
func (s screen) check(v any, path string) any {
	switch v := v.(type) {
	case string:
		if strings.ContainsFunc(v, s.isRefused) {
			return s.refuse(path)
		}
	case json.Number:
		if n, isWhole := parseScalar(v.String()).(int); isWhole {
			return n
		}
		n, _ := v.Float64() // A number that is too large becomes infinite, and prints as a word.
		return n
	case []any:
		for i := range v {
			v[i] = s.check(v[i], path)
		}
	case map[string]any:
		for key, value := range v {
			if strings.ContainsFunc(key, s.isRefused) {
				return s.refuse("a key in " + path)
			}
			v[key] = s.check(value, fmt.Sprintf("%.200s.%.60s", path, key))
		}
	}
	return v
}

func (s screen) isRefused(c rune) bool {
	if !s.isStrict {
		return unicode.IsControl(c)
	}
	isAlphanumeric := c <= unicode.MaxASCII && (unicode.IsLetter(c) || unicode.IsDigit(c))
	return !isAlphanumeric && !strings.ContainsRune("._:/@+=-", c)
}

func (s screen) refuse(what string) *valueError {
	if s.isStrict {
		return refuse("%s%s contains other characters than letters, digits and ._:/@+=- and so cannot be used for "+
			"another machine; correct the fact, or use a label or a variable", what, s.owner)
	}
	return refuse("%s%s contains a control character, such as a newline", what, s.owner)
}

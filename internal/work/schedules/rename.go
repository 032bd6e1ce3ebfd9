package schedules

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/text/lazyregexp"
	"dominion/target"
)

// MaxRenames limits the renames of a Receipt. It has the newest.
const MaxRenames = 500

// Rename says that a machine has taken another name.
type Rename struct {
	Old string    `json:"old"`
	New string    `json:"new"`
	At  time.Time `json:"at,omitzero"`
}

// ParseRename reads the question of an untrusted sub-overlord. The error has the code Invalid.
func ParseRename(raw []byte) (r Rename, _ error) {
	if json.Unmarshal(raw, &r) != nil || !r.IsValid() {
		return Rename{}, call.Errorf(call.Invalid, "a rename requires two valid machine names")
	}
	return r, nil
}

// IsValid reports whether both names are valid, and in lower case.
func (r Rename) IsValid() bool {
	old, errOld := call.ParseName(r.Old)
	renamed, errNew := call.ParseName(r.New)
	return errOld == nil && errNew == nil && old == r.Old && renamed == r.New
}

// RenameEffect names the schedules that a rename would affect.
type RenameEffect struct {
	Gains    []string `json:"gains,omitempty"`
	Loses    []string `json:"loses,omitempty"`
	Outdates []string `json:"outdates,omitempty"` // Outdates have a typed target, and need a new signature.
	Refusal  string   `json:"refusal,omitempty"`
	Partial  bool     `json:"partial,omitempty"` // Partial reports whether the top overlord could not be asked.
}

// Add notes what a rename means for one schedule.
func (e *RenameEffect) Add(o *Opened, r Rename) {
	before, after := o.Names(r.Old), o.Names(r.New)
	switch {
	case o.DependsOnName(r.Old, r.New):
		e.Refusal = fmt.Sprintf("the schedule %s names %s; first set the schedule again with %s added to its target",
			o.Name, r.Old, r.New)
	case before == after:
	case after:
		e.Gains = append(e.Gains, o.Name)
	case o.Typed.Target != "":
		e.Outdates = append(e.Outdates, o.Name)
	default:
		e.Loses = append(e.Loses, o.Name)
	}
}

// DependsOnName reports whether a rename would undo the signer's choice of one machine: it would lift an exclusion, or
// take the machine from a list of names. The members of a group are no such list, because the group follows a rename.
func (o *Opened) DependsOnName(old, renamed string) bool {
	typed := cmp.Or(o.Typed, Typed{Target: o.Target, Exclude: o.Exclude})
	switch {
	case o.Names(old):
		return !o.Names(renamed) && typed.listsName(old)
	case o.Typed.Target == "":
		return typed.excludesName(old) && o.Names(renamed)
	}
	return typed.excludesName(old) && !typed.excludesName(renamed) && typed.mayInclude(renamed)
}

// listsName reports whether the target spells a name out, alone or in a range.
func (t Typed) listsName(name string) bool {
	return slices.ContainsFunc(splitTerms(t.Target), func(x term) bool {
		if x.isNegated || !x.matchesName(name) {
			return false
		}
		spelled, _ := x.pattern.Resolve(target.Env{}) // A glob finds nothing in an empty fleet.
		return len(spelled.Unknown) > 0
	})
}

// excludesName reports whether a machine is left out for its name.
func (t Typed) excludesName(name string) bool {
	return slices.ContainsFunc(splitTerms(t.Target), func(x term) bool { return x.isNegated && x.matchesName(name) }) ||
		slices.ContainsFunc(splitTerms(t.Exclude), func(x term) bool { return !x.isNegated && x.matchesName(name) }) ||
		slices.Contains(where.ListSparedNames(t.Where), name)
}

// mayInclude reports whether a term matches a name, or is a group that could have it.
func (t Typed) mayInclude(name string) bool {
	return slices.ContainsFunc(splitTerms(t.Target), func(x term) bool {
		return !x.isNegated && (x.pattern == nil || x.matchesName(name))
	})
}

// term is a part of a target between two operators.
type term struct {
	isNegated bool
	pattern   *target.Expr // pattern is nil for a whole group.
}

func (x term) matchesName(name string) bool { return x.pattern != nil && x.pattern.Matches(name) }

// termShape matches a term with the "!" before it. Inside brackets there are no operators.
var termShape = lazyregexp.New(`(!?)((?:\[[^\]]*\]|[^,;&!])+)`)

func splitTerms(expr string) (terms []term) {
	for _, match := range termShape().FindAllStringSubmatch(expr, -1) {
		text := strings.TrimSpace(match[2])
		if strings.HasPrefix(text, "@") {
			_, text, _ = strings.Cut(text, ":")
		}

		pattern, _ := target.Parse(text) // A whole group leaves no text.
		terms = append(terms, term{isNegated: match[1] != "", pattern: pattern})
	}
	return terms
}

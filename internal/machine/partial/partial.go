// Package partial resolves targets whose groups are only partly known. A machine is then in, out or unknown.
package partial

import (
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Group is what is known of the members of a group. Its lists may overlap, and are in any order.
type Group struct {
	Members []string
	// Unknown has machines that may be members.
	Unknown []string
	// Unconfirmed has machines that were no members when their site last spoke. The group includes none of them, but
	// may exclude them.
	Unconfirmed []string
	// Disputed has machines about which their route disagrees with another route, a former site or another name. The
	// group includes none of them, and excludes them all.
	Disputed []string
}

// Add appends the lists of another group.
func (g *Group) Add(other Group) {
	g.Members = append(g.Members, other.Members...)
	g.Unknown = append(g.Unknown, other.Unknown...)
	g.Unconfirmed = append(g.Unconfirmed, other.Unconfirmed...)
	g.Disputed = append(g.Disputed, other.Disputed...)
}

// Result has the machines that a target matches, and those that it may match.
type Result struct {
	In, Unknown nameset.Set
}

// ListPossible returns the machines that are not known to be out.
func (r Result) ListPossible() nameset.Set { return r.In.With(r.Unknown.List()...) }

// Intersect returns the result of a target that needs both results.
func (r Result) Intersect(other Result) Result {
	in := r.In.Intersect(other.In)
	return Result{In: in, Unknown: r.ListPossible().Intersect(other.ListPossible()).Without(in)}
}

// Resolve divides the known machines. groups must have each group of e. The caller applies the names of e.Among to
// known, and e has at most one level of Without.
func Resolve(e *target.Expr, known []string, groups map[string]Group) (Result, error) {
	isUncertain := func(name string) bool {
		g := groups[name]
		return len(g.Unknown)+len(g.Unconfirmed)+len(g.Disputed) > 0
	}
	if !slices.ContainsFunc(e.Groups(), isUncertain) {
		in, err := resolveWith(e, known, func(name string) []string { return groups[name].Members })
		return Result{In: in}, err
	}

	e, mentions, err := numberMentions(e)
	if err != nil {
		return Result{}, err
	}
	least, err := resolveWith(e, known, func(number string) []string {
		g := groups[mentions[number].group]
		if mentions[number].excludes {
			return slices.Concat(g.Members, g.Disputed, g.Unknown, g.Unconfirmed)
		}
		return g.Members
	})
	if err != nil {
		return Result{}, err
	}
	most, err := resolveWith(e, known, func(number string) []string {
		g := groups[mentions[number].group]
		if mentions[number].excludes {
			return slices.Concat(g.Members, g.Disputed)
		}
		return slices.Concat(g.Members, g.Unknown)
	})
	return Result{In: least, Unknown: most.Without(least)}, err
}

// ResolveWithoutExclusions returns the machines that a target would match if it excluded none by a group.
func ResolveWithoutExclusions(e *target.Expr, known []string, groups map[string]Group) (nameset.Set, error) {
	e, mentions, err := numberMentions(e)
	if err != nil {
		return nameset.Set{}, err
	}
	return resolveWith(e, known, func(number string) []string {
		if mentions[number].excludes {
			return nil
		}
		return groups[mentions[number].group].Members
	})
}

// ListDisputed returns the machines that a target lacks only because they are disputed in one of its groups.
func ListDisputed(e *target.Expr, known []string, groups map[string]Group, result Result) nameset.Set {
	var disputed []string
	for _, g := range groups {
		disputed = append(disputed, g.Disputed...)
	}
	lacking := nameset.Of(disputed...).Intersect(nameset.Of(known...)).Without(result.ListPossible()).List()
	if len(lacking) == 0 {
		return nameset.Set{}
	}

	// The target has been resolved with the same groups.
	asOthers, _ := resolveWith(e, lacking, func(name string) []string { return groups[name].Members })
	asMembers, _ := resolveWith(e, lacking, func(name string) []string {
		return slices.Concat(groups[name].Members, groups[name].Disputed)
	})
	return asOthers.With(asMembers.List()...)
}

func resolveWith(e *target.Expr, known []string, members func(group string) []string) (nameset.Set, error) {
	group := func(name string) ([]string, bool) { return members(name), true }
	found, err := e.Resolve(target.Env{Known: known, Group: group})
	return nameset.Of(found.Names...), err
}

// mention is one place at which a target names a group.
type mention struct {
	group    string
	excludes bool // excludes reports whether more members make the target smaller.
}

var groupTerm = lazyregexp.New(`(!\s*)?@[^,;&!:\s]+`)

// numberMentions returns a target in which each mention of a group has a number in place of its name, since one group
// may both include and exclude.
func numberMentions(e *target.Expr) (*target.Expr, map[string]mention, error) {
	mentions := make(map[string]mention)
	var whole *target.Expr
	for text := range strings.SplitSeq(e.String(), " -x ") {
		isExclusion := whole != nil
		part, err := target.Parse(groupTerm().ReplaceAllStringFunc(text, func(term string) string {
			operator, name, _ := strings.Cut(term, "@")
			group, _ := target.GroupRef(name) // e has been parsed.
			number := strconv.Itoa(len(mentions))
			mentions[number] = mention{group: group, excludes: (operator != "") != isExclusion}
			return operator + "@" + number
		}))
		switch {
		case err != nil:
			return nil, nil, err
		case isExclusion:
			whole = whole.Without(part)
		default:
			whole = part
		}
	}
	return whole, mentions, nil
}

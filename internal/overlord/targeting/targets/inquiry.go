package targets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/wire/session"
	"dominion/target"
)

// groupsTime limits the silence of a sub-overlord, so that the operator has an answer within 5 s.
const groupsTime = 4500 * time.Millisecond

// errGroups is wrapped by every error about an answer to session.groups.
var errGroups = errors.New("malformed response about groups")

// groupsAnswer is a sub-overlord's answer to session.groups.
type groupsAnswer struct {
	hop    string
	result session.GroupsResult
	size   int // bytes as received
}

// askGroups queries the hops in parallel, once each, with a slightly shorter timeout than ctx has. It
// returns those that failed or timed out as silent.
func (tr *Resolver) askGroups(ctx context.Context, hops []string, args session.GroupsArgs) (answers []groupsAnswer, silent []string) {
	body, err := json.Marshal(args)
	if err != nil || subquery.CheckDepth(args.Hops) != nil {
		return nil, hops
	}

	var mu sync.Mutex
	subquery.AskEach(ctx, groupsTime, slices.Values(hops), func(ctx context.Context, hop string) {
		a, err := tr.askHopForGroups(ctx, hop, body)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			tr.Log.Warn("a sub-overlord did not report the members of its groups", "machine", hop, "error", err)
			silent = append(silent, hop)
			return
		}
		answers = append(answers, a)
	})
	return answers, silent
}

func (tr *Resolver) askHopForGroups(ctx context.Context, hop string, args []byte) (groupsAnswer, error) {
	b, err := subquery.AskHop(ctx, tr.Core, hop, session.MethodGroups, args)
	if err != nil {
		return groupsAnswer{}, err
	}
	r, err := decodeGroups(b)
	return groupsAnswer{hop: hop, result: r, size: len(b)}, err
}

// decodeGroups decodes an answer to session.groups and checks its names and depth. Errors wrap errGroups.
func decodeGroups(b []byte) (session.GroupsResult, error) {
	var r session.GroupsResult
	if len(b) > session.MaxGroupsAnswer {
		return r, fmt.Errorf("%w: it has %d bytes, and the limit is %d", errGroups, len(b), session.MaxGroupsAnswer)
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return session.GroupsResult{}, fmt.Errorf("%w: %v", errGroups, err)
	}
	if err := checkGroups(r, 1); err != nil {
		return session.GroupsResult{}, err
	}
	return r, nil
}

func checkGroups(r session.GroupsResult, depth int) error {
	if depth > call.MaxHops {
		return fmt.Errorf("%w: more than %d levels of overlords", errGroups, call.MaxHops)
	}
	for name := range r.Groups {
		if low, err := target.GroupRef(name); err != nil || low != name {
			return fmt.Errorf("%w: %.80q is not a valid group name", errGroups, name)
		}
	}
	for hop, below := range r.Below {
		if low, err := call.ParseName(hop); err != nil || low != hop {
			return fmt.Errorf("%w: %.80q is not a valid overlord name", errGroups, hop)
		}
		if err := checkGroups(below, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// inquiry is one question to the sub-overlords of a scope, with their answers. An answer counts only for the machines
// that the scope routes through its author.
type inquiry struct {
	Scope
	tr    *Resolver
	asked bool // asked reports whether the question has a condition.

	mute     map[string]bool   // mute has the sub-overlords without a usable answer.
	versions map[string]string // versions has the version of each answer's records, by path.

	below map[string][]string       // below has the members that the answers name, by group.
	named map[string][]namedMembers // named has the same by their author.

	verdicts    map[string]verdicts // verdicts has the results of the condition, by path.
	labelsBelow map[string]bool     // labelsBelow has the labels of the condition that sub-overlords know.
	packages    where.SeenPackages
}

// namedMembers has the members of one sub-overlord's group. The unrouted ones are names in conflict.
type namedMembers struct {
	via              string
	routed, unrouted []string
}

func (tr *Resolver) newInquiry(scope Scope) *inquiry {
	return &inquiry{
		Scope: scope, tr: tr,
		mute: make(map[string]bool), versions: make(map[string]string),
		below: make(map[string][]string), named: make(map[string][]namedMembers),
		verdicts: make(map[string]verdicts), labelsBelow: make(map[string]bool), packages: make(where.SeenPackages),
	}
}

// ask sends the question to some direct sub-overlords.
func (g *inquiry) ask(ctx context.Context, hops []string, args session.GroupsArgs) {
	g.asked = args.Where != ""
	args.Hops = 1
	answers, silent := g.tr.askGroups(ctx, hops, args)
	for _, hop := range silent {
		g.mute[hop] = true
	}
	for _, a := range answers {
		room := call.MaxMachines
		g.take(args.Names, delegation.Path{a.hop}, a.result, &room)
	}
}

// take merges the answer of the overlord at a path of the map, and the answers from below it. room is the
// number of names that they may still add.
func (g *inquiry) take(asked []string, at delegation.Path, r session.GroupsResult, room *int) {
	g.versions[at.String()] = r.Version
	err := g.takeOwn(asked, at, r, room)
	if err == nil {
		err = g.takeMatch(at, r.Match, room)
	}
	if err != nil {
		g.tr.Log.Warn("a sub-overlord did not report the members of its groups", "machine", at.String(), "error", err)
		g.mute[at[len(at)-1]] = true
	}
	for _, hop := range slices.Sorted(maps.Keys(r.Below)) {
		if place, ok := g.at(at, hop); ok {
			g.take(asked, place, r.Below[hop], room)
		}
	}
}

// takeOwn merges one overlord's groups, all or nothing. It skips machines that are not routed through it.
func (g *inquiry) takeOwn(asked []string, at delegation.Path, r session.GroupsResult, room *int) error {
	fresh := make(map[string][]string)
	unrouted := make(map[string][]string)
	for _, name := range asked {
		folded, ok := r.Groups[name]
		if !ok {
			continue
		}
		members, err := target.Unfold(folded)
		if err != nil {
			return fmt.Errorf("%w: group %s: %v", errGroups, name, err)
		}
		if len(members) > *room {
			return fmt.Errorf("%w: more than %d names", errGroups, call.MaxMachines)
		}
		*room -= len(members)
		fresh[name] = nil // the group exists there, even if it is empty
		routing := g.Index.Routes(members, g.IsUsable)
		for _, p := range routing.Paths {
			if len(p) > len(at) && slices.Equal(p[:len(at)], at) {
				fresh[name] = append(fresh[name], p[len(p)-1])
			}
		}
		// Names in conflict get no orders, but are reported.
		unrouted[name] = routing.Conflicts
		for _, m := range routing.Unknown {
			if _, is := slices.BinarySearch(g.Barred, m); is {
				unrouted[name] = append(unrouted[name], m)
			}
		}
	}
	silent, err := target.Unfold(r.Silent)
	if err != nil {
		return fmt.Errorf("%w: silent: %v", errGroups, err)
	}
	for _, hop := range silent {
		if _, ok := g.at(at, hop); ok {
			g.mute[hop] = true
		}
	}
	for name, members := range fresh {
		g.below[name] = slices.Concat(g.below[name], members, unrouted[name])
		g.named[name] = append(g.named[name], namedMembers{via: at.String(), routed: members, unrouted: unrouted[name]})
	}
	return nil
}

// at returns the path of hop below another overlord, and whether the map has it there.
func (g *inquiry) at(above delegation.Path, hop string) (delegation.Path, bool) {
	place := append(slices.Clone(above), hop)
	return place, slices.ContainsFunc(g.Index.Ways(hop), func(p delegation.Path) bool { return slices.Equal(p, place) })
}

// silent returns the sub-overlords that gave no usable answer.
func (g *inquiry) silent() []string { return slices.Sorted(maps.Keys(g.mute)) }

// silentSuffix returns a suffix for the error about an unknown group, if some sub-overlords did not answer.
func (g *inquiry) silentSuffix(err error) string {
	if !errors.Is(err, target.ErrGroup) || len(g.mute) == 0 {
		return ""
	}
	return fmt.Sprintf(" (and %s did not report whether it exists there)", target.Fold(g.silent()))
}

// verdicts are one overlord's results of a condition for its machines.
type verdicts struct {
	groupmembers.Verdicts
	doubts where.Doubts
}

// takeMatch records the verdicts of the overlord at a path of the map on its own machines.
func (g *inquiry) takeMatch(at delegation.Path, m *session.MatchResult, room *int) error {
	switch {
	case !g.asked:
		return nil
	case m == nil:
		return fmt.Errorf("%w: the result of the condition is missing", errGroups)
	case m.Problem != "":
		return fmt.Errorf("the sub-overlord could not evaluate the condition: %.300s", m.Problem)
	}
	var v verdicts
	for _, l := range []struct {
		folded string
		to     *[]string
	}{{m.Names, &v.Fit}, {m.Unjudged, &v.Unjudged}} {
		names, err := target.Unfold(l.folded)
		if err != nil {
			return fmt.Errorf("%w: match: %v", errGroups, err)
		}
		if *room -= len(names); *room < 0 {
			return fmt.Errorf("%w: more than %d names", errGroups, call.MaxMachines)
		}
		*l.to = names
	}
	v.doubts = unfoldDoubts(m.Doubts, room)
	g.verdicts[at.String()] = v
	g.notePackages(m.Packages)
	for _, known := range m.Labels {
		g.labelsBelow[known] = true
	}
	return nil
}

func (g *inquiry) notePackages(seen where.SeenPackages) {
	for name, hasEpoch := range seen {
		g.packages[name] = g.packages[name] || hasEpoch
	}
}

// listVerdicts returns the results of the condition, by path.
func (g *inquiry) listVerdicts() map[string]groupmembers.Verdicts {
	out := make(map[string]groupmembers.Verdicts, len(g.verdicts))
	for via, v := range g.verdicts {
		out[via] = v.Verdicts
	}
	return out
}

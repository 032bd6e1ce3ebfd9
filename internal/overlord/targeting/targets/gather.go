package targets

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/partial"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	maxMembers = 256 << 10 // maxMembers bounds the bytes of group members that are sent with a condition.
	// maxOpenConditions is how many conditions of groups a sub-overlord gets at once.
	maxOpenConditions = 16
)

// selector collects what the overlords of a scope know of some groups and a condition.
type selector struct {
	Scope
	tr       *Resolver
	view     *policy.View
	machines []string // machines is sorted.

	// definitions has the groups of this overlord and of those above, with their members by the data that it has.
	definitions map[string][]groupmembers.Definition
	groups      map[string]partial.Group // groups has those of the target, complete.
	undecided   Undecided

	main *inquiry
	// finder has no routes unless the result depends on sub-overlords.
	finder *groupmembers.Finder
}

// newSelector returns a selector for some sorted machines of a scope, or for all if among is nil.
func (tr *Resolver) newSelector(ctx context.Context, scope Scope, among []string) *selector {
	s := &selector{
		Scope: scope, tr: tr, view: caller.ViewOf(ctx), machines: among,
		undecided: make(Undecided), main: tr.newInquiry(scope),
		definitions: make(map[string][]groupmembers.Definition), groups: make(map[string]partial.Group),
	}
	s.finder = &groupmembers.Finder{
		Directory: tr.Directory.Last(), Own: tr.Storage, IsSilent: make(map[string]bool),
		GroupVerdicts: make(map[string]map[string]groupmembers.Verdicts),
	}
	switch {
	case among != nil:
	case scope.Index == nil:
		s.machines = tr.Fleet.Names()
	default:
		s.machines = scope.Index.Names()
	}
	s.finder.Machines = s.machines
	return s
}

// gather finds all that some groups and a condition need. cond may be nil. All questions to sub-overlords go out at
// once, and more follow only if their records have changed.
func (s *selector) gather(ctx context.Context, groups []string, cond *where.Expr) error {
	if len(groups) == 0 && cond == nil {
		return nil
	}

	s.tr.Records.AwaitCopy(ctx, s.machines)
	s.finder.Directory = s.tr.Directory.Last()
	s.findRoutes()
	question, err := s.makeQuestion(ctx, groups, cond)
	if err != nil || len(s.finder.Routes) == 0 {
		return err
	}

	listRead := func() []string { return question.Names }
	if cond != nil {
		if _, readsAll := cond.Groups(); readsAll {
			listRead = func() []string { return slices.Concat(question.Names, s.listAllGroups()) }
		}
	}
	if err := s.findDefinitions(ctx, listRead()); err != nil {
		return err
	}

	hasAsked := make(chan struct{})
	hops := s.listHops(func(groupmembers.Route) bool { return true })
	go func() {
		defer close(hasAsked)
		s.main.ask(ctx, hops, question)
	}()
	s.askForGroupConditions(ctx, s.listDynamicGroups(listRead()))
	<-hasAsked

	s.finder.HasAskedForMembers = true
	s.refreshRecords(ctx, s.listOutdatedSites())
	s.askForGroupConditions(ctx, s.listDynamicGroups(listRead()))
	s.findUndecidedBelow(listRead())
	return s.finishQuestions(ctx)
}

// finishQuestions leaves the silent sub-overlords that the caller may know in s.main.
func (s *selector) finishQuestions(ctx context.Context) error {
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		return err
	}

	maps.Copy(s.main.mute, s.finder.IsSilent)
	if len(s.main.mute) > 0 {
		isVisible := FindVisible(ctx, s.Index)
		maps.DeleteFunc(s.main.mute, func(hop string, _ bool) bool { return !isVisible(hop) })
	}
	return nil
}

// findRoutes gives the finder the routes to the machines below sub-overlords, and notes the hops that are offline.
func (s *selector) findRoutes() {
	if s.Index == nil {
		return
	}

	routing := s.Index.Routes(s.machines, s.IsUsable)
	for _, b := range routing.Behind {
		routing.Paths = append(routing.Paths, s.Index.Ways(b.Name)[0])
		if b.Hop != b.Name {
			s.finder.IsSilent[b.Hop] = true
		}
	}

	table := make(groupmembers.RouteTable)
	var last delegation.Path
	via := ""
	for _, way := range routing.Paths {
		if hops := way[:len(way)-1]; !slices.Equal(hops, last) { // Neighbours mostly share their route.
			last = hops
			via = strings.Join(hops, "/")
		}
		table.Add(way[len(way)-1], via, false)
	}
	s.finder.Routes = table.List()
	s.addSecondRoutes()
}

func (s *selector) addSecondRoutes() {
	isUsed := make(map[string]bool) // The key is a machine's path.
	shared := s.finder.Directory.ListPlacesOfShared()
	for _, m := range shared {
		isUsed[m.Path()] = slices.ContainsFunc(s.finder.Routes, func(r groupmembers.Route) bool {
			return r.Via == m.Via && nameset.Contains(r.Machines, m.Name)
		})
	}

	table := make(groupmembers.RouteTable)
	for _, m := range shared {
		isOneMachine := !s.finder.Directory.Conflicts.Has(m.Name)
		if !isUsed[m.Path()] && isOneMachine && nameset.Contains(s.machines, m.Name) {
			table.Add(m.Name, m.Via, true)
		}
	}
	s.finder.Routes = append(s.finder.Routes, table.List()...)
}

// makeQuestion finds this overlord's own members of some groups, and of those that a condition names.
func (s *selector) makeQuestion(ctx context.Context, groups []string, cond *where.Expr) (session.GroupsArgs, error) {
	var refs map[string]string
	if cond != nil {
		var err error
		if refs, err = GroupRefs(cond); err != nil {
			return session.GroupsArgs{}, err
		}
	}
	groups = nameset.Sort(slices.AppendSeq(slices.Clone(groups), maps.Values(refs)))
	if len(groups) > session.MaxGroups && s.Index != nil {
		const format = "the target names %d groups; at most %d are allowed"
		return session.GroupsArgs{}, call.Errorf(call.Invalid, format, len(groups), session.MaxGroups)
	}
	if err := s.findDefinitions(ctx, groups); err != nil || cond == nil || len(s.finder.Routes) == 0 {
		return session.GroupsArgs{Names: groups}, err
	}

	members := make(map[string][]string, len(refs))
	for text, name := range refs {
		if own, exists := s.joinDefinitions(name); exists {
			members[text] = own
		}
	}
	question, err := s.tr.describeCondition(cond, members)
	question.Names = groups
	return question, err
}

// describeCondition returns the question for a condition. members has those of its groups, by their text in it.
func (tr *Resolver) describeCondition(cond *where.Expr, members map[string][]string) (session.GroupsArgs, error) {
	question := session.GroupsArgs{Where: cond.String(), Members: make(map[string]string, len(members))}
	size := 0
	for text, names := range members {
		question.Members[text] = target.Fold(nameset.Of(names...).List())
		size += len(question.Members[text])
		if size > maxMembers {
			const format = "--where: the member lists of its groups exceed the limit of %d bytes; put the groups in " +
				"the target instead, as in @%s"
			return question, call.Errorf(call.TooMany, format, maxMembers, text)
		}
	}

	var err error
	question.Labels, err = tr.FoldLabels(cond, tr.findLabelsAbove(cond, tr.listReached()))
	return question, err
}

// findNamedMembers returns the members that the overlords have named, as the caller may know them.
func (s *selector) findNamedMembers(name string) (members []string, exists bool) {
	members, exists = s.view.Groups(func(string) ([]string, bool) {
		own, isHere := s.joinDefinitions(name)
		below, isBelow := s.main.below[name]
		if len(below) > 0 {
			own = slices.Concat(own, below)
		}
		return own, isHere || isBelow
	})(name)
	if exists || s.IsRest || s.isPlain() {
		return members, exists || s.IsRest
	}

	isHere := s.definitions[name] != nil
	if !isHere && !s.finder.HasGroup(name) && !s.tr.HasGroup(name) {
		return nil, false
	}
	recorded := groupmembers.NewRights(s.finder.Directory, s.tr.Storage, s.machines).FindGroup(name)
	possible := slices.Concat(recorded.Members, recorded.Unknown, recorded.Disputed)
	return nil, s.view.HasAll(policy.Names) || len(s.view.Select(policy.Names, possible)) > 0
}

// isPlain reports whether only this overlord's own marks count.
func (s *selector) isPlain() bool {
	return len(s.finder.Routes) == 0 && !s.finder.Directory.HasForeignMarks()
}

// listAllGroups returns the static and dynamic groups of this overlord, of those above, and of those on the routes.
func (s *selector) listAllGroups() []string {
	names := slices.Collect(maps.Keys(s.tr.Storage.Groups.Fixed()))
	names = slices.AppendSeq(names, maps.Keys(s.tr.Storage.LiveGroups()))
	names = append(names, s.finder.Directory.ListAsideGroups()...)
	for _, l := range s.finder.Directory.Copy.ListLevels() {
		names = slices.AppendSeq(names, maps.Keys(l.Groups))
	}
	for _, via := range s.finder.ListSites() {
		if records := s.finder.Directory.FindRecords(via); records != nil {
			names = slices.AppendSeq(names, maps.Keys(records.Catalogue.Groups))
		}
	}
	return nameset.Sort(names)
}

// listHops returns the direct sub-overlords of those routes that orders take, and that are wanted.
func (s *selector) listHops(isWanted func(groupmembers.Route) bool) (hops []string) {
	for _, r := range s.finder.Routes {
		hop, _, _ := strings.Cut(r.Via, "/")
		if !r.IsSecond && !s.finder.IsSilent[hop] && isWanted(r) {
			hops = append(hops, hop)
		}
	}
	return nameset.Sort(hops)
}

// listOutdatedSites returns the paths of the sub-overlords whose answers show that their records have changed.
func (s *selector) listOutdatedSites() (paths []string) {
	for _, via := range s.finder.ListSites() {
		version, hasAnswered := s.main.versions[via]
		known := ""
		if records := s.tr.Directory.Last().FindRecords(via); records != nil {
			known = records.Version
		}

		switch {
		case !hasAnswered, s.main.mute[path.Base(via)]:
		case version != known:
			paths = append(paths, via)
		}
	}
	return paths
}

// refreshRecords brings the finder up to date. A sub-overlord whose records cannot be had counts as silent.
func (s *selector) refreshRecords(ctx context.Context, paths []string) {
	for _, name := range s.tr.Records.Refresh(ctx, paths) {
		s.finder.IsSilent[name] = true
	}
	maps.Copy(s.finder.IsSilent, s.main.mute)
	s.tr.Records.AwaitNewcomers(ctx, s.finder.Routes, s.finder.IsSilent)
	s.finder.Directory = s.tr.Directory.Last()
}

// listDynamicGroups returns the dynamic groups with some names, of this overlord and of those below.
func (s *selector) listDynamicGroups(names []string) (groups []*storage.LiveGroup) {
	sites := s.finder.ListSites()
	for _, name := range names {
		for _, def := range groupmembers.ListDefinitions(s.finder.Directory, s.tr.Storage, name) {
			groups = append(groups, def.Dynamic)
		}
		for _, via := range sites {
			groups = append(groups, s.finder.Directory.FindRecords(via).FindDynamicGroup(name))
		}
	}
	return slices.DeleteFunc(groups, func(g *storage.LiveGroup) bool { return g == nil })
}

// askForGroupConditions has the sub-overlords evaluate those conditions of some groups that they have not got yet.
func (s *selector) askForGroupConditions(ctx context.Context, groups []*storage.LiveGroup) {
	conditions := make(map[string]*where.Expr)
	for _, g := range groups {
		if g.Invalid == nil && g.Condition != nil && s.finder.GroupVerdicts[g.Where] == nil {
			conditions[g.Where] = g.Condition
		}
	}

	for texts := range slices.Chunk(slices.Sorted(maps.Keys(conditions)), maxOpenConditions) {
		var questions errgroup.Group
		answers := make([]*inquiry, len(texts))
		for i, text := range texts {
			questions.Go(func() error {
				answers[i] = s.askForCondition(ctx, conditions[text], nil)
				return nil
			})
		}
		_ = questions.Wait() // The goroutines return no errors.

		for i, text := range texts {
			s.finder.GroupVerdicts[text] = answers[i].listVerdicts()
			s.noteSilent(answers[i])
		}
	}
}

// askForCondition asks those sub-overlords for a condition whose records cannot decide it.
func (s *selector) askForCondition(ctx context.Context, cond *where.Expr, members map[string][]string) *inquiry {
	answer := s.tr.newInquiry(s.Scope)
	hops := s.listHops(func(r groupmembers.Route) bool {
		return cond.TrustsMachine() || s.finder.Directory.ListWords(r.Via).LacksRecords()
	})
	if len(hops) == 0 {
		return answer
	}

	question, err := s.tr.describeCondition(cond, members)
	if err != nil { // The machines stay undecided, unless their records decide.
		s.tr.Log.Warn("cannot send a condition to the sub-overlords", "error", err)
		return answer
	}
	answer.ask(ctx, hops, question)
	return answer
}

// noteSilent adds the sub-overlords that did not answer for a condition.
func (s *selector) noteSilent(answer *inquiry) {
	for name := range answer.mute {
		s.finder.IsSilent[name] = true
	}
}

// findUndecidedBelow replaces the machines of sites in s.undecided by those whose packages are not known there.
func (s *selector) findUndecidedBelow(groups []string) {
	below := s.finder.ListBelow().List()
	for _, name := range groups {
		own := nameset.Subtract(nameset.Sort(s.undecided[name]), below)
		s.undecided[name] = s.view.Select(policy.Names, nameset.Sort(append(own, s.finder.ListWithoutInventory(name)...)))
	}
}

// FindVisible returns a test for the names that the caller may know: her machines, and the overlords on the
// way to them.
func FindVisible(ctx context.Context, ix *delegation.Index) func(name string) bool {
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Names) {
		return func(string) bool { return true }
	}
	visible := make(map[string]bool)
	for _, name := range view.Select(policy.Names, ix.Names()) {
		for _, way := range ix.Ways(name) {
			for _, hop := range way {
				visible[hop] = true
			}
		}
	}
	return func(name string) bool { return visible[name] }
}

// findDefinitions finds some groups at this overlord and above. It skips those that are not there, since a sub-overlord
// may have them.
func (s *selector) findDefinitions(ctx context.Context, groups []string) error {
	for _, name := range groups {
		if s.definitions[name] != nil {
			continue
		}
		if _, _, isSourced := target.Source(name); isSourced {
			if err := s.findInSource(ctx, name); err != nil {
				return err
			}
			continue
		}

		definitions := groupmembers.ListDefinitions(s.finder.Directory, s.tr.Storage, name)
		for i, def := range definitions {
			if def.Dynamic == nil {
				continue
			}
			members, undecided, err := s.tr.evaluateGroup(ctx, def.Dynamic, s.machines)
			if err != nil {
				return err
			}
			definitions[i].Members = members
			s.undecided[name] = append(s.undecided[name], s.view.Select(policy.Names, undecided)...)
		}
		s.definitions[name] = definitions
	}
	return nil
}

func (s *selector) findInSource(ctx context.Context, name string) error {
	members, err := s.tr.findOwnMembers(ctx, name, nil)
	isMissing := errors.Is(err, groupsource.ErrNoGroup)
	switch {
	case err == nil, isMissing && s.needsSourceAbove(name):
		s.definitions[name] = []groupmembers.Definition{{Members: members}}
	case !isMissing:
		return err
	case s.Index == nil:
		return errNoSourceGroup(err)
	}
	return nil
}

// needsSourceAbove reports whether a program of an overlord above lists a group. Its members do not come down.
func (s *selector) needsSourceAbove(name string) bool {
	source, _, isSourced := target.Source(name)
	return isSourced && slices.ContainsFunc(s.finder.Directory.Copy.ListLevels(), func(l *directory.Level) bool {
		return slices.Contains(l.Sources, source)
	})
}

// joinDefinitions returns the members that the definitions of a group have by this overlord's data.
func (s *selector) joinDefinitions(name string) (members []string, exists bool) {
	definitions := s.definitions[name]
	if len(definitions) == 1 {
		return definitions[0].Members, true
	}
	for _, def := range definitions {
		members = append(members, def.Members...)
	}
	return members, len(definitions) > 0
}

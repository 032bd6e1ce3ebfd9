package targets

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/text/owners"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Leftovers is what sub-overlords keep in force after this overlord has removed its own entries.
type Leftovers struct {
	// sentences has one for each entry and site, by the site's level. Each ends with the command that removes it there.
	sentences map[int][]string
	above     []string // above has the same for the overlords above.
	directory *directory.Directory
	machines  []string // machines has those that the caller may know.
	unheard   []string // unheard has the sites whose present records are unknown.
}

// AskForLeftovers fetches the records of the sub-overlords that lead to some sorted machines.
func (tr *Resolver) AskForLeftovers(ctx context.Context, machines []string) *Leftovers {
	machines = caller.ViewOf(ctx).Select(policy.Names, machines)
	l := tr.askSites(ctx, groupmembers.NewFinder(tr.Directory.Now(), tr.Storage, machines).ListSites())
	l.machines = machines
	for _, via := range l.directory.ListIncompleteSites(machines) {
		l.unheard = append(l.unheard, path.Base(via))
	}
	return l
}

func (tr *Resolver) askSites(ctx context.Context, paths []string) *Leftovers {
	silent := tr.Records.Refresh(ctx, paths)
	return &Leftovers{directory: tr.Directory.Last(), unheard: silent}
}

// Find adds the sites whose record of one of some machines has an entry. The command that removes it consists of verb,
// the machines and more.
func (l *Leftovers) Find(
	machines []string, hasEntry func(session.Marks) bool, subject, verb string, more ...string,
) {
	visible := nameset.Of(machines...).Intersect(nameset.Of(l.machines...))
	table := l.directory.FindEntries(visible.List(), hasEntry)
	l.addAbove(visible.List(), hasEntry, subject, owners.SpellWith(verb, more...))
	l.add(table, subject, owners.SpellWith(verb, more...))
}

// addAbove adds the entries that only an overlord above can remove. That is the top for one from off the route.
func (l *Leftovers) addAbove(machines []string, hasEntry func(session.Marks) bool, subject string, spell owners.Spell) {
	table := make(owners.Table)
	for _, name := range machines {
		record, _ := l.directory.FindAbove(name)
		for _, m := range record.Above {
			if hasEntry(m) {
				table.Add(m.Author, name)
			}
		}
		if slices.ContainsFunc(record.Aside, hasEntry) {
			table.Add(l.directory.Copy.Levels[0].Name, name)
		}
	}
	l.above = append(l.above, table.Describe(subject, spell)...)
}

func (l *Leftovers) add(table owners.Table, subject string, spell owners.Spell) {
	if l.sentences == nil {
		l.sentences = make(map[int][]string)
	}
	for _, via := range l.directory.ListSites() {
		site := path.Base(via)
		if machines, hasEntry := table[site]; hasEntry {
			level := strings.Count(via, "/")
			l.sentences[level] = append(l.sentences[level], owners.Table{site: machines}.Describe(subject, spell)...)
		}
	}
}

// listSentences puts the lowest sites first, because a removal fails while a site further down has the entry.
func (l *Leftovers) listSentences(isDryRun bool) (all []string) {
	for _, level := range slices.Backward(slices.Sorted(maps.Keys(l.sentences))) {
		for _, sentence := range l.sentences[level] {
			if isDryRun {
				sentence += " --dry-run"
			}
			all = append(all, sentence)
		}
	}
	return append(all, l.above...)
}

// Judge returns an error if an entry stays in force, or may do so at a site that did not answer.
func (l *Leftovers) Judge(isDryRun bool) error {
	sentences := l.listSentences(isDryRun)
	if len(l.unheard) > 0 {
		sentences = append(sentences, fmt.Sprintf("no answer from %s: what was set there may still be in force; "+
			"repeat the command later, or run it there", phrase.ReadableNames(nameset.Sort(l.unheard))))
	}
	if len(sentences) == 0 {
		return nil
	}

	outcome := "removed only what was set at this overlord"
	if isDryRun {
		outcome = "this would remove only what was set at this overlord"
	}
	return owners.Refuse(append([]string{outcome}, sentences...)...)
}

// IsInATree reports whether another overlord's marks can count here.
func (tr *Resolver) IsInATree() bool {
	return len(tr.Fleet.Subs()) > 0 || tr.Directory.Last().HasForeignMarks()
}

// ignoresSites reports whether the groups of sub-overlords are no concern of a request. Func's programs know none.
func (tr *Resolver) ignoresSites(request http.Header) bool {
	return !tr.IsInATree() || request.Get(mapchoice.Header) == mapchoice.File
}

// checkMembersAtSites returns an error if a sub-overlord's group has a member that a request removes.
func (tr *Resolver) checkMembersAtSites(
	ctx context.Context, header http.Header, req groupRequest, isDryRun bool,
) (hints []string, _ error) {
	if tr.ignoresSites(header) {
		return nil, nil
	}
	if req.Mode != apipb.SetGroupRequest_REMOVE {
		return tr.hintAtOtherMembers(ctx, req, isDryRun), nil
	}

	named, _ := req.members.Resolve(target.Env{Known: tr.Directory.Now().Names.List()}) // It names no group.
	l := tr.AskForLeftovers(ctx, named.Names)
	if _, err := tr.dropKeptMembers(ctx, req.Name, "", req.Named, isDryRun); err != nil {
		return nil, err
	}
	l.findStaticMembers(req.Name, l.machines)

	for _, via := range l.directory.ListSites() {
		g := l.directory.FindRecords(via).FindDynamicGroup(req.Name)
		if g == nil {
			continue
		}
		site := path.Base(via)
		below := l.directory.ListBelow(site).Intersect(nameset.Of(l.machines...))
		members, err := tr.askForMembersAtSites(ctx, g.Name, below)
		if err != nil {
			return nil, err
		}
		if len(members) > 0 {
			l.add(owners.Table{site: members}, "the group membership", spellDynamicRemoval(caller.ViewOf(ctx), g))
		}
	}
	return nil, l.Judge(isDryRun)
}

// dropKeptMembers removes some machines from the group that a former site has had them in. An empty author stands for
// any.
func (tr *Resolver) dropKeptMembers(
	ctx context.Context, group, author string, machines []string, isDryRun bool,
) ([]string, error) {
	pick := func(_ string, m session.Marks) (picked session.Marks) {
		if isMeant := author == "" || m.Author == author; isMeant && nameset.Contains(m.Groups, group) {
			picked.Groups = []string{group}
		}
		return picked
	}
	return tr.Directory.DropKept(ctx, caller.From(ctx).Actor(), machines, isDryRun, pick)
}

func (l *Leftovers) findStaticMembers(group string, machines []string) {
	isMember := func(r session.Marks) bool { return nameset.Contains(r.Groups, group) }
	l.Find(machines, isMember, "the group membership", "group remove "+group)
}

// askForMembersAtSites returns those of some machines that the sites' groups of a name have, or may have.
func (tr *Resolver) askForMembersAtSites(ctx context.Context, name string, among nameset.Set) ([]string, error) {
	s, _, err := tr.gatherGroups(ctx, GroupQuery{
		Names: []string{name}, Among: append([]string{}, among.List()...), Freshness: ByAsking,
	})
	if err != nil {
		return nil, err
	}
	found := s.findGroupOfSites(ctx, name)
	return among.Intersect(nameset.Of(slices.Concat(found.Members, found.Unknown)...)).List(), nil
}

// spellDynamicRemoval returns the command that takes members out of a site's dynamic group.
func spellDynamicRemoval(view *policy.View, g *storage.LiveGroup) owners.Spell {
	if !view.HasAll(policy.Facts) { // The definition may name hidden machines. The site's answer has the next step.
		return owners.SpellWith("group remove " + g.Name)
	}
	return func(members []string) string {
		line := "group set " + g.Name + " " + shellword.Quote(g.Live+"!"+strings.Join(members, "!")) + " --dynamic"
		if g.Where != "" {
			line += " --where " + shellword.Quote(g.Where)
		}
		return line
	}
}

// hintAtOtherMembers names the members that sites add to a static group which a request replaces. It asks nobody.
func (tr *Resolver) hintAtOtherMembers(ctx context.Context, req groupRequest, isDryRun bool) []string {
	d := tr.Directory.Last()
	isAtSite := func(via string) bool { return d.FindRecords(via).HasGroup(req.Name) }
	if req.Mode != apipb.SetGroupRequest_REPLACE || req.live != nil || !slices.ContainsFunc(d.ListSites(), isAtSite) {
		return nil
	}

	others := d.Names.Without(nameset.Of(req.Named...)).List()
	l := &Leftovers{directory: d, machines: caller.ViewOf(ctx).Select(policy.Names, others)}
	l.findStaticMembers(req.Name, others)
	return l.listSentences(isDryRun)
}

// checkGroupAtSites returns an error if a sub-overlord has a group that a request deletes.
func (tr *Resolver) checkGroupAtSites(ctx context.Context, header http.Header, name string, isDryRun bool) error {
	if tr.ignoresSites(header) {
		return nil
	}

	paths := tr.listVisibleSites(ctx)
	l := tr.askSites(ctx, paths)
	table := make(owners.Table)
	for _, via := range paths {
		if l.directory.FindRecords(via).HasGroup(name) {
			table[path.Base(via)] = nil
		}
	}
	l.add(table, "a group "+name, owners.SpellWith("group delete "+name))
	return l.Judge(isDryRun)
}

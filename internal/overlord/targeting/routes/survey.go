package routes

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// branchBytes bounds what one direct sub-overlord and those below it can add to a survey. A client takes 64 MiB,
	// so one branch cannot spoil the list of the others.
	branchBytes = 32 << 20
	// memberBytes is what one member of a group counts against branchBytes.
	memberBytes = 64
)

// surveyOptions say what a survey asks for, and how long it waits.
type surveyOptions struct {
	ask   session.MapArgs // It has only Details, Facts and Groups.
	wait  time.Duration   // It limits the silence of a sub-overlord.
	total time.Duration   // It limits the whole survey.
	only  *siteNews       // If it is not nil, the other sub-overlords count as silent.
}

// survey is the tree as the overlords report it now. Behind an overlord that did not answer it has the machines of
// the directory. A machine from a census has only its class until fetchDetails asks for more.
type survey struct {
	prober  *prober
	tree    delegation.Map
	ix      *delegation.Index
	places  map[string][]place // Each name has the best place of each of its keys.
	reports map[string]*report // The key is the overlord's path, as in place.via.
	subs    []*station         // Parents come first.
	shared  map[string]bool    // These names occur more than once, so their keys matter.
	spare   []place            // spare is memory for the first place of each name.

	hasTreeGroups bool // hasTreeGroups reports whether this overlord's report has the groups of all levels.
}

// report is one overlord's answer.
type report struct {
	path     delegation.Path
	machines []session.MapMachine // They are sorted by name.
	groups   map[string][]string  // The key is a machine's name.
	detailed bool
	problems []session.MapProblem
	pending  *uint32 // pending counts the requests for a certificate. It is nil if that is unknown.

	// These are set only for a census.
	classes []*session.MapClass // classes has the class of each of machines, or nil if its row is complete.
	known   knownNames
	keyed   map[string]bool // keyed has the machines whose keys were asked for.
	lack    string          // lack says why rows have stayed incomplete.
}

// station is an overlord's place in a survey.
type station struct {
	path    delegation.Path
	via     string // It is the path as text, and empty for this overlord.
	node    *delegation.Node
	report  *report // It is nil if the overlord did not answer.
	problem string  // It says why there is no report, and names the overlord at fault.

	connected int // connected counts the machines directly below it that have a session.
}

// place is a machine below one overlord.
type place struct {
	at   *station
	node *delegation.Node
	said *session.MapMachine // It is nil if only the directory knows the machine.

	index int // index is that of said in the station's report.
}

// class returns the class of a machine of which only that is known, or nil.
func (p place) class() *session.MapClass {
	if p.said == nil || p.at.report.classes == nil {
		return nil
	}
	return p.at.report.classes[p.index]
}

// explainSilence says why only the directory knows the machine, or returns "".
func (p place) explainSilence() string {
	if p.said != nil {
		return ""
	}
	return cmp.Or(p.at.problem, p.node.Problem)
}

// rank orders the places of one machine, the best first.
func (p place) rank() int {
	switch {
	case p.said == nil:
		return 2
	case !p.said.Alive:
		return 1
	}
	return 0
}

// surveyTree asks every overlord for its machines.
func (rt *Router) surveyTree(ctx context.Context, opt surveyOptions) (*survey, error) {
	p := &prober{
		rt: rt, opt: opt, end: time.Now().Add(opt.total), reports: make(map[string]*report), spent: make(map[string]int),
	}
	for {
		s, err := p.buildSurvey(ctx)
		if err != nil {
			return nil, err
		}
		hasAsked, err := p.fetchSharedKeys(ctx, s)
		if err != nil {
			return nil, err
		}
		if hasAsked {
			continue
		}

		d := rt.Directory.SetSites(rt.listSites(s.tree, s.ix, s.reports), p.end.Add(-opt.total), rt.access.Revocations())
		rt.rememberNames(s)
		if d.Awaited.Len() == 0 {
			return s, nil
		}
		p.hasSetSites = true
		return p.buildSurvey(ctx)
	}
}

// prober collects the reports of one survey.
type prober struct {
	rt  *Router
	opt surveyOptions
	end time.Time

	hasSetSites bool // hasSetSites reports whether the directory has these reports, and so knows who is awaited.

	expanding sync.Mutex // expanding is held while a census is decoded.

	mu       sync.Mutex
	reports  map[string]*report
	failures map[string]error // failures has the same kind of keys as reports.
	spent    map[string]int   // It counts bytes by direct sub-overlord.
}

// buildSurvey asks the overlords that it has not asked before, and joins all answers with the directory.
func (p *prober) buildSurvey(ctx context.Context) (*survey, error) {
	live, err := delegation.Build(ctx, p.probe, delegation.Options{
		Name: p.rt.Config.Name, Fingerprint: pki.FingerprintOf(p.rt.Keys.Server.Load().Leaf),
	})
	if err != nil {
		return nil, err
	}

	known := p.rt.Directory.Now()
	if p.hasSetSites {
		addAwaited(&live.Self, "", known)
	}
	s := newSurvey(live, known, p.reports)
	s.prober = p
	return s, nil
}

// addAwaited adds the machines that the overlords which have answered have lost in a rebuild.
func addAwaited(at *delegation.Node, via string, known *directory.Directory) {
	for i := range at.Below {
		if n := &at.Below[i]; n.Overlord && n.Life == delegation.Alive && n.Problem == "" {
			addAwaited(n, path.Join(via, n.Name), known)
		}
	}

	for _, m := range known.ListAwaited(via) {
		i, isBack := sort.Find(len(at.Below), func(i int) int { return strings.Compare(m.Name, at.Below[i].Name) })
		if !isBack {
			n := m.ToNode()
			n.Problem = "it has not re-enrolled at " + at.Name
			at.Below = slices.Insert(at.Below, i, n)
		}
	}
}

// probe is a delegation.Probe that keeps the whole answer.
func (p *prober) probe(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
	via := strings.Join(path, "/")
	p.mu.Lock()
	r, err := p.reports[via], p.failures[via]
	p.mu.Unlock()

	if r == nil && err == nil {
		switch {
		case len(path) == 0:
			r, err = p.askSelf(ctx)
		case p.opt.only != nil && !p.opt.only.covers(via):
			err = errNoNews
		default:
			r, err = p.askBelow(ctx, path)
		}
	}
	if err != nil {
		p.noteFailure(via, err)
		return delegation.Answer{}, err
	}

	p.mu.Lock()
	p.reports[via] = r
	p.mu.Unlock()
	return delegation.Answer{Machines: machinesOf(nil, r.machines)}, nil
}

func (p *prober) noteFailure(via string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failures == nil {
		p.failures = make(map[string]error)
	}
	p.failures[via] = err
}

func (p *prober) askSelf(ctx context.Context) (*report, error) {
	if p.opt.ask.Details {
		return p.rt.reportOwnCensus(ctx, p.opt.ask)
	}
	machines, err := p.rt.describe(ctx, p.rt.Fleet.Names())
	return &report{machines: machines, detailed: true}, err
}

func (rt *Router) reportOwnCensus(ctx context.Context, ask session.MapArgs) (*report, error) {
	c, err := rt.takeCensus(ctx, ask)
	if err != nil {
		return nil, err
	}
	r := &report{detailed: true}
	c.fillReport(r)
	return r, nil
}

// askBelow asks for a census. An overlord that cannot take one sends pages of rows instead.
func (p *prober) askBelow(ctx context.Context, path delegation.Path) (*report, error) {
	if err := subquery.CheckDepth(len(path)); err != nil {
		return nil, err
	}

	r := &report{path: path, groups: make(map[string][]string), known: p.rt.recallNames(path.String())}
	ask := p.opt.ask
	ask.Path, ask.Census, ask.Known = path, true, r.known.digest
	err := p.askForPages(ctx, ask, func(page session.MapResult) error {
		if page.Census != nil && len(r.machines) > 0 {
			return call.Errorf(call.Invalid, "its response is malformed: it mixes two formats of the machine list")
		}
		if err := p.keepPage(path, r, page); err != nil || page.Census == nil {
			return err
		}
		return p.keepCensus(r, page)
	})
	return r, err
}

// askForPages passes each page of an answer to keep. It waits while bytes arrive, until the survey's end.
func (p *prober) askForPages(ctx context.Context, ask session.MapArgs, keep func(session.MapResult) error) error {
	ctx, cancel := context.WithDeadlineCause(ctx, p.end, subquery.ErrTooSlow(p.opt.total))
	defer cancel()
	ctx, stop := subquery.LimitSilence(ctx, p.opt.wait, call.Errorf(call.NoAnswer, "no answer within %s", p.opt.wait))
	defer stop()

	_, err := allPages(func(after string) (session.MapResult, error) {
		if err := p.spend(ask.Path[0], 0); err != nil {
			return session.MapResult{}, err
		}
		ask.After = after
		page, err := p.rt.mapFrom(ctx, ask)
		if err != nil {
			return page, err
		}
		return page, keep(page)
	})
	return err
}

// keepPage adds a page to a report, within the budget of its branch.
func (p *prober) keepPage(path delegation.Path, r *report, page session.MapResult) error {
	branch, size := path[0], len(path.String())*len(page.Machines) // each row of a list has the path
	for i := range page.Machines {
		m := &page.Machines[i]
		if size += machineSize(m); m.Name != strings.ToLower(m.Name) {
			return call.Errorf(call.Invalid, "its response is malformed: the name %.80q contains upper-case letters",
				m.Name)
		}
	}
	if r.problems == nil && page.Problems != nil {
		r.problems = limitProblems(page.Problems)
		size += len(r.problems) * maxProblemText
	}
	r.pending = cmp.Or(r.pending, page.Pending)
	r.machines, r.detailed = append(r.machines, page.Machines...), page.Detailed
	if err := p.spend(branch, size); err != nil || !p.opt.ask.Groups {
		return err
	}
	for group, folded := range page.Groups {
		members, err := target.Unfold(folded)
		if low, bad := target.GroupRef(group); bad != nil || low != group || err != nil {
			return call.Errorf(call.Invalid, "its response is malformed: invalid group %.80q", group)
		}
		if err := p.spend(branch, len(members)*(memberBytes+len(group))); err != nil {
			return err
		}
		for _, name := range members {
			r.groups[name] = append(r.groups[name], group)
		}
	}
	return nil
}

// spend counts bytes against a branch, and returns an error once it has sent too many.
func (p *prober) spend(branch string, n int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spent[branch] += n; p.spent[branch] > branchBytes {
		return call.Errorf(call.TooMany, "the responses from %s exceed the limit of %d MiB", branch, branchBytes>>20)
	}
	return nil
}

// newSurvey joins the overlords' answers and the directory.
func newSurvey(live delegation.Map, known *directory.Directory, reports map[string]*report) *survey {
	count := 0
	for _, r := range reports {
		count += len(r.machines)
	}
	s := &survey{
		tree: live, reports: reports, shared: make(map[string]bool),
		places: make(map[string][]place, count),
		spare:  make([]place, count),
	}
	for _, cut := range live.Cuts {
		s.shared[cut.Path[len(cut.Path)-1]] = true
	}
	s.addStation(&station{node: &s.tree.Self, report: reports[""]}, known)
	s.ix = s.tree.Index()
	return s
}

// addStation adds the machines below an overlord, at every level. It completes the survey's own copy of the tree.
func (s *survey) addStation(at *station, known *directory.Directory) {
	var said []session.MapMachine
	if at.report != nil {
		said = at.report.machines
	} else {
		claims, _ := known.ListClaims(at.via)
		for _, m := range claims {
			at.node.Below = append(at.node.Below, m.ToNode())
		}
	}

	index := 0 // Both lists are sorted, so one pass joins them.
	for i := range at.node.Below {
		n := &at.node.Below[i]
		for index < len(said) && said[index].Name < n.Name {
			index++
		}

		p := place{at: at, node: n, index: index}
		if index < len(said) && said[index].Name == n.Name {
			p.said = &said[index]
		}
		if p.rank() == 0 {
			at.connected++
		}
		s.addPlace(p)
		if !n.Overlord {
			continue
		}
		sub := &station{path: append(slices.Clone(at.path), n.Name), node: n, problem: at.problem}
		sub.via = sub.path.String()
		switch {
		case at.report == nil:
		case n.Problem != "":
			sub.problem = fmt.Sprintf("sub-overlord %s does not answer (%s)", n.Name, n.Problem)
		default:
			sub.report = s.reports[sub.via]
		}
		s.subs = append(s.subs, sub)
		s.addStation(sub, known)
	}
}

// addPlace keeps a place unless the same machine has a better one.
func (s *survey) addPlace(p place) {
	all := s.places[p.node.Name]
	if len(all) > 0 {
		s.shared[p.node.Name] = true
	} else if len(s.spare) > 0 {
		all, s.spare = s.spare[:0:1], s.spare[1:]
	}

	i := slices.IndexFunc(all, func(q place) bool {
		return p.node.Fingerprint == q.node.Fingerprint || p.node.Fingerprint == "" || q.node.Fingerprint == ""
	})
	switch {
	case i < 0:
		s.places[p.node.Name] = append(all, p)
	case cmp.Or(p.rank()-all[i].rank(), p.at.path.Compare(all[i].at.path)) < 0:
		all[i] = p
	}
}

// find returns what the report says of a machine, or nil. The report may be nil.
func (r *report) find(name string) *session.MapMachine {
	if i := r.indexOf(name); i >= 0 {
		return &r.machines[i]
	}
	return nil
}

// indexOf returns the index of a machine, or -1. The report may be nil.
func (r *report) indexOf(name string) int {
	if r == nil {
		return -1
	}
	i, ok := sort.Find(len(r.machines), func(i int) int { return strings.Compare(name, r.machines[i].Name) })
	if !ok {
		return -1
	}
	return i
}

// answered reports whether a first hop of a route can be asked: a sub-overlord that has just answered, or one of this
// overlord's own machines that has a session.
func (s *survey) answered(hop string) bool {
	n, ok := s.tree.Find(hop)
	return ok && n.Life == delegation.Alive && n.Problem == ""
}

// IsInTree reports whether a machine at any level has a name. It asks the sub-overlords.
func (rt *Router) IsInTree(ctx context.Context, name string) (bool, error) {
	s, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listWait})
	return err == nil && len(s.places[name]) > 0, err
}

package routes

import (
	"context"
	"crypto"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// answerPlainly serves the parent with all rows instead of a census.
func (s *site) answerPlainly(ctx context.Context, method string, args []byte) (any, error) {
	var in session.MapArgs
	if method == session.MethodMap && json.Unmarshal(args, &in) == nil {
		in.Census, in.Known, in.Names = false, nil, ""
		args = encoded(in)
	}
	return s.answer(ctx, method, args)
}

// randomTree has few names and keys, so that machines with two routes and conflicts are common.
type randomTree struct {
	t       *testing.T
	random  *rand.Rand
	top     *site
	keys    map[string]crypto.Signer
	isPlain atomic.Bool // isPlain makes all sub-overlords answer plainly.
}

func (r *randomTree) chance(percent int) bool { return r.random.IntN(100) < percent }

func (r *randomTree) keyOf(id string) crypto.Signer {
	if r.keys[id] == nil {
		r.keys[id] = must(pki.NewKey())
	}
	return r.keys[id]
}

func (r *randomTree) pickNames(percent int) (names []string) {
	for _, name := range strings.Fields("a1 a2 a3 a4 a10 b1 b2 b3 b4 b5 db web.example.org") {
		if r.chance(percent) {
			names = append(names, name)
		}
	}
	return names
}

func newRandomTree(t *testing.T, random *rand.Rand) *randomTree {
	t.Helper()
	r := &randomTree{t: t, random: random, keys: make(map[string]crypto.Signer)}
	r.top = r.newSite("top")
	mid, side, low := r.newSite("mid"), r.newSite("side"), r.newSite("low")
	r.link(r.top, mid)
	r.link(r.top, side)
	r.link(mid, low)
	if r.chance(40) {
		r.link(side, low)
	}
	must(mid.summary()) // A running overlord surveys its branch by itself.
	must(side.summary())

	if r.chance(80) {
		for _, via := range []string{"mid", "side"} { // A silent one keeps this word.
			r.top.remember(via, append(r.pickNames(30), "gone")...)
		}
	}
	return r
}

func (r *randomTree) link(above, below *site) {
	name, isAlwaysPlain := below.Config.Name, r.chance(15)
	if r.chance(12) {
		above.Fleet.EnrolledSub(name)
		return
	}
	answer := func(ctx context.Context, method string, args []byte) (any, error) {
		if isAlwaysPlain || r.isPlain.Load() {
			return below.answerPlainly(ctx, method, args)
		}
		return below.answer(ctx, method, args)
	}
	above.joinPeer(name, peer{key: r.keyOf(name), version: "1.0", sub: answer})
	check(r.t, above.Storage.Arrived(r.t.Context(), above.Fleet.Session(name)))
}

func (r *randomTree) newSite(name string) *site {
	s, ctx := newSite(r.t, name), r.t.Context()
	names := r.pickNames(35)
	for _, overlord := range []string{name, "top"} { // These are the agent on its host, and a cycle.
		if r.chance(20) && !slices.Contains(names, overlord) {
			names = append(names, overlord)
		}
	}
	for _, machine := range names {
		r.addMachine(s, machine)
	}

	coretest.SetGroup(r.t, s.Core, "all", r.pickNames(50)...)
	coretest.SetGroup(r.t, s.Core, "at-"+name, r.pickNames(50)...)
	labels := storage.LabelChange{Machines: append(r.pickNames(15), "none"), Set: label.Set{"of_" + name: "x"}}
	must(s.Storage.ChangeLabels(ctx, "test", []storage.LabelChange{labels}, false))
	period := must(maintenance.Begin(time.Now(), time.Hour, "alice", name))
	must(s.Storage.BeginMaintenance(ctx, "test", append(r.pickNames(15), "none"), period))
	if name != "top" && r.chance(12) {
		s.Storage.Hold(ctx, "a test")
	}
	return s
}

func (r *randomTree) addMachine(s *site, name string) {
	key := fmt.Sprint(name, "-", r.chance(15))
	coretest.PutCert(r.t, s.Core, "minion/"+name, key, -time.Hour, 0, "")
	if s.Fleet.Enrolled(name); r.chance(15) {
		return
	}

	s.joinPeer(name, peer{key: r.keyOf(key), version: fmt.Sprint("1.", r.random.IntN(3))})
	link := s.Fleet.Session(name)
	check(r.t, s.Storage.Arrived(r.t.Context(), link))
	check(r.t, s.Storage.PutFacts(r.t.Context(), name, encoded(map[string]string{"os": s.Config.Name})))
	if r.chance(15) {
		s.Fleet.SetRefusal(link, "", session.CheckpointResult{Refuses: "its disk is full"}, time.Now())
	}
	if r.chance(15) {
		s.Fleet.AddTwin(name, "key", "it is cloned")
	}
	if r.chance(25) {
		s.Fleet.Leave(link, time.Now(), "stopped")
	}
}

// views are all that commands and the console make of a tree.
type views struct {
	Status      document.Status
	Summary     *apipb.TreeSummary
	Outline     []string
	LabelPaths  []string
	OwnVersions []document.Version
	Lists       []*apipb.TreeMinionsResponse
}

func (v *views) addOutline(rows *apipb.TreeMinionsResponse) {
	v.Status.ReplaceMapNotices(rows.Summary)
	for _, m := range machinelist.OfTree(rows) {
		v.Outline = append(v.Outline,
			fmt.Sprintln(m.Name, m.Via, m.State(), m.Version, m.Overlord, m.Groups, m.Maintenance != nil))
	}
	slices.Sort(v.Outline)
}

func (v *views) addLists(ctx context.Context, top *site) {
	for _, expr := range []string{"a1", "b*,db", "mid,low,top,none", "@all"} {
		ask := &apipb.TreeMinionsRequest{Minions: &apipb.MinionsRequest{Target: expr, Facts: true}, Groups: true}
		v.Lists = append(v.Lists, must(top.Minions(ctx, ask)))
	}
}

func (r *randomTree) viewByRows(ctx context.Context) (v views) {
	r.isPlain.Store(true)
	defer r.isPlain.Store(false)
	view := caller.ViewOf(ctx)
	rows := must(r.top.Minions(ctx, &apipb.TreeMinionsRequest{Groups: true}))
	v.addOutline(rows)
	v.Status.CountTree(rows)
	isHidden := func(m machinelist.Machine) bool { return !view.Has(policy.Facts, m.Name) }
	v.LabelPaths = machinelist.LabelPaths(slices.DeleteFunc(machinelist.OfTree(rows), isHidden))

	v.Summary = must(r.top.Summary(ctx, new(apipb.TreeSummaryRequest)))
	if v.Summary.Conflicts != rows.Summary.Conflicts { // Only the summary reads the keys of all own machines.
		r.t.Errorf("the list has the conflicts %q, and the summary %q", rows.Summary.Conflicts, v.Summary.Conflicts)
	}
	own := view.Select(policy.Names, r.top.Fleet.Names())
	v.OwnVersions = document.VersionsOf(must(r.top.Machines(ctx, own, false, false)))
	v.addLists(ctx, r.top)
	return v
}

func (r *randomTree) viewByCensus(ctx context.Context) (v views) {
	whole := must(r.top.CountMachines(ctx, &apipb.CensusRequest{Delegate: new(true), Groups: true}))
	v.addOutline(machinelist.ExpandCensus(whole))
	if !v.Status.CountCensus(whole) {
		r.t.Error("the census cannot be counted")
	}
	for _, key := range whole.LabelKeys {
		v.LabelPaths = append(v.LabelPaths, label.Prefix+key)
	}

	own := machinelist.ExpandCensus(must(r.top.CountMachines(ctx, &apipb.CensusRequest{Delegate: new(false)})))
	var machines []*apipb.Minion
	for _, row := range own.Minions {
		machines = append(machines, row.Minion)
	}
	v.Summary, v.OwnVersions = own.Summary, document.VersionsOf(machines)
	v.addLists(ctx, r.top)
	return v
}

type fixedRights struct{ policy *policy.Policy }

func (r fixedRights) Policy() *policy.Policy { return r.policy }

func TestCensusShowsWhatAllRowsShow(t *testing.T) {
	t.Parallel()
	const lines = `[{operators: ann, read: facts, targets: "a*"}, {operators: ann, methods: "test.*", targets: "b*"}]`
	ann := caller.Caller{
		Identity: pki.Identity{Role: pki.Operator, Name: "ann"}, Rights: fixedRights{must(policy.Parse([]byte(lines)))},
	}
	seed := night.Seed(t)
	for round := range night.Or[uint64](5, 60) {
		synctest.Test(t, func(t *testing.T) {
			r := newRandomTree(t, rand.New(rand.NewPCG(seed, round)))
			callers := map[string]context.Context{"root": t.Context(), "ann": caller.With(t.Context(), ann)}
			for who, ctx := range callers {
				if diff := cmp.Diff(r.viewByRows(ctx), r.viewByCensus(ctx), protocmp.Transform()); diff != "" {
					t.Errorf("round %d, as %s (-rows +census):\n%s", round, who, diff)
				}
			}
		})
	}
}

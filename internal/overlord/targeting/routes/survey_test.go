package routes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/store/faulttest"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// mixedTree returns a tree with a sub-overlord of each kind: mid works and has low below it, low and old cannot read
// their stores, dead is away, and bare has never answered. Two machines have the name twin.
func mixedTree(t *testing.T) (top, mid *site) {
	t.Helper()
	top, mid = newSite(t, "top"), newSite(t, "mid")
	top.join("a1", nil, nil)
	top.Fleet.Enrolled("a2")
	top.join("mid", mid.answer, nil)
	top.join("old", answerBriefly(
		session.MapMachine{Name: "o1", Alive: true}, session.MapMachine{Name: "o2", Problem: "stopped"},
		session.MapMachine{Name: "old"}, session.MapMachine{Name: "twin", Alive: true, Fingerprint: "sha256:other"},
	), nil)
	top.Fleet.EnrolledSub("dead")
	top.remember("dead", "d1")
	top.Fleet.EnrolledSub("bare")
	mid.join("b1", nil, nil)
	mid.join("twin", nil, nil)
	mid.join("low", answerBriefly(session.MapMachine{Name: "c1", Alive: true}), nil)
	coretest.WriteFile(t, top.Core, fileMap, "{a1, a2, bare, gone, dead: {d1}, mid: {b1, low}, old: {o1, o2, c1}}")
	return top, mid
}

const neverSeen = "not connected since it enrolled"

func TestListHasTheMachinesOfEveryLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := mixedTree(t)
		coretest.SetGroup(t, top.Core, "site", "a1", "b1")
		coretest.SetGroup(t, mid.Core, "rack", "b1", "c1", "a1")
		coretest.AddMachine(t, mid.Core, "b1", `{"os":"debian"}`)
		mid.Fleet.AddTwin("b1", "key", "it is cloned")
		must(mid.summary()) // A running overlord surveys its branch by itself.
		got := must(top.list(&apipb.MinionsRequest{Target: "a1,a2,b1,c1,d1,old,twin", Facts: true}))
		var rows []string
		for _, r := range got.Minions {
			m := r.Minion
			row := fmt.Sprintf("%s/%s %v %v %s: %s", r.Via, m.Name, m.Connected, r.Groups, m.Facts, m.Problem)
			rows = append(rows, row)
		}
		wantLines(t, "rows", rows,
			"/a1 true [site] : ",
			"/a2 false [] : "+neverSeen,
			`mid/b1 true [rack site] {"os":"debian"}: it is cloned`,
			"mid/low/c1 true [rack] : ",
			"dead/d1 false [] : sub-overlord dead does not answer ("+neverSeen+")",
			"/old true [] : the agent on its host is offline",
			"mid/twin true [] : "+detailClash,
			"old/twin true [] : "+detailClash)
		rows = nil
		for _, o := range got.Summary.Overlords {
			rows = append(rows, fmt.Sprintf("%s %d/%d brief=%v", o.Path, o.Connected, o.Machines, o.Brief))
		}
		wantLines(t, "overlords", rows, "bare 0/0 brief=false", "dead 0/1 brief=false", "mid 3/3 brief=false",
			"mid/low 1/1 brief=true", "old 2/3 brief=true")
	})
}

func noticeLines(notices []*apipb.Notice) (out []string) {
	for _, n := range notices {
		text, _, _ := strings.Cut(n.Text, ";")
		out = append(out, n.Level+": "+text)
	}
	return out
}

func TestNoticesNameConflictsButNoStaleMap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, _ := mixedTree(t)
		const clash = ": 1 name cannot be routed, because machines with different keys share it"
		wantLines(t, "the summary", noticeLines(must(top.summary()).Notices), apipb.NoticeWarning+clash+": twin")

		check(t, top.CheckMap(t.Context()))
		wantLines(t, "the status", noticeLines(top.Notices()), apipb.NoticeWarning+clash)
	})
}

func TestOverlordWithoutTreeAndMapHasNothingToSurvey(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	s.Fleet.Enrolled("a1")
	s.faults.FailAll("routes.(*Router).describe")
	if got, err := s.summary(); err != nil || len(got.Notices) != 0 || s.CheckMap(t.Context()) != nil {
		t.Errorf("Summary = %v, %v; want nothing, without the store", got, err)
	}
	s.faults.Mend()
	s.Fleet.EnrolledSub("mid")
	wantLines(t, "with a sub-overlord", noticeLines(must(s.summary()).Notices))
}

func pong(name, via string, code call.Code, detail string) string {
	return fmt.Sprintf("%s via %q: %v %s", name, via, code, detail)
}

func pongLines(e *apipb.PingEvent) (out []string) {
	for _, p := range e.Pongs {
		out = append(out, pong(p.Machine, p.Via, call.Code(p.Code), p.Detail))
	}
	slices.Sort(out)
	return out
}

func TestPingReachesEveryLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := mixedTree(t)
		mid.join("hung", nil, t.Context().Done())
		coretest.SetGroup(t, top.Core, "site", "a1")
		top.fetchRecords()
		got := must(top.ping(&apipb.PingRequest{Target: "@site,a2,b1,c1,d1,hung,o2,site,twin"}))
		wantLines(t, "pongs", pongLines(got),
			pong("a1", "", call.OK, ""),
			pong("a2", "", call.NoSession, neverSeen),
			pong("b1", "mid", call.OK, ""),
			pong("c1", "mid/low", call.OK, ""),
			pong("d1", "dead", call.NoSession, "sub-overlord dead does not answer ("+neverSeen+")"),
			pong("hung", "mid", call.NoAnswer, "no answer within 5s, at mid"),
			pong("o1", "old", call.NoSession, "its sub-overlord did not say whether the target includes it"),
			pong("o2", "old", call.NoSession, "stopped, at old"),
			pong("site", "", call.UnknownName, "it is a group; did you mean @site?"),
			pong("twin", "", call.UnknownName, detailClash+"; see: dominion machines"))
		wantLines(t, "hints", got.Hints,
			"dead,low,old did not report the members of its groups: machines may be missing",
			"no answer from bare, and the machines below are unknown, so some may be missing")

		// A machine that hangs must not cost the answers of the others when the parent has little time.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		out, err := mid.PingBelow(ctx, encoded(session.PingsArgs{Names: []string{"hung", "b1"}, TimeoutMs: 60_000}))
		if err != nil || call.Code(out.Pongs[0].Code) != call.NoAnswer || out.Pongs[1].Code != 0 {
			t.Errorf("PingBelow = %+v, %v; want no answer and an answer", out, err)
		}
	})
}

func TestConditionIsJudgedWhereTheFactsAre(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := mixedTree(t)
		coretest.AddMachine(t, top.Core, "a1", `{"os":"alpine"}`)
		coretest.AddMachine(t, top.Core, "a2", `{"os":"debian"}`)
		coretest.AddMachine(t, mid.Core, "b1", `{"os":"debian"}`)
		req := &apipb.ResolveRequest{Target: "a1,a2,b1,c1,d1,twin", Where: `facts.os == "debian"`}
		got := must(top.Resolve(t.Context(), req))
		if got.Names != "a2,b1" || got.Unjudged != "c1,d1,twin" || got.Conflicts != "" {
			t.Errorf("Resolve = %v; want a2 and b1, and c1, d1 and twin unjudged", got)
		}
		top.setLiveGroup("ones", "?1", "")
		if got := must(top.byMap("@ones", "")); got.Names != "a1,b1,c1,d1,o1" {
			t.Errorf("a live group has %s; want the machines of the whole map", got.Names)
		}
	})
}

// While a sub-overlord is away, only its last word says which key a name had there.
func TestConflictIsRememberedBehindASilentOverlord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top := newSite(t, "top")
		top.join("mid", answerBriefly(
			session.MapMachine{Name: "moved", Alive: true, Fingerprint: "sha256:new"},
			session.MapMachine{Name: "twin", Alive: true, Fingerprint: "sha256:1"},
		), nil)
		top.Fleet.EnrolledSub("dead")
		last := directory.Site{
			Via: "dead", Machines: nameset.Of("moved", "twin"), Keys: map[string]string{"twin": "sha256:2"},
		}
		top.Directory.SetSites([]directory.Site{last}, time.Now(), nil)
		if got := must(top.summary()); got.Conflicts != "twin" {
			t.Errorf("conflicts %q; want only twin", got.Conflicts)
		}
		rows := must(top.list(&apipb.MinionsRequest{Target: "moved"})).Minions
		if len(rows) != 1 || rows[0].Via != "mid" {
			t.Errorf("rows %v; want the machine once, where it is now", rows)
		}
	})
}

func TestTreeRefusesABadSelection(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	for _, tt := range []struct{ target, where, want string }{
		{"web[", "", "web["},
		{"*", `"no such" in groups`, "a space"},
		{"@none", "", `group "none" not found`},
		{"*", `"none" in groups`, `unknown group "none"`},
	} {
		coretest.WriteFile(t, s.Core, fileMap, "{a1}")
		req := &apipb.ResolveRequest{Target: tt.target, Where: tt.where}
		wantCode(t, errOf(s.Resolve(t.Context(), req)), call.Invalid, tt.want)
		wantCode(t, errOf(s.ResolveByMap(t.Context(), req)), call.Invalid, tt.want)
		wantCode(t, errOf(s.list(&apipb.MinionsRequest{Target: tt.target, Where: tt.where})), call.Invalid, tt.want)
	}
}

func TestFaultOfTheStoreIsNoShortList(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t, "top"), t.Context()
	s.Fleet.Enrolled("a1")
	s.Fleet.EnrolledSub("mid")
	s.setLiveGroup("debian", "*", `facts.os == "debian"`)
	coretest.WriteFile(t, s.Core, fileMap, "{a1}")
	page := func() (session.MapResult, error) {
		return s.MapBelow(ctx, encoded(session.MapArgs{Details: true, Groups: true}))
	}
	problem := func(where string) error {
		got := must(s.targets.GroupsBelow(ctx, encoded(session.GroupsArgs{Where: where})))
		return fmt.Errorf("problem: %s", got.Match.Problem)
	}
	fails := func(errs ...error) {
		t.Helper()
		for i, err := range errs {
			if err == nil || !strings.Contains(err.Error(), faulttest.Text) {
				t.Errorf("request %d: %v; want the fault", i+1, err)
			}
		}
	}
	s.faults.FailAll("routes.(*Router).describe")
	fails(errOf(page()), errOf(s.summary()), errOf(s.list(nil)), errOf(s.ping(&apipb.PingRequest{Target: "*"})))
	s.faults.FailAll("storage.(*Storage).Minions")
	fails(errOf(s.list(nil)))
	if got, err := page(); err != nil || got.Detailed || len(got.Machines) != 2 {
		t.Errorf("a page without the machines' rows: %+v, %v; want names and states", got, err)
	}
	s.faults.FailAll("targets.(*Resolver).evaluateGroup")
	fails(errOf(page()), errOf(s.list(nil)), errOf(s.byMap("@debian", "")), problem(`"debian" in groups`))
	s.faults.FailAll("targets.(*selector).makeQuestion")
	fails(errOf(s.byMap("*", `"debian" in groups`)))
	s.faults.FailAll("targets.(*Resolver).Judge")
	fails(errOf(s.byMap("*", `facts.os == "a"`)), problem(`facts.os == "a"`))
}

func TestSurveyLeavesABranchThatIsTooDeepOrTooLarge(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	p := &prober{rt: s.Router, end: time.Now(), spent: map[string]int{"large": branchBytes + 1}}
	deep := slices.Repeat(delegation.Path{"mid"}, call.MaxHops+1)
	wantCode(t, errOf(s.Probe(t.Context(), deep)), call.TooMany, "behind more than")
	wantCode(t, errOf(p.probe(t.Context(), deep)), call.TooMany, "behind more than")
	wantCode(t, errOf(p.probe(t.Context(), delegation.Path{"large", "low"})), call.TooMany, "the responses from large")
}

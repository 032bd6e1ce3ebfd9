package routes

import (
	"context"
	"encoding/binary"
	"encoding/json"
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
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func listNumbered(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("a%04d", i))
	}
	return names
}

// listUnfoldable returns sorted names without digits.
func listUnfoldable(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%c%c%c.example.org", 'a'+i/676, 'a'+i/26%26, 'a'+i%26))
	}
	return names
}

func (s *site) joinSub(name string, answer answerer) *uplink {
	s.t.Helper()
	return s.joinPeer(name, peer{key: must(pki.NewKey()), sub: answer})
}

func (s *site) countTree() *apipb.Census {
	return must(s.CountMachines(s.t.Context(), &apipb.CensusRequest{Delegate: new(true)}))
}

func (l *uplink) countBytes(work func()) int64 {
	before := l.bytes.Load()
	work()
	return l.bytes.Load() - before
}

func TestCountsAndOneRowCostTheSameFromALargerSite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := newSite(t, "top"), newSite(t, "mid")
		link := top.joinSub("mid", mid.answer)
		for _, names := range [][]string{listNumbered(200), listNumbered(1600), listUnfoldable(1600)} {
			mid.Fleet.Load(names, nil)
			if first := link.countBytes(func() { top.countTree() }); first > 1500 && names[0] == "a0000" {
				t.Errorf("the first census of %d numbered machines has %d bytes", len(names), first)
			}

			top.fetchRecords()
			for what, work := range map[string]func() bool{
				"the summary": func() bool { return must(top.summary()).Below == uint64(len(names)) },
				"the census":  func() bool { return top.countTree().Summary.Below == uint64(len(names)) },
				"one row": func() bool {
					rows := must(top.list(&apipb.MinionsRequest{Target: names[7]})).Minions
					return len(rows) == 1 && rows[0].Minion.Problem != ""
				},
			} {
				var isRight bool
				if size := link.countBytes(func() { isRight = work() }); size > 1500 || !isRight {
					t.Errorf("%s among %d: %d bytes, right: %t; want at most 1,500", what, len(names), size, isRight)
				}
			}
		}
	})
}

func TestPageCostsTheSameInALargerSite(t *testing.T) {
	s, ctx := newSite(t, "mid"), t.Context()
	facts := encoded(map[string]string{"os": strings.Repeat("x", 2000)})
	countAllocations := func(machines, stored int) float64 {
		names := listNumbered(machines)
		s.Fleet.Load(names, nil)
		check(t, s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
			for _, name := range names[stored:] {
				if err := tx.PutMinion(ctx, store.Minion{Name: name, Facts: facts}); err != nil {
					return err
				}
			}
			return nil
		}))
		return testing.AllocsPerRun(1, func() {
			if page := must(s.mapPage(ctx, session.MapArgs{Details: true, Facts: true})); !page.More {
				t.Errorf("the page has all %d machines", machines)
			}
		})
	}
	if small, large := countAllocations(pageStep, 0), countAllocations(2*pageStep, pageStep); large > 1.1*small {
		t.Errorf("a page takes %.0f allocations, and %.0f in a site of twice the size", small, large)
	}
}

// thinRate lets the rows of thinSite take longer than listWait.
const thinRate, thinSite = 15_000, 1000

func TestSiteThatIsSendingIsNotUnreachable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid, low := newSite(t, "top"), newSite(t, "mid"), newSite(t, "low")
		low.Fleet.Load(listUnfoldable(thinSite), nil)
		coretest.SetGroup(t, low.Core, "all", listUnfoldable(thinSite)...)
		top.joinSub("mid", mid.answer)
		link := mid.joinSub("low", low.answerPlainly)
		slowly := func(what string, rate int64, isComplete func() bool) {
			link.perSecond.Store(rate)
			if began := time.Now(); !isComplete() || time.Since(began) <= listWait {
				t.Errorf("%s is incomplete, or took only %s", what, time.Since(began))
			}
		}

		for _, s := range []*site{mid, top} {
			slowly("the census at "+s.Config.Name, thinRate, func() bool {
				overlords := s.countTree().Summary.Overlords
				return overlords[len(overlords)-1].Machines == thinSite
			})
		}
		slowly("the map", thinRate/2, func() bool {
			m := must(delegation.Build(t.Context(), limitProbeSilence(top.Probe, listWait), delegation.Options{}))
			return m.Count().Machines == thinSite+2
		})
		link.perSecond.Store(0)
		top.fetchRecords()
		slowly("the group", thinRate/8, func() bool {
			got, err := top.byMap("@all", "")
			return err == nil && got.Count == thinSite && got.Silent == ""
		})
	})
}

func TestSiteThatSendsForTooLongIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := newSite(t, "top"), newSite(t, "mid")
		mid.Fleet.Load(listNumbered(thinSite), nil)
		links := []*uplink{top.joinSub("mid", mid.answer), top.joinSub("old", mid.answerPlainly)}
		for _, link := range links {
			link.perSecond.Store(thinRate / 10)
		}

		began := time.Now()
		got := must(top.list(nil))
		const late = "no complete answer within 20s"
		isOnTime := time.Since(began).Truncate(time.Second) == listTotal // The question for the records follows.
		if old := got.Summary.Overlords[1]; !strings.Contains(old.Problem, late) || !isOnTime {
			t.Errorf("after %s, the overlord without a census is %v", time.Since(began), old)
		}
		if row := got.Minions[0]; row.Unreachable || row.Via != "mid" || !strings.Contains(row.Minion.Problem, late) {
			t.Errorf("the row is %v; want the state of the census, and why it has no details", row)
		}
		for _, link := range links {
			link.perSecond.Store(0)
		}
		time.Sleep(time.Minute) // The last slow piece is written.
	})
}

func TestBadCensusSpoilsOnlyItsBranch(t *testing.T) {
	t.Parallel()
	one := []session.MapClass{{Alive: true}}
	counted := func(names string, runs ...byte) session.MapResult {
		return session.MapResult{Census: &session.MapCensus{Names: names, Classes: one, Runs: runs}}
	}
	huge := counted("x[1-100000]"+strings.Repeat("."+strings.Repeat("x", 60), 4), binary.AppendUvarint(nil, 99_999)...)
	twice := counted("x", 0)
	twice.Machines = []session.MapMachine{{Name: "x"}}
	badKey := session.MapResult{Machines: []session.MapMachine{{Name: "x", Fingerprint: "\x1b[2J"}}}
	synctest.Test(t, func(t *testing.T) {
		top := newSite(t, "top")
		top.join("a1", nil, nil)
		var census session.MapResult
		top.joinSub("mid", func(_ context.Context, _ string, args []byte) (any, error) {
			if strings.Contains(string(args), "census") {
				return census, nil
			}
			return badKey, nil
		})

		for _, tt := range []struct {
			census session.MapResult
			want   string
		}{
			{counted("x[", 0), "cannot be expanded"},
			{counted("x,y", 0), "exactly one category"},
			{counted("x", 1), "exactly one category"},
			{twice, "twice"},
			{huge, "limit of 32 MiB"},
			{counted("a1", 0), "does not answer"}, // The key of a name that occurs twice is missing.
			{counted("x", 0), "invalid key fingerprint"},
		} {
			census = tt.census
			got := must(top.list(nil))
			last := got.Minions[len(got.Minions)-1].Minion
			problems := got.Summary.Overlords[0].Problem + last.Problem
			if !got.Minions[0].Minion.Connected || !strings.Contains(problems, tt.want) || len(last.Fingerprint) == 4 {
				t.Errorf("%.60s: %v, %v; want %q", tt.census.Census.Names, got.Summary, last, tt.want)
			}
		}
	})
}

func TestCensusThatIsTooLargeBecomesPages(t *testing.T) {
	t.Parallel()
	s, names := newSite(t, "mid"), listUnfoldable(9000)
	for i := range names {
		names[i] += strings.Repeat("."+strings.Repeat("x", 57), 4)
	}
	s.Fleet.Load(names, nil)
	if page := must(s.mapPage(t.Context(), session.MapArgs{Census: true})); page.Census != nil || !page.More {
		t.Errorf("the answer has %d rows, and a census: %t", len(page.Machines), page.Census != nil)
	}
	for _, asked := range []string{"a[", strings.Repeat("a", maxAskedNames+1)} {
		wantCode(t, errOf(s.MapBelow(t.Context(), encoded(session.MapArgs{Names: asked}))), call.Invalid, "names")
	}
}

func FuzzCensus(f *testing.F) {
	f.Add([]byte(`{"machines":[{"name":"b"}],"census":{"names":"a,c[1,2]","classes":[{},{}],"runs":"AgE="}}`))
	f.Add([]byte(`{"census":{"known":true,"classes":[{"label_keys":["rack"]}],"runs":"AQ=="}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var page session.MapResult
		if json.Unmarshal(b, &page) != nil || page.Census == nil {
			return
		}
		c, err := decodeCensus(page, []string{"k1", "k2"})
		if err != nil {
			wantCode(t, err, call.Invalid, "its list of machines is malformed")
			return
		}

		r := &report{detailed: true}
		c.fillReport(r)
		again, err := decodeCensus(session.MapResult{Census: c.encode(nil)}, nil)
		if err != nil || !slices.Equal(again.names, c.names) || !slices.Equal(again.classOf, c.classOf) ||
			len(r.machines) != len(c.names)+len(page.Machines) {
			t.Fatalf("%+v is read again as %+v, %v", c, again, err)
		}
	})
}

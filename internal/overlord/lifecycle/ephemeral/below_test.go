package ephemeral

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// reporter is a sub-overlord of a scene.
type reporter struct {
	s       *scene
	session *session.Session
	told    map[string]session.EphemeralMachine
}

func (s *scene) addSub(name string) *reporter {
	s.Fleet.EnrolledSub(name)
	near, _ := sessiontest.Link(s.t, "overlord/"+name, new(fleetpb.Hello), nil)
	return &reporter{s: s, session: near}
}

// tell reports machines that have enrolled at one time.
func (r *reporter) tell(since time.Time, names ...string) {
	r.s.t.Helper()
	now := make(map[string]session.EphemeralMachine)
	for _, name := range names {
		now[name] = session.EphemeralMachine{Name: name, AfterMs: 60_000, SinceMs: since.UnixMilli(), IsSuccessor: true}
	}
	for _, page := range listChanges(r.told, now) {
		if size := len(must(json.Marshal(page))); size > call.MaxArgs {
			r.s.t.Fatalf("a page has %d bytes", size)
		}
		must(r.s.receive(r.s.t.Context(), r.session, page))
	}
	r.told = now
}

func (s *scene) setLabel(names ...string) {
	change := storage.LabelChange{Machines: names, Set: label.Set{"rack": "7"}}
	must(s.Storage.ChangeLabels(s.t.Context(), "operator/root", []storage.LabelChange{change}, false))
}

func (s *scene) wantLabelled(want string) {
	s.t.Helper()
	if got := strings.Join(s.Storage.Labels.Machines(), " "); got != want {
		s.t.Errorf("these have labels: %q; want %q", got, want)
	}
}

func TestParentNoticesWhatChangedWhileItWasDown(t *testing.T) {
	inScene(t, func(s *scene) {
		sub, began := s.addSub("low"), time.Now()
		sub.tell(began, "gone", "reused", "stays")
		s.setLabel("gone", "reused", "stays")

		s.check(s.Directory.Load(s.t.Context()))
		whole := maps.Clone(sub.told)
		delete(whole, "gone")
		whole["reused"] = session.EphemeralMachine{Name: "reused", AfterMs: 60_000, SinceMs: began.UnixMilli() + 1}
		must(s.receive(s.t.Context(), sub.session, listChanges(nil, whole)[0]))
		s.wantLabelled("gone stays")
		if s.IsEphemeral("gone") || !s.IsEphemeral("reused") {
			s.t.Error("the parent's list is not that of the sub-overlord")
		}

		s.Fleet.Forget("low")
		s.check(s.Directory.Settle(s.t.Context(), time.Now().Add(storage.RetiredKept-time.Hour)))
		s.wantLabelled("gone stays")
		s.check(s.Directory.Load(s.t.Context()))
		s.check(s.Directory.Settle(s.t.Context(), time.Now().Add(storage.RetiredKept+time.Hour)))
		s.wantLabelled("")
	})
}

func TestLongListArrivesInPages(t *testing.T) {
	inScene(t, func(s *scene) {
		var names []string
		for i := range 4000 {
			names = append(names, fmt.Sprintf("i-%060d", i))
		}
		sub := s.addSub("low")
		sub.tell(time.Now(), "former")
		sub.told = nil
		sub.tell(time.Now(), names...)
		if places := s.Directory.Now().ListBelow("low").List(); len(places) != len(names) || s.IsEphemeral("former") {
			s.t.Errorf("the parent has %d machines; want the %d of the list", len(places), len(names))
		}
	})
}

func TestSubOverlordCannotClaimTheMachinesOfOthers(t *testing.T) {
	inScene(t, func(s *scene) {
		s.Fleet.Enrolled("own")
		honest, hostile := s.addSub("honest"), s.addSub("hostile")
		s.Directory.SetSites([]directory.Site{{Via: "honest", Machines: nameset.Of("mapped")}}, time.Now(), nil)
		honest.tell(time.Now(), "e1", "plain")
		s.setLabel("e1", "mapped", "own")

		hostile.tell(time.Now(), "e1", "mapped", "own", "plain")
		if d := s.Directory.Now(); d.ListRefused().String() != "e1,mapped,own" || d.Conflicts.String() != "plain" {
			s.t.Errorf("%s are refused, and %s in conflict; want only plain in conflict", d.ListRefused(), d.Conflicts)
		}
		hostile.tell(time.Now())
		s.wantLabelled("e1 mapped own")
		if m := s.Directory.FindEphemeral("plain"); m.Via != "honest" {
			s.t.Errorf("plain is below %s; want it below honest again", m.Via)
		}

		machine, _ := sessiontest.Link(s.t, "minion/own", new(fleetpb.Hello), nil)
		if _, err := s.receive(s.t.Context(), machine, session.EphemeralArgs{}); call.CodeOf(err) != call.Denied {
			s.t.Errorf("the report of a machine: %v; want it denied", err)
		}
	})
}

// An order can miss the retirement: it may wait for an approval, or the overlord may crash at that moment.
func TestSuccessorGetsNoOrderThatIsOlder(t *testing.T) {
	inScene(t, func(s *scene) {
		enrolled := time.Now()
		s.addSub("low").tell(enrolled, "e1")
		j := recheck.New(s.access)
		for signed, want := range map[time.Duration]*call.Error{-time.Second: recheck.ErrSuccessor, time.Second: nil} {
			w := &recheck.Work{Kind: recheck.WaitingCall, Machines: []string{"e1"}, Signed: enrolled.Add(signed)}
			if got := j.Why(w, "e1"); got != want {
				s.t.Errorf("an order from %s after the enrolment: %v; want %v", signed, got, want)
			}
		}
	})
}

func FuzzReportOfEphemeralMachines(f *testing.F) {
	f.Add([]byte(`{"first":true,"machines":[{"name":"e1","via":"rack1","after_ms":10000,"since_ms":1}],"gone":["../x"]}`))
	f.Add([]byte(`{"machines":[{"name":"e1","via":"../other","after_ms":10000}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var page session.EphemeralArgs
		if json.Unmarshal(text, &page) != nil {
			return
		}
		put, keys, err := checkPage("low", page)
		if err != nil && call.CodeOf(err) != call.Invalid {
			t.Fatalf("the error is %v", err)
		}
		for _, m := range put {
			keys = append(keys, m.Path())
		}
		for _, key := range keys {
			if !strings.HasPrefix(key, "low/") {
				t.Fatalf("the sub-overlord low speaks of %q", key)
			}
		}
	})
}

package rosterapprovals

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

const rosterEvent = "overlord-roster"

func TestEventStaysOpenWhileItsMachineIsOffline(t *testing.T) {
	for want, state := range map[string]roster.State{
		"the roster does not protect db1;":   {},
		"db1 cannot use or store the roster": {Problem: "its roster is damaged"},
		"the roster version used by db1;":    {Serial: 7, Digest: roster.DigestOf(nil)},
	} {
		t.Run(want, func(t *testing.T) {
			onSite(t, func(_ *testing.T, s *site) {
				v := s.begin(openLine)
				s.pass(time.Second)
				s.wantEvent("before any machine was seen", rosterEvent, "")
				s.join("db1", state)
				s.pass(time.Second)
				s.wantEvent("while it is connected", rosterEvent, want)

				s.leave("db1")
				s.pass(time.Second)
				s.wantEvent("while it is offline", rosterEvent, want)
				s.restart()
				s.pass(time.Second)
				s.wantEvent("after a restart", rosterEvent, want)

				s.join("db1", stateOf(v))
				s.pass(time.Second)
				s.wantEvent("when it is back with the roster", rosterEvent, "")
				s.leave("db1")
				s.restart()
				s.pass(time.Second)
				s.wantEvent("when it is offline with the roster", rosterEvent, "")
			})
		})
	}
}

func TestEventOfAnOfflineMachineClosesWithItsCause(t *testing.T) {
	for name, fix := range map[string]func(s *site){
		"it is removed": func(s *site) { s.Fleet.Forget("db1") },
		"it is exempt":  func(s *site) { s.change("exempt", "db1") },
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(_ *testing.T, s *site) {
				s.begin(openLine)
				s.join("db1", roster.State{})
				s.pass(time.Second)
				s.leave("db1")
				s.pass(time.Second)
				s.wantEvent("before", rosterEvent, "does not protect db1")

				fix(s)
				s.pass(time.Second)
				s.wantEvent("afterwards", rosterEvent, "")
			})
		})
	}
}

func TestNoRosterRaisesNoNotice(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.join("db1", roster.State{})
		if notices := s.Notices(); len(notices) > 0 {
			t.Error(notices)
		}
	})
}

func TestRosterForAnotherRootKeyIsAProblem(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.must(s.propose("alice", rt.First(roster.DigestOf(nil), openLine)))
		s.pass(time.Second)
		s.wantEvent("under another root", rosterEvent, "does not name this overlord's root key")
	})
}

func TestRemovedOperatorsKeyIsReportedUntilItIsGone(t *testing.T) {
	for name, fix := range map[string]func(s *site){
		"a version replaces the key": func(s *site) { s.replace(rt.KeyOf("carol"), rt.KeyOf("new")) },
		"she has a login again": func(s *site) {
			coretest.PutCert(s.t, s.Core, "operator/carol", "0b", -time.Hour, 0, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				s.begin(openLine)
				coretest.PutCert(t, s.Core, "operator/carol", "0a", -time.Hour, 0, "removed")
				s.NoteRemoved(t.Context(), "carol")
				s.restart()
				s.change("exempt", "old1")
				s.pass(time.Second)
				s.pass(time.Second)
				s.wantEvent("after a restart and another version", rosterEvent, "the operator carol was removed")

				fix(s)
				s.pass(time.Second)
				s.restart()
				s.pass(time.Second)
				s.wantEvent("after the fix", rosterEvent, "")
			})
		})
	}
}

func TestRemovedOperatorsKeyIsFoundUnderAnotherName(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(openLine)
		s.NoteRemoved(t.Context(), "carol")
		s.replace("  carol:\n", "")
		s.pass(time.Second)
		s.wantEvent("without her name", rosterEvent, "still counts in the roster, for safe")
	})
}

func TestPeopleWithoutALoginRaiseNothing(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.must(s.propose("alice", rt.First(s.Keys.Pin(), openLine, "sso.dora")))
		coretest.PutCert(t, s.Core, "operator/sso.dora", "0a", time.Hour, 0, "")
		s.NoteRemoved(t.Context(), "eve")
		s.pass(time.Second)
		s.wantEvent("with a spare key, an expired sign-on and a removed stranger", rosterEvent, "")
	})
}

func TestRemovalIsStoredOnceTheStoreWorksAgain(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(openLine)
		s.faults.FailAll("rosterapprovals.(*Keeper).NoteRemoved")
		s.NoteRemoved(t.Context(), "carol")
		if !s.faults.Struck() {
			t.Fatal("the store has not failed")
		}

		s.pass(time.Second)
		s.restart()
		s.pass(time.Second)
		s.wantEvent("after a restart", rosterEvent, "the operator carol was removed")
	})
}

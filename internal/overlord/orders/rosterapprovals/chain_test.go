package rosterapprovals

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

func (s *site) wantSerial(when string, want uint64) {
	s.t.Helper()
	if got := s.newest().Number(); got != want {
		s.t.Errorf("%s: version %d is in force; want %d", when, got, want)
	}
}

func (s *site) setPolicy(lines string) {
	coretest.WriteFile(s.t, s.Core, statedir.Policy, lines)
	s.must(s.Access.LoadPolicy())
}

func TestDraftComesIntoForceWithItsQuorum(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		text := rt.Next(s.begin(openLine), "exempt", "old1").Text
		s.must(s.propose("alice", rt.Seal(text, "alice")))
		s.must(s.propose("alice", rt.Seal(text, "alice", "carol")))
		s.wantSerial("with one keeper and one other person", 1)

		s.restart()
		s.must(s.propose("bob", rt.Seal(text, "bob")))
		s.wantSerial("with two keepers", 2)
		s.restart()
		s.wantSerial("after a restart", 2)
	})
}

func TestNewKeepersCannotSignThemselvesIn(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		v := s.begin(openLine)
		text := v.Succeed(roster.SetKey(roster.SetKey(v.Text, "keepers", "[carol]"), "quorum", "1"))
		s.wantError("her own proposal", s.propose("carol", rt.Seal(text, "carol")), call.Denied, "only a keeper")
		s.must(s.propose("alice", rt.Seal(text, "alice", "carol")))
		s.wantSerial("without the quorum of the old keepers", 1)
	})
}

func TestVersionOutOfPlaceIsRefused(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		first := s.begin(openLine)
		second := rt.Next(first, "exempt", "old1")
		s.wantError("a gap", s.propose("alice", rt.Next(second, "exempt", "old2")), call.Conflict, "roster show")
		s.wantEvent("after a gap", alarmEvent, "")

		s.must(s.propose("alice", second))
		s.must(s.propose("alice", first))
		s.wantError("a fork", s.propose("alice", rt.Next(first, "exempt", "old3")), call.Conflict, "roster show")
		s.wantEvent("after a fork", alarmEvent+"fork", roster.ErrFork.Error())
		s.wantSerial("at the end", 2)
	})
}

func TestFirstVersionNeedsItsOwnRight(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.setPolicy("- " + openLine + "\n- {operators: alice, methods: overlord.roster, targets: '*'}")
		v := rt.First(s.Keys.Pin(), openLine)
		s.wantError("with a wildcard", s.propose("bob", v), call.Denied, "overlord.roster")
		s.must(s.propose("alice", v))
		s.wantSerial("with the right", 1)
	})
}

func TestChainEndsBeforeADamagedVersion(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(openLine)
		s.change("exempt", "old1")
		second := s.newest()
		s.change("exempt", "old2")
		write := func(tx *store.Tx) error { return metatest.Set(t.Context(), tx, "roster/2", "AAAA") }
		s.must(s.Storage.DB.Update(t.Context(), write))

		s.restart()
		s.wantSerial("with a damaged second version", 1)
		s.must(s.propose("carol", second))
		s.restart()
		s.wantSerial("after anybody has brought it again", 3)
	})
}

func TestRosterIsHiddenFromThoseWhoSeeAPartOfTheFleet(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		v := s.begin(openLine)
		s.setPolicy("- {operators: '*', read: facts, targets: 'web*'}\n- {operators: auditor, read: facts, targets: '*'}")
		for name, mayRead := range map[string]bool{
			"carol": true, "auditor": true, "root": true, "eve": false, "nagios.only.check.run": false,
		} {
			resp := rt.Must(s.ReadRoster(s.as(name), &apipb.ReadRosterRequest{Serial: 1}))
			if got := len(resp.Version) > 0; got != mayRead {
				t.Errorf("%s gets the version: %t", name, got)
			}

			w, want := httptest.NewRecorder(), "0 "+roster.Hidden
			if mayRead {
				want = "1 " + v.Digest
			}
			s.WithHeader(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequestWithContext(s.as(name), "GET", "/", nil))
			if got := w.Header().Get(roster.Header); got != want {
				t.Errorf("%s gets the header %q; want %q", name, got, want)
			}
		}
	})
}

func TestSuccessorIsPublicOnlyAfterAMove(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		fetch := func(digest string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			s.ServeSuccessor(w, httptest.NewRequestWithContext(t.Context(), "GET", roster.Path+digest, nil))
			return w
		}
		first := s.begin(openLine)
		s.change("exempt", "old1")
		second := s.newest()
		if code := fetch(first.Digest).Code; code != http.StatusNotFound {
			t.Errorf("before a move, the status is %d", code)
		}

		s.change("address", "new.example.org")
		if !bytes.Equal(fetch(first.Digest).Body.Bytes(), second.Encode()) {
			t.Error("after a move, the first version does not lead to the second")
		}
		for _, digest := range []string{s.newest().Digest, roster.DigestOf(nil)} {
			if code := fetch(digest).Code; code != http.StatusNotFound {
				t.Errorf("the status for %s is %d", digest, code)
			}
		}
	})
}

func TestOnlyLocalRootRemovesTheRoster(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(openLine)
		_, err := s.ForgetRoster(s.as("alice"), new(apipb.RosterEmpty))
		s.wantError("a keeper", err, call.Denied, "only root")
		s.wantSerial("after the refusal", 1)

		rt.Must(s.ForgetRoster(s.as("root"), new(apipb.RosterEmpty)))
		s.wantSerial("after root", 0)
		s.restart()
		s.wantSerial("after a restart", 0)
	})
}

package rosterapprovals

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

func TestApprovedScheduleRequestNeverWaitsAgain(t *testing.T) {
	for name, change := range map[string]func(s *site){
		"its approver leaves the team": func(s *site) { s.change("teams", "{ops: [alice]}") },
		"its approver loses the key":   func(s *site) { s.replace("    - "+rt.KeyOf("carol"), "    - "+rt.KeyOf("new")) },
		"a second approval is wanted":  func(s *site) { s.replace("approvals: 1", "approvals: 2") },
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(_ *testing.T, s *site) {
				s.begin(guardedLine)
				s.change("teams", "{ops: [alice, carol]}")
				id := s.ask(s.newSchedule("bob"))
				s.must(s.approve("carol", id))
				s.change("exempt", "old1")
				s.pass(time.Second)
				s.wantState("after a version that does not concern it", id, roster.Approved, "approved by carol")

				change(s)
				s.pass(time.Second)
				s.wantState("after the change", id, roster.Ended, "dominion schedule sign backup")
				s.wantEvent("after the change", requestEvent, "")
				s.wantError("a late approval", s.approve("alice", id), call.Conflict, "dominion schedule sign backup")
			})
		})
	}
}

func TestRemovalOfAScheduleEndsItsUnusedRequests(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine)
		used, approved, waiting := s.ask(s.newSchedule("alice")), s.ask(s.newSchedule("carol")), s.ask(s.newSchedule("bob"))
		s.must(s.approve("bob", used))
		s.must(s.approve("bob", approved))
		s.IsScheduleSet = func(id string) bool { return id == used }
		s.pass(time.Second)

		removed := time.Now()
		s.FindRemoval = func(name string) time.Time { return map[string]time.Time{"backup": removed}[name] }
		s.wantState("at once", approved, roster.Ended, "the schedule was removed")
		s.pass(time.Second)
		s.wantEvent("after the removal", requestEvent, "")
		s.wantState("without an approval", waiting, roster.Ended, "the schedule was removed")
		s.wantState("if it was used", used, roster.Approved, "")
		s.wantState("if it was made later", s.ask(s.newSchedule("alice")), roster.Waiting, "")
	})
}

func TestScheduleRequestWaitsOnlyWhileItsAuthorDoes(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine)
		id := s.ask(s.newSchedule("alice"))
		s.pass(50 * time.Second)
		rt.Must(s.list("alice", &apipb.ListRequestsRequest{Id: id}))
		s.pass(50 * time.Second)
		s.wantState("while she asks", id, roster.Waiting, "")
		s.pass(11 * time.Second)
		s.wantState("a minute after her last question", id, roster.Ended, "its author's command is no longer waiting")
	})
}

func TestRightWaitsAgainForAnotherApprover(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine)
		id := s.ask(s.newRight("carol", "test.*"))
		s.must(s.approve("bob", id))
		s.change("teams", "{ops: [alice]}")
		s.pass(time.Second)
		s.wantState("without its approver", id, roster.Waiting, "requires 1 approval")
		s.must(s.approve("alice", id))
		s.wantState("with another one", id, roster.Approved, "alice")
	})
}

func TestWaitingOrderEndsWithTheWindowOfItsLine(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(`{operators: '*', methods: '*', targets: '*', approvals: 1, when: 'now.getHours("UTC") == 0'}`)
		id := s.ask(s.newOrder("alice"))
		s.pass(59 * time.Minute)
		s.wantState("within the window", id, roster.Waiting, "")
		s.pass(time.Minute)
		s.wantState("after it", id, roster.Ended, "only when now")
	})
}

func TestWaitingOrderDoesNotStartWhenAWindowOpens(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine + `, {operators: '*', methods: '*', targets: '*', when: 'now.getHours("UTC") == 1'}`)
		id := s.ask(s.newOrder("alice"))
		s.pass(time.Hour)
		s.pass(2 * headStart)
		s.wantState("within the window", id, roster.Waiting, "")
	})
}

func TestApprovedOrderStartsAfterItsAuthorsHeadStart(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(guardedLine)
		id := s.ask(s.newOrder("alice"))
		s.pass(time.Second)
		s.wantEvent("while it waits", requestEvent+id, "alice asks for test.ping on db1")

		s.must(s.approve("bob", id))
		s.pass(headStart)
		s.wantState("during the head start", id, roster.Approved, "approved by bob")
		s.wantEvent("after the approval", requestEvent, "")

		s.pass(time.Second)
		s.wantState("after it", id, roster.Started, "approved by bob")
		s.wantError("a late rejection", s.reject("bob", id, ""), call.Conflict, "dominion job cancel")
		if _, _, err := s.Jobs.Find(t.Context(), s.requests.all[id].stored.Job); err != nil {
			t.Errorf("its job: %v", err)
		}
	})
}

func TestOnlyAnotherPersonsOwnKeyApproves(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin("{operators: '*', methods: '*', targets: '*', approvals: 2, approvers: ops}")
		id := s.ask(s.newOrder("carol"))
		s.wantError("the author", s.approve("carol", id), call.Denied, "cannot approve your own request")
		s.wantError("another person's key", s.approveWith("bob", "alice", id), call.Denied, "your own key")
		s.wantError("a key outside the roster", s.approveWith("bob", "thief", id), call.Denied, "your own key")
		s.wantError("a person outside the team", s.approve("safe", id), call.NotFound, "no request")

		s.must(s.approve("bob", id))
		s.must(s.approve("bob", id))
		s.wantState("one person twice", id, roster.Waiting, "so far approved by bob")
		s.must(s.approve("alice", id))
		s.wantState("two people", id, roster.Approved, "approved by alice, bob")
	})
}

func TestRequestThatNoApprovalHelpsIsRefused(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.wantError("without a roster", s.tryAsk("alice", new(apipb.ApprovalRequest)), call.NotFound, "no roster")
		s.begin("{operators: alice, methods: 'test.*', targets: '*', approvals: 1}")
		altered := s.newOrder("alice")
		altered.Call.Args = []byte(`{"more":1}`)

		s.wantError("no line", s.tryAsk("bob", s.newOrder("bob")), call.Denied, "does not let bob")
		s.wantError("a stranger", s.tryAsk("eve", s.newOrder("eve")), call.Denied, "signed with is not in the roster")
		s.wantError("another sender", s.tryAsk("bob", s.newOrder("alice")), call.Denied, "but sent by operator/bob")
		s.wantError("other arguments", s.tryAsk("alice", altered), call.Invalid, "do not match the signature")
		s.wantError("a useless right", s.tryAsk("alice", s.newRight("alice", "file.*")), call.Invalid, "would not give")
	})
}

func TestAuthorHasALimitOfWaitingRequests(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine)
		first := s.newOrder("alice")
		id := s.ask(first)
		for range maxOpen - 1 {
			s.ask(s.newOrder("alice"))
		}

		s.wantError("one more", s.tryAsk("alice", s.newOrder("alice")), call.TooMany, fmt.Sprint(maxOpen, " pending"))
		s.must(s.tryAsk("alice", first))
		s.must(s.tryAsk("bob", s.newOrder("bob")))
		s.must(s.reject("alice", id, ""))
		s.must(s.tryAsk("alice", s.newOrder("alice")))
	})
}

func TestRejectionOutlastsARestartAndDropsTheArguments(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(guardedLine)
		m := s.newOrder("alice")
		id := s.ask(m)
		whole := &apipb.ListRequestsRequest{Id: id, Whole: true}
		if rt.Must(s.list("bob", whole))[0].Call == nil {
			t.Error("the approver does not get the order")
		}

		s.must(s.reject("bob", id, "not today"))
		s.restart()
		s.wantState("after a restart", id, roster.Rejected, "rejected by bob: not today")
		if rt.Must(s.list("bob", whole))[0].Call != nil {
			t.Error("the rejected order is still kept")
		}

		m.Call.Evidence = rt.Vouch(s.requests.all[id].evidence.Statement, "alice", "bob").Encoded
		plan := rt.Must(s.Jobs.PlanAhead(s.as("alice"), m.Call, ""))
		s.wantError("its order, even with an approval",
			s.AdmitOrder(s.as("alice"), plan), call.Denied, "is no longer valid")
	})
}

func TestRequestExpiresAndIsForgottenAfterTwoDays(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(guardedLine)
		id := s.ask(s.newOrder("alice"))
		s.pass(2*time.Hour + time.Second)
		s.wantState("after its order's expiry", id, roster.Ended, "its time is over")

		s.pass(2 * roster.MaxWait)
		s.restart()
		_, err := s.list("alice", &apipb.ListRequestsRequest{Id: id})
		s.wantError("two days later", err, call.NotFound, "no request")
	})
}

func TestRequestIsShownOnlyToThoseWhomItConcerns(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.begin(guardedLine)
		s.ask(s.newOrder("carol"))
		for name, want := range map[string]int{"carol": 1, "bob": 1, "root": 1, "safe": 0, "eve": 0} {
			got := rt.Must(s.list(name, new(apipb.ListRequestsRequest)))
			if len(got) != want || want > 0 && got[0].Call != nil {
				t.Errorf("%s sees %v; want %d requests without arguments", name, got, want)
			}
		}
	})
}

func TestOrderIsAdmittedByTheRoster(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(strings.Join([]string{
			"{operators: alice, methods: '*', targets: '*'}", "{operators: bob, methods: '*', targets: '*', approvals: 1}",
			"{operators: safe, methods: '*', targets: '*', emergency: true}",
		}, ","))
		admit := func(author string, isSigned, duringMaintenance bool) error {
			m := s.newOrder(author)
			m.Call.DuringMaintenance = duringMaintenance
			if isSigned {
				m.Call.Evidence = m.Evidence
			}
			return s.AdmitOrder(s.as(author), rt.Must(s.Jobs.PlanAhead(s.as(author), m.Call, "")))
		}

		s.must(admit("alice", true, false))
		s.must(admit("eve", false, false)) // Machines with the roster refuse it themselves.
		s.wantError("an unsigned flag", admit("alice", true, true), call.Denied, "differ from what was signed")
		s.wantError("no line", admit("carol", true, false), call.Denied, "does not let carol")
		s.wantError("no approval", admit("bob", true, false), call.Denied, "requires 1 approval")
		s.wantError("no signature, to avoid the approval", admit("bob", false, false), call.Denied, "personal signature")
		s.wantEvent("without an emergency", alarmEvent, "")

		s.must(admit("safe", true, false))
		s.pass(23 * time.Hour)
		s.wantEvent("on the day of an emergency", alarmEvent, "safe used the roster's emergency access")
		s.pass(2 * time.Hour)
		s.wantEvent("a day later", alarmEvent, "")
	})
}

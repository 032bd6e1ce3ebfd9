package recovery

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

// change writes a record as a request would, and returns how long the witnesses have delayed the answer.
func (o *site) change(actor, action string) time.Duration {
	began := time.Now()
	o.RunWitnessed(o.t.Context(), func() {
		must(o.t, o.Storage.Record(o.t.Context(), &auditpb.Record{Actor: actor, Action: action}))
	})
	return time.Since(began)
}

func TestAllButRoutineIsWitnessedBeforeTheAnswer(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		a := o.connect(o.enrol("minion/web1"))
		isWitnessed := func(actor, action string) bool {
			clear(a.calls)
			o.change(actor, action)
			synctest.Wait()
			return a.calls[session.MethodCheckpoint] > 0
		}

		for _, action := range []string{
			"schedule.end", "schedule.pause", "schedule.set", "rules.set", "maintenance.begin", "maintenance.plan",
			"request.rejected", "request.ended", "policy.changed", "groups.set", "groups.delete", "labels.set",
			"token.revoke", "job.pause", "job.cancel", "cert.reject", "parent.refusal", "an.action.of.the.future",
		} {
			if !isWitnessed("operator/alice", action) {
				t.Errorf("%s is not witnessed", action)
			}
		}
		for _, r := range [][2]string{
			{"operator/alice", "order"},
			{"overlord/top", "results"},
			{"overlord/top", "closed"},
			{"operator/alice", "denied"},
			{"minion/web1", "func.call"},
			{"address/192.0.2.1", "node.boot"},
		} {
			if isWitnessed(r[0], r[1]) {
				t.Errorf("%s of %s is witnessed", r[1], r[0])
			}
		}
	})
}

func TestManyChangesCostMostMachinesOneCheckpoint(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		var agents []*agent
		for i := range wantedWitnesses + 4 {
			agents = append(agents, o.connect(o.enrol(fmt.Sprint("minion/web", i))))
		}
		o.Background.Go(func() { o.WitnessChanges(o.Life) })
		for range 20 {
			o.change("operator/alice", "schedule.pause")
		}
		settle()

		byCalls := make(map[int]int)
		for _, a := range agents {
			byCalls[a.calls[session.MethodCheckpoint]]++
		}
		if byCalls[2] != 4 || byCalls[2*21] != wantedWitnesses { // A checkpoint takes a question and a proof.
			t.Errorf("machines by their number of calls: %v; want 4 with one checkpoint, and the rest with 21", byCalls)
		}
	})
}

func TestLabelsAndGroupsReachOnlyTheWitnesses(t *testing.T) {
	for _, machines := range []int{12, 24} {
		t.Run(fmt.Sprint(machines), func(t *testing.T) {
			withSite(t, func(t *testing.T, o *site) {
				var agents []*agent
				for i := range machines {
					agents = append(agents, o.connect(o.enrol(fmt.Sprint("minion/web", i))))
				}
				o.Background.Go(func() { o.WitnessChanges(o.Life) })
				for _, action := range []string{"labels.set", "groups.set", "groups.delete"} {
					o.change("operator/alice", action)
				}
				settle()

				asked := 0
				for _, a := range agents {
					asked += min(1, a.calls[session.MethodCheckpoint])
				}
				if asked != wantedWitnesses {
					t.Errorf("%d machines got a checkpoint; want %d", asked, wantedWitnesses)
				}
			})
		})
	}
}

func TestSilentWitnessDelaysOnlyOneCommand(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.connect(o.enrol("minion/web1"))
		o.connect(o.enrol("minion/web2")).silent = true

		first, second := o.change("operator/alice", "labels.set"), o.change("operator/alice", "labels.set")
		if first != witnessPatience || second > witnessPatience/10 {
			t.Errorf("the commands took %s and %s; want only the first to wait %s", first, second, witnessPatience)
		}
	})
}

func TestOnlyTrueNotesOfMissingRecordsAreLost(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.change("operator/alice", "labels.set")
		notes := append(o.Storage.Changes.ListNotes(), session.SealedChange{Action: "made up", Sealed: []byte("{}")})
		answer, err := json.Marshal(session.ChangesResult{Kept: notes})
		must(t, err)
		must(t, o.takeRecalled(nil, answer))

		now := time.Now().UnixMilli()
		o.recalled["a"] = storage.Change{Index: 0, TimeMs: now, Action: "overwritten"}
		o.recalled["b"] = storage.Change{Index: 99, TimeMs: now, Action: "missing"}
		o.recalled["c"] = storage.Change{Index: 99, TimeMs: now - 1, Action: "lost in an earlier restore"}
		o.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = time.Now() })

		lost, err := o.listLost(t.Context())
		if err != nil || len(lost) != 2 || lost[0].Action != "overwritten" || lost[1].Action != "missing" {
			t.Errorf("listLost = %v, %v; want the overwritten and the missing record", lost, err)
		}
	})
}

func TestListOfLostChangesIsCutOnlyAtALimit(t *testing.T) {
	repeat := func(n int, actor, action string) []storage.Change {
		return slices.Repeat([]storage.Change{{Actor: actor, Action: action}}, n)
	}
	people, tokens := repeat(19, "local/root", "labels.set"), repeat(20, "token/1", "labels.set")
	for want, lost := range map[string][]storage.Change{
		"":         slices.Concat(people, tokens[1:]),
		"by-token": slices.Concat(people, tokens),
		"node.set": repeat(30, "operator/alice", "node.set"),
		"all":      repeat(200, "operator/alice", "node.set"),
	} {
		if got := strings.Join(listCutKinds(lost), ", "); got != want {
			t.Errorf("listCutKinds(%d changes) = %q; want %q", len(lost), got, want)
		}
	}
}

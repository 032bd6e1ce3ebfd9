package jobs

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestOnlyMachinesThatHaveStoppedAreConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var peers sessiontable.Fleet
		peers.Load([]string{"busy", "idle", "offline", "silent", "sub"}, nil)
		connect := func(peer string, answer any) {
			output, _ := json.Marshal(answer)
			reply := func(s *session.Session, id uint64, _ *fleetpb.Call) {
				if answer != nil {
					_ = s.Reply(id, &fleetpb.Result{Output: output})
				}
			}
			s, _ := sessiontest.Link(t, peer, nil, reply)
			peers.Join(s, time.Now(), func() bool { return false })
		}
		connect("minion/busy", session.JobResult{State: session.JobRunning})
		connect("minion/idle", session.JobResult{State: session.JobNone})
		connect("minion/silent", nil)
		connect("overlord/sub", session.StopResult{Known: "low[1,2],offline", Unreached: "low2"})

		refusal := session.Refusal{Code: uint32(call.Denied), Machines: "busy,idle,low[1,2],offline,silent"}
		got, err := relayLost(t.Context(), &peers, call.NewJobID(time.Now()), []session.Refusal{refusal}, time.Second)
		if want := (session.StopResult{Known: refusal.Machines, Unreached: "low2,offline,silent"}); got != want {
			t.Errorf("relayLost = %+v, %v; want %+v", got, err, want)
		}
	})
}

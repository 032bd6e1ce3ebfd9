package jobs

import (
	"math"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store/faulttest"
	"dominion/internal/text/errkind"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

// give sends an order as an operator, and watches it to its end.
func (g *rig) give(by string, req *apipb.CallRequest) error {
	return serve(g.as(by), g.Call, req, new(watcher).Send)
}

func TestBadOrderIsRefusedAndStartsNoJob(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		type request = apipb.CallRequest
		g.allow("m1")
		for _, tt := range []struct {
			name    string
			order   order
			change  func(*request)
			code    call.Code
			text    string
			audited int
		}{
			{"bad unknown names", order{}, func(r *request) { r.Unknown = "[" }, call.Invalid, "unknown: ", 0},
			{"bad names", order{}, func(r *request) { r.Names = "[" }, call.Invalid, "names: ", 0},
			{"endless", order{}, func(r *request) { r.TimeoutMs = math.MaxUint64 }, call.Invalid, "too long", 0},
			{"other arguments", order{}, func(r *request) { r.Args = nil }, call.BadOrder, "do not match the signed", 0},
			{"of another operator", order{by: "bob"}, nil, call.Denied, "but sent by", 1},
			{"expired", order{age: 2 * time.Hour}, nil, call.Expired, "before it started", 0},
			{"unknown method", order{method: "test.none"}, nil, call.NotFound, "unknown method", 0},
			{"against the policy", order{behind: "m2"}, nil, call.Denied, "may not call test.ping on m2", 1},
			{"unconfirmed", order{method: "reboot.now"}, nil, call.Unconfirmed, "needs confirmation", 1},
			{"bad arguments", order{args: `{"colour":1}`}, nil, call.Invalid, "colour", 0},
		} {
			tt.order.to = "m1"
			req := g.request(tt.order)
			if tt.change != nil {
				tt.change(req)
			}
			g.wantError(tt.name, g.give("alice", req), tt.code, tt.text)
			o, err := call.ParseOrder(req.Order)
			g.must(err)
			denials, orders := g.audited("denied", o.Job), g.audited("order", o.Job)
			if denials != tt.audited || orders > 0 {
				t.Errorf("%s: %d denials and %d orders are audited", tt.name, denials, orders)
			}
		}
		coretest.RollBack(t, g.Core)
		g.wantError("after a rollback", g.give("alice", g.request(order{to: "m1"})), call.AuditRefused, "")
	})
}

func TestOnlyAStoredOrderTakesASlot(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.Config.MaxJobs = 1
		m1 := g.connect("m1")
		g.faults.FailAll("BeginJob")
		g.wantError("without a store", g.give("alice", g.request(order{to: "m1"})), call.Unavailable, faulttest.Text)
		m1.want()
		g.faults.Mend()
		g.start(order{to: "m1"})
		second := g.request(order{to: "m2", by: "root"})
		g.wantError("a second job", g.give("root", second), call.Busy, "limit of 1 running jobs")
		m1.reply(call.OK, "{}")
		if g.Table.Count() != 0 || len(g.Table.shares) != 0 {
			t.Errorf("%d jobs and the shares %v are left", g.Table.Count(), g.Table.shares)
		}
		g.must(g.give("alice", g.request(order{to: "m2"})))
	})
}

func TestOrderOfTwoRoutesHasTwoJobs(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		first := g.add(order{to: "m1", fromParent: true})
		p, order := g.planOf(order{to: "m2", fromParent: true}), first.Run.Plan.Order
		p.Order = order
		second := g.newRunning(t.Context(), p, nil)
		g.Table.add(second)
		if g.Table.awaiting(order.Job, "m2") != second || g.Table.awaiting(order.Job, "m3") != nil {
			t.Error("a machine's result is not given to the job that has the machine")
		}
		g.Table.remove(first)
		if left := g.Table.Of(order.Job); len(left) != 1 || left[0] != second {
			t.Errorf("after the end of one job the order has %v; want the other", left)
		}
	})
}

func TestRevocationStopsAJobWhoseCertificateNoLongerVerifies(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		former, err := pki.NewRoot(time.Now())
		g.must(err)
		g.operators["alice"] = g.certify(former, pki.Operator, "alice")
		r := g.start(order{to: "m1", wait: true})
		g.revoke(g.operators["alice"].Leaf)
		g.Review()
		g.wantResult(r.Run.Plan.ID, "m1", call.Revoked, "the key is lost")
	})
}

func TestStoreOnAServerHasNoDiskToWarnOf(t *testing.T) {
	t.Parallel()
	jm := opened(t)
	jm.Config.Store = "postgres:///dominion"
	if spare, text := jm.spareForOutputs(), jm.DiskProblem()+jm.DiskWarning(); spare < 1<<60 || text != "" {
		t.Errorf("%d bytes are spare, and status says %q; want no limit and nothing", spare, text)
	}
}

func TestDenialNamesItsMachinesByKindAndInWords(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.allow("m1")
		ping := policy.Request{Calls: []policy.Call{{Method: "test.ping"}}}
		denial := g.access.AdmitOn(g.as("alice"), ping, []string{"m1", "m2"}, "")

		machines, _ := errkind.Find(denial, errkind.DeniedOn)
		if machines != "m2" || !strings.HasSuffix(denial.Error(), "on m2") {
			t.Errorf("%q names the machines %q; want m2", denial, machines)
		}
	})
}

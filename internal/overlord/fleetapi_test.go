package overlord

import (
	"context"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/server/overview"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func TestStatusReportsAStoreThatIsDown(t *testing.T) {
	t.Parallel()
	cfg := freshConfig(t)
	cfg.Provision.Enabled = true
	o := openIdle(t, cfg)
	for _, within := range []string{"PendingCount", "provisioning.(*Service).Counts"} {
		o.faults.FailAll(within)
		if got := ask(t, o.status.Status, &apipb.StatusRequest{}).StoreProblem; !strings.Contains(got, faulttest.Text) {
			t.Errorf("with a fault in %s the problem is %q", within, got)
		}
	}
	o.faults.FailAll("overview.(*Reporter).Status")
	if got := ask(t, o.status.Status, &apipb.StatusRequest{Brief: true}); got.Level != overview.APILevel || o.faults.Struck() {
		t.Errorf("the brief status is %v; want the level, without a look at the store", got)
	}
	o.faults.Mend()
	gone, leave := context.WithCancel(t.Context())
	leave()
	_, err := o.status.Status(gone, &apipb.StatusRequest{})
	wantError(t, err, "cancel")
}

func TestSubOverlordNamesTheHostOfTheRoot(t *testing.T) {
	t.Parallel()
	sub := openIdle(t, subConfig(t, started(t, settings.Config{Name: "top"})))
	got := ask(t, sub.status.Status, &apipb.StatusRequest{}).RootHost
	if got != "top" || sub.rootHost() != "top" {
		t.Errorf("operators are sent to %q, and those who enrol to %q; want top", got, sub.rootHost())
	}
}

func TestDialAddressIsCheckedAndKept(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	api := o.fleetAPI
	coretest.PutCert(t, o.Core, "minion/web1", "1", -time.Hour, 0, "")
	coretest.PutCert(t, o.Core, "overlord/sub", "2", -time.Hour, 0, "")
	must(t, o.loadFleet(t.Context()))
	before := o.Storage.LogSize()
	set := func(name, address string) error {
		return try(t, api.SetMinion, &apipb.SetMinionRequest{Name: name, DialAddress: address})
	}
	wantRefusal(t, set("a b", "web1:7"), call.Invalid, "")
	wantRefusal(t, set("web1", "web1"), call.Invalid, "expected host:port")
	wantRefusal(t, set("web2", "web2:7"), call.NotFound, `machine "web2" not found`)
	wantRefusal(t, set("sub", "sub:7"), call.Invalid, "is a sub-overlord")
	if o.Storage.LogSize() != before {
		t.Error("a refused address is on the audit log")
	}
	o.faults.Sweep(t, "SetMinion", func() error { return set("web1", "web1:7") })

	coretest.WriteFile(t, o.Core, statedir.Policy, `[{operators: ann, methods: "*", targets: "*"}]`)
	must(t, o.access.LoadPolicy())
	_, err := api.SetMinion(asOperator(t.Context(), "eve"), &apipb.SetMinionRequest{Name: "web1"})
	wantRefusal(t, err, call.Denied, "")
	must(t, o.loadFleet(t.Context()))
	if st, _ := o.Fleet.State("web1"); st.DialAddress != "web1:7" {
		t.Errorf("after a restart the address is %q; want web1:7", st.DialAddress)
	}
}

func TestQuestionsAboutMachinesFailOrAnswerWhole(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.Fleet.Enrolled("web1")
	api, conn := o.fleetAPI, o.socket(t)
	ping := func(target string) ([]*apipb.PingEvent, error) {
		return received(conn.Fleet.Ping(t.Context(), &apipb.PingRequest{Target: target}))
	}
	events, err := ping("web1,web2")
	must(t, err)
	if p := events[0].Pongs[0]; p.Machine != "web2" || p.Detail != "no machine of that name is enrolled" {
		t.Errorf("the first answer is %v; want that web2 is unknown", p)
	}
	_, err = ping("web[")
	wantError(t, err, "web[")
	wantRefusal(t, try(t, api.Minions, &apipb.MinionsRequest{Target: "web["}), call.Invalid, "")
	wantRefusal(t, try(t, api.Resolve, &apipb.ResolveRequest{Target: "web["}), call.Invalid, "")
	wantRefusal(t, try(t, api.Modules, &apipb.ModulesRequest{Name: "none"}), call.NotFound, "none")
	o.faults.Sweep(t, "overview.(*API).Minions", func() error { return try(t, api.Minions, &apipb.MinionsRequest{}) })
	got := ask(t, api.Resolve, &apipb.ResolveRequest{Target: "web1", Method: "test.ping"})
	if !strings.Contains(string(got.GetModules().GetModules()), "test.ping") {
		t.Errorf("Resolve = %v; want the method's schema too", got)
	}
}

func TestStatusCountsMachinesOnlyForThoseWhoMayListThem(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.Fleet.Enrolled("web1")
	hasCensus := func(c caller.Caller, isBrief bool) bool {
		request := &apipb.StatusRequest{Brief: isBrief, Census: new(apipb.CensusRequest)}
		resp, err := o.status.Status(caller.With(t.Context(), c), request)
		must(t, err)
		return len(resp.GetCensus().GetClasses()) > 0
	}
	wantCensus := func(when, name string, isLocal, want bool) {
		c := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}, Local: isLocal}
		if whole, brief := hasCensus(c, false), hasCensus(c, true); whole != want || brief != want {
			t.Errorf("%s, %s gets a census: %t, and with brief: %t; want %t", when, name, whole, brief, want)
		}
	}

	wantCensus("as a rule", "alice", false, true)
	wantCensus("with one method", policy.LimitedName("cron", "test.ping"), false, false)
	o.faults.FailAll("addStoredVersions")
	wantCensus("without the store", "root", true, false)
	o.faults.Mend()
	o.Storage.Hold(t.Context(), "a test")
	wantCensus("during a hold", "alice", false, false)
	wantCensus("during a hold", "root", true, true)
}

package job_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/job"
)

func TestMalformedMapIsRefused(t *testing.T) {
	t.Parallel()
	for want, reach := range map[string]*fleetpb.Branch{
		"not in the order":          hop("top", "a,stranger"),
		"machines of a route: ":     hop("top", "a", hop("dc1", "a[")),
		"appears twice":             hop("top", "", hop("dc1", "a"), hop("dc1", "b")),
		"not a valid overlord name": hop("top", "", hop("DC1", "a")),
		"contain no machines":       hop("top", ""),
		"directly below one":        hop("top", "a", make([]*fleetpb.Branch, 30_001)...),
	} {
		_, err := job.NewScope(job.Whom{Names: []string{"a", "b"}, Reach: reach, Part: true})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("NewScope = %v; want %q", err, want)
		}
	}
}

func TestShortestRouteComesFirstAndEachSubOverlordCountsOnce(t *testing.T) {
	t.Parallel()
	wide := hop("dc1", "")
	for i := range 10 {
		wide.Below = append(wide.Below, hop(fmt.Sprint("rack", i), "m"))
	}
	deep := hop("dc3", "", hop("row", "", hop("rack", "m")))
	r := newRun(t, mapped(request(t, 0, nil, "m", "own"), "own", wide, hop("dc2", "m"), deep))
	if r.NextHop("m") != "dc2" || r.NextHop("own") != "own" || !r.Routes.Leads("m", "dc3") {
		t.Errorf("the next hops are %s and %s, or the longest route is lost", r.NextHop("m"), r.NextHop("own"))
	}
}

func TestSubOverlordAccountsForItsPartAndProvesItInTheWhole(t *testing.T) {
	t.Parallel()
	req := mapped(request(t, 0, nil, "a", "b", "c"), "c", hop("dc1", "b"), hop("dc2", "b"))
	req.Part = true
	r := newRun(t, req)
	p := r.Plan
	if p.FoldedMachines() != "b,c" || p.Folded() != "a,b,c" || !r.Routes.Leads("b", "dc2") {
		t.Errorf("its machines are %s of %s, or a route is lost", p.FoldedMachines(), p.Folded())
	}
	shared, part := p.Call(1, 0, nil)
	var c fleetpb.Call
	if err := proto.Unmarshal(slices.Concat(shared, part), &c); err != nil {
		t.Fatal(err)
	}
	if err := call.VerifyName("c", int(c.LeafIndex), 3, p.Order.Root, c.Proof); err != nil {
		t.Errorf("the machine refuses its call: %v", err)
	}
}

func TestFreshJobHasTheIdOfItsOrderAndThePresentTime(t *testing.T) {
	t.Parallel()
	before := time.Now()
	if p := newRun(t, request(t, 0, nil, "m")).Plan; p.ID != p.Order.Job || p.Created.Before(before) {
		t.Errorf("job %s of order %s was created at %s", p.ID, p.Order.Job, p.Created)
	}
}

func TestTimeoutBeyondADurationIsRefused(t *testing.T) {
	t.Parallel()
	if _, err := job.SpecFromClient(&apipb.CallRequest{TimeoutMs: 1 << 62}); call.CodeOf(err) != call.Invalid {
		t.Errorf("SpecFromClient = %v; want it refused", err)
	}
}

func TestSummaryHasAStartOnlyForATimedOrder(t *testing.T) {
	t.Parallel()
	for _, due := range []time.Duration{0, time.Minute} {
		req := timed(t, due)
		if got := req.ToSummary(); (got.StartsMs != 0) != (due > 0) || len(got.ArgsDigest) == 0 {
			t.Errorf("due in %s: the summary is %v", due, got)
		}
	}
}

package overlord

import (
	"maps"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/testing/protocmp"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/job"
)

// notKept names the fields of job.Request that need not outlast a restart, each with the reason.
var notKept = map[string]string{
	"Stream":    "live output goes to the order's sender, whose connection has ended",
	"Scope":     "it is built from Whom",
	"Like":      "it only saves building the tree of Names again",
	"Clashing":  "it only words the results of unknown names, which are stored first",
	"Undecided": "it only words the results of unknown names, which are stored first",
	"Continues": "it is stored in a table of its own, which only reruns read",
	"DueUs":     "only a change has it; TestResumedRolloutSkipsOnlyWhatANewerOrderHasSet restarts with one",
	"Refused":   "the refusals are stored as stops, which outlive the job",
}

// notPassedOn names the fields of job.Request that differ on a sub-overlord, each with the reason.
var notPassedOn = map[string]string{
	"Timeout":   "each hop gets less, so that it can report who was late",
	"Reach":     "a sub-overlord gets its own branch",
	"Part":      "only a sub-overlord has a part of an order",
	"Via":       "each hop adds its name",
	"Scope":     "it is built from Whom",
	"Like":      "it only lets the parts of an order share the tree of Names",
	"Unknown":   "the operator's overlord reports these names",
	"Clashing":  "it is a part of Unknown",
	"Continues": "a rerun begins at the operator's overlord",
	"LeftOut":   "a rerun begins at the operator's overlord",
	"Undecided": "it is a part of Unknown",
	"DueUs":     "only a change has it; TestNoOlderOrderUndoesANewerOneAndNoneRunsTwice passes some on",
	"Refused":   "each overlord sends the refusals that hold when it passes the order on",
	"Rollout":   "the operator's overlord sends one stage at a time",
	"Created":   "each overlord goes by its own clock",
}

// The fields are found by reflection. So a new one has to get through, or be excused above.
func TestJobKeepsItsFieldsOnEveryWay(t *testing.T) {
	t.Parallel()
	top, restartTop := restartable(t, settings.Config{Name: "top"})
	asSub := enrol.TokenSpec{Name: "sub", Role: pki.Overlord}
	token, _, err := top.Registrar.CreateToken(t.Context(), "local/root", asSub)
	if err != nil {
		t.Fatal(err)
	}
	cfg := settings.Config{Name: "sub", Parent: top.address(t), Pin: top.Keys.Pin(), Token: token}
	sub, restartSub := restartable(t, cfg)
	conn := dialSocket(t, top)

	// The machine never connects, so both jobs stay open. They are two because a rollout cannot wait.
	waiting, waitingID := fullRequest(t, conn, 0)
	waiting.Map = []byte("sub: {m1: {}}")
	events, err := conn.Fleet.Call(t.Context(), waiting)
	awaitAccepted(t, events, err)
	staged, stagedID := fullRequest(t, conn, time.Hour)
	staged.Wait, staged.Delegate, staged.Map, staged.Unknown = false, false, nil, ""
	rollOut := &apipb.RollOutRequest{Call: staged, Rules: "--batch 1"}
	events, err = conn.Fleet.RollOut(t.Context(), rollOut)
	awaitAccepted(t, events, err)

	above, direct, below := requestAt(t, top, waitingID), requestAt(t, top, stagedID), requestAt(t, sub, waitingID)
	compareRequests(t, "below a sub-overlord", notPassedOn, []job.Request{above}, []job.Request{below})
	if below.Timeout <= above.Timeout/2 || below.Timeout >= above.Timeout {
		t.Errorf("the sub-overlord has a timeout of %s; want a little less than %s", below.Timeout, above.Timeout)
	}

	sub, top = restartSub(), restartTop()
	compareRequests(t, "after a restart", notKept, []job.Request{above, direct, below},
		[]job.Request{requestAt(t, top, waitingID), requestAt(t, top, stagedID), requestAt(t, sub, waitingID)})
	conn = dialSocket(t, top)
	compareSummary(t, conn, waitingID, waiting)
	compareSummary(t, conn, stagedID, staged)
}

// compareRequests checks that each field that is not excused has a value in some request of before, and the same
// values in after.
func compareRequests(t *testing.T, way string, excused map[string]string, before, after []job.Request) {
	t.Helper()
	stale := maps.Clone(excused)
	for _, f := range reflect.VisibleFields(reflect.TypeFor[job.Request]()) {
		if delete(stale, f.Name); f.Anonymous || excused[f.Name] != "" {
			continue
		}
		tried := false
		for i := range before {
			want := reflect.ValueOf(before[i]).FieldByIndex(f.Index)
			got := reflect.ValueOf(after[i]).FieldByIndex(f.Index)
			tried = tried || !want.IsZero()
			if diff := cmp.Diff(want.Interface(), got.Interface(),
				protocmp.Transform(), cmpopts.EquateEmpty(), cmpopts.EquateApproxTime(time.Millisecond)); diff != "" {
				t.Errorf("%s, job %d has lost its %s (-before +after):\n%s", way, i, f.Name, diff)
			}
		}
		if !tried {
			t.Errorf("%s is not tried %s: no request sets it; see job.SpecFromClient", f.Name, way)
		}
	}
	for name := range stale {
		t.Errorf("%s is excused %s, but is no field of job.Request", name, way)
	}
}

// compareSummary checks the fields that a job's summary and its request have in common.
func compareSummary(t *testing.T, conn *client.Conn, id call.JobID, req *apipb.CallRequest) {
	t.Helper()
	resp, err := conn.Fleet.Jobs(t.Context(), &apipb.JobsRequest{Job: id.String()})
	if err != nil {
		t.Fatal(err)
	}
	summary := resp.Jobs[0].ProtoReflect()
	for f, want := range req.ProtoReflect().Range {
		if shown := summary.Descriptor().Fields().ByName(f.Name()); shown != nil && !summary.Get(shown).Equal(want) {
			t.Errorf("the summary has %s = %v; want %v", f.Name(), summary.Get(shown), want)
		}
	}
}

// fullRequest returns an order for m1 that starts after delay. Every field of the request has a value.
func fullRequest(t *testing.T, conn *client.Conn, delay time.Duration) (*apipb.CallRequest, call.JobID) {
	t.Helper()
	req := new(apipb.CallRequest)
	m := req.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		value, ok := map[protoreflect.Kind]any{
			protoreflect.StringKind: string(f.Name()), protoreflect.BytesKind: []byte(f.Name()),
			protoreflect.Uint64Kind: uint64(3_600_000 + i), protoreflect.Int64Kind: int64(3_600_000 + i),
			protoreflect.Uint32Kind: uint32(i), protoreflect.BoolKind: true,
		}[f.Kind()]
		if ok && !f.IsList() { // Any other field needs a value below, or compareRequests finds it untried.
			m.Set(f, protoreflect.ValueOf(value))
		}
	}
	req.Names, req.Salt, req.Args = "m1", call.NewSalt(false), []byte("{}")
	req.LeftOut, req.Continues = "m2", ""
	names, err := call.NewNames([]string{req.Names})
	if err != nil {
		t.Fatal(err)
	}
	key, cert, err := conn.Signer()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now().Truncate(time.Millisecond)
	order := &call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(req.Salt, req.Args),
		IssuedAt: now, NotBefore: now.Add(delay), Expiry: now.Add(delay + time.Hour), Count: 1, Root: names.Root(),
	}
	signed, err := call.Sign(order, key, cert)
	if err != nil {
		t.Fatal(err)
	}
	req.Order, req.Signature, req.OperatorCert = signed.Order, signed.Signature, signed.Cert
	return req, order.Job
}

func awaitAccepted(t *testing.T, events *connect.ServerStreamForClient[apipb.CallEvent], err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	if !events.Receive() || events.Msg().GetAccepted() == nil {
		t.Fatalf("the order is not accepted: %v", events.Err())
	}
}

// requestAt waits until an overlord has an open job, and returns its request.
func requestAt(t *testing.T, o *Overlord, id call.JobID) (req job.Request) {
	t.Helper()
	wait.Until(t, o.Config.Name+" has the job", func() bool {
		open := o.jobs.Table.Of(id)
		if len(open) > 0 {
			req = open[0].Run.Plan.Request
		}
		return len(open) > 0
	})
	return req
}

// restartable runs an overlord until the test ends. restart replaces it by one with the same state and address.
func restartable(t *testing.T, cfg settings.Config) (o *Overlord, restart func() *Overlord) {
	t.Helper()
	cfg.State, cfg.Grace = filepath.Join(t.TempDir(), cfg.Name), settings.Duration(20*time.Millisecond)
	address := freeport.Address(t, "tcp")
	o, stop := startedAt(t, cfg, address)
	t.Cleanup(func() { stop() })
	return o, func() (next *Overlord) {
		stop()
		stop = func() {} // The start may end the test.
		next, stop = startedAt(t, cfg, address)
		return next
	}
}

func dialSocket(t *testing.T, o *Overlord) *client.Conn {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Endpoint{State: o.Config.State})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

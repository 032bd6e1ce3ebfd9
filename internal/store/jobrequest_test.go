package store_test

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/work/job"
)

// The column delegated is neither encrypted nor redacted, and outlives the job's arguments.
func TestDelegatedRepeatsNoColumnAndNoSecret(t *testing.T) {
	t.Parallel()
	names := []string{"m1", "m2"}
	tree, err := call.NewNames(names)
	if err != nil {
		t.Fatal(err)
	}
	now, salt, args := time.UnixMilli(1_800_000_000_000), call.NewSalt(false), []byte(`{"password":"x"}`)
	order := call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args),
		IssuedAt: now, NotBefore: now, Expiry: now.Add(time.Hour), Count: tree.Len(), Root: tree.Root(),
	}
	spec := job.Spec{
		Signed: call.Signed{Order: order.Marshal(), Signature: []byte("signature"), Cert: []byte("cert")},
		Salt:   salt, Args: args, Target: "m*", Comment: "ticket 1", Timeout: time.Minute, Stream: true,
	}
	reach, via := &fleetpb.Branch{Name: "here", Machines: "m1"}, []string{"top"}
	for name, tt := range map[string]struct {
		whom     job.Whom
		machines string
		want     *fleetpb.Delegate
	}{
		"direct":  {job.Whom{Names: names}, "m[1,2]", nil},
		"waiting": {job.Whom{Names: names}, "m[1,2]", &fleetpb.Delegate{AcceptedUs: now.UnixMicro()}},
		"by the map": {
			job.Whom{Names: names, Reach: reach},
			"m[1,2]",
			&fleetpb.Delegate{Reach: reach, NominalMs: 60_000},
		},
		"from a parent": {
			job.Whom{Names: names, Reach: reach, Part: true, Via: via},
			"m1",
			&fleetpb.Delegate{Names: "m[1,2]", Reach: reach, NominalMs: 60_000, Via: via},
		},
	} {
		spec.Wait = name == "waiting"
		p, err := job.NewPlan(job.Request{Spec: spec, Whom: tt.whom, Created: now})
		if err != nil {
			t.Fatal(err)
		}
		row, err := store.NewJob(p)
		if err != nil {
			t.Fatal(err)
		}
		want, err := proto.Marshal(tt.want)
		if err != nil {
			t.Fatal(err)
		}
		if row.Names != tt.machines || !bytes.Equal(row.Delegated, want) || (row.Delegated == nil) != (tt.want == nil) {
			t.Errorf("%s: the row has %s and %q; want %s and %q", name, row.Names, row.Delegated, tt.machines, want)
		}
	}
}

package uplink

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/job"
	"dominion/target"
)

// An order that a parent passes on, up to its plan: errors are the caller's fault,
// and a plan's machines are some of the order's.
func FuzzDelegate(f *testing.F) {
	add := func(d *fleetpb.Delegate) {
		b, err := proto.Marshal(d)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	add(&fleetpb.Delegate{Streamed: true})
	reach := &fleetpb.Branch{Name: "mid", Machines: "a[1,2]", Below: []*fleetpb.Branch{{Name: "low", Machines: "b[1-3]"}, {Name: "other", Machines: "b1"}}}
	add(&fleetpb.Delegate{Names: "a[1,2],b[1-3]", Reach: reach, Via: []string{"top"}})
	add(&fleetpb.Delegate{Names: "a[1,2],b[1-3]", Reach: &fleetpb.Branch{Name: "mid", Below: []*fleetpb.Branch{reach}}, Via: []string{"top"}})
	deep := &fleetpb.Branch{Name: "mid"}
	for at, n := deep, 0; n < 40; n++ {
		at.Below = []*fleetpb.Branch{{Name: "b", Machines: "a1"}}
		at = at.Below[0]
	}
	add(&fleetpb.Delegate{Names: "a1", Reach: deep})
	f.Add([]byte("\xff\xffgarbage"))
	f.Add(bytes.Repeat(protowire.AppendTag(nil, fieldReach, protowire.BytesType), 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := decodeOrder(b)
		if err != nil {
			if call.CodeOf(err) != call.Invalid {
				t.Fatalf("%v has the code %v", err, call.CodeOf(err))
			}
			return
		}
		if len(d.Via) > call.MaxHops || branches(d.Reach) > job.MaxBranches {
			t.Fatalf("%d and %d are too many", len(d.Via), branches(d.Reach))
		}
		names, err := target.Unfold(d.Names)
		if err != nil || len(names) == 0 || len(names) > 1000 {
			return
		}
		req := signedRequest(t, names)
		req.Reach, req.Part, req.Via = d.Reach, true, d.Via
		if req.Reach == nil {
			return
		}
		p, err := job.NewPlan(req)
		if err != nil {
			if c := call.CodeOf(err); c != call.Invalid && c != call.BadOrder {
				t.Fatalf("%v has the code %v", err, c)
			}
			return
		}
		for _, n := range p.Machines() {
			if _, ok := p.Tree.Index(n); !ok {
				t.Fatalf("%q is not in the order", n)
			}
		}
		if len(p.Machines()) == 0 {
			t.Fatal("a plan for nobody")
		}
	})
}

func branches(b *fleetpb.Branch) int {
	if b == nil {
		return 0
	}
	n := 1
	for _, s := range b.Below {
		n += branches(s)
	}
	return n
}

// signedRequest is an order for names, with a signature that nobody looks at.
func signedRequest(t *testing.T, names []string) job.Request {
	t.Helper()
	tree, err := call.NewNames(names)
	if err != nil {
		t.Fatal(err)
	}
	salt := make([]byte, call.SaltSize)
	now := time.UnixMilli(1_800_000_000_000)
	o := call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, []byte("{}")), Root: tree.Root(), Count: tree.Len(),
		IssuedAt: now, NotBefore: now, Expiry: now.Add(1e12),
	}
	spec := job.Spec{Signed: call.Signed{Order: o.Marshal()}, Salt: salt, Args: []byte("{}")}
	return job.Request{Spec: spec, Whom: job.Whom{Names: names}}
}

// A decoder that took what it is sent at its word would need a gigabyte for this.
func TestOrderOfManyBranches(t *testing.T) {
	empty := protowire.AppendBytes(protowire.AppendTag(nil, fieldBelow, protowire.BytesType), nil)
	for name, b := range map[string][]byte{
		"branches": protowire.AppendBytes(protowire.AppendTag(nil, fieldReach, protowire.BytesType), bytes.Repeat(empty, 8<<20)),
		"merged branches": bytes.Repeat(protowire.AppendBytes(protowire.AppendTag(nil, fieldReach, protowire.BytesType),
			bytes.Repeat(empty, 1000)), 8<<10),
		"overlords": bytes.Repeat(protowire.AppendBytes(protowire.AppendTag(nil, fieldVia, protowire.BytesType), nil), 8<<20),
	} {
		allocations := testing.AllocsPerRun(1, func() {
			if _, err := decodeOrder(b); call.CodeOf(err) != call.Invalid {
				t.Errorf("%s: %v; want it refused", name, err)
			}
		})
		if allocations > 100 {
			t.Errorf("%s: %v allocations for an order that is refused", name, allocations)
		}
	}
}

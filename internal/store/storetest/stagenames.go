package storetest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/work/job"
)

// stagedOrder is an order to names that do not fold, as a sub-overlord gets it: one machine at a time.
type stagedOrder struct {
	*site
	id    call.JobID
	names []string
	spec  job.Spec
}

func (s *site) newStagedOrder(id call.JobID, machines int) *stagedOrder {
	s.t.Helper()
	o := &stagedOrder{site: s, id: id}
	for i := range machines {
		o.names = append(o.names, fmt.Sprintf("i-%x", sha256.Sum256(fmt.Append(nil, i)))[:19])
	}
	slices.Sort(o.names)
	tree, err := call.NewNames(o.names)
	if err != nil {
		s.t.Fatal(err)
	}

	salt, args := call.NewSalt(false), []byte("{}")
	order := call.Order{
		Job: id, Method: "test.ping", ArgsDigest: call.Digest(salt, args), Count: tree.Len(), Root: tree.Root(),
		IssuedAt: s.now, NotBefore: s.now, Expiry: s.now.Add(time.Hour),
	}
	o.spec = job.Spec{
		Signed: call.Signed{Order: order.Marshal()}, Salt: salt, Args: args, Target: strings.Join(o.names, ","),
	}
	return o
}

func (o *stagedOrder) addStage(id call.JobID, machine int) store.Job {
	o.t.Helper()
	ctx := o.t.Context()
	reach := &fleetpb.Branch{Name: "here", Machines: o.names[machine]}
	whom := job.Whom{Names: o.names, Reach: reach, Part: true, Via: []string{"top"}}
	p, err := job.NewPlan(job.Request{Spec: o.spec, ID: id, Whom: whom, Created: o.now})
	if err != nil {
		o.t.Fatal(err)
	}
	j, err := store.NewJob(p)
	if err != nil {
		o.t.Fatal(err)
	}

	order := &auditpb.Order{Order: j.Order, Names: p.Folded(), Reach: j.Names}
	record := &auditpb.Record{Actor: "overlord/top", Action: "delegation", Subject: id.String(), Order: order}
	Update(o.t, o.db, func(tx *store.Tx) (err error) {
		if err = tx.OmitRepeatedNames(ctx, &j, order); err != nil {
			return err
		}
		if j.Record, err = tx.AuditNoted(record, audit.NewNote("test.ping", "")); err != nil {
			return err
		}
		return tx.AddJob(ctx, j)
	})
	return j
}

// wantResumable wants the only open job to have all names of the order.
func (o *stagedOrder) wantResumable() {
	o.t.Helper()
	open, err := o.db.OpenJobs(o.t.Context())
	if err != nil || len(open) != 1 {
		o.t.Fatalf("OpenJobs = %d jobs, %v; want one", len(open), err)
	}
	req, err := open[0].Request()
	if err != nil || !req.Part || !slices.Equal(req.Names, o.names) {
		o.t.Errorf("Request = %d names, %v; want a part of %d", len(req.Names), err, len(o.names))
	}
}

func testStagesStoreNamesOnce(t *testing.T, p Place) {
	s := newSite(t, p)
	o := s.newStagedOrder(call.NewJobID(s.now), 300)
	first := o.addStage(o.id, 0)
	s.close(&first)

	later := o.addStage(call.NewJobID(s.now), 1)
	row, err := s.db.Job(t.Context(), later.ID)
	if err != nil || row.Names != o.names[1] {
		t.Fatalf("Job has the machines %q, %v; want %s", row.Names, err, o.names[1])
	}
	record, err := s.db.Record(t.Context(), later.Record)
	if size := len(row.Delegated) + len(row.Target) + len(record.Leaf); err != nil || size > 1000 {
		t.Errorf("a later stage stores %d bytes, %v; want at most 1000", size, err)
	}
	o.wantResumable()
	s.close(&later)

	namesake := s.newStagedOrder(o.id, 200) // This is another order with the same id.
	namesake.addStage(call.NewJobID(s.now), 0)
	namesake.wantResumable()
	Verify(t, s.db, nil)
}

func testOpenStageKeepsItsNames(t *testing.T, p Place) {
	s := newSite(t, p)
	o := s.newStagedOrder(call.NewJobID(s.now), 300)
	first := o.addStage(o.id, 0)
	s.close(&first)
	later := o.addStage(call.NewJobID(s.now), 1)
	if _, err := s.db.Redact(t.Context(), "local/root", first.Record); err != nil {
		t.Fatal(err)
	}

	keep := store.Retention{Jobs: 24 * time.Hour, Records: 24 * time.Hour}
	s.now = s.now.Add(48 * time.Hour)
	if did := s.prune(keep); did != (store.Pruned{}) {
		t.Errorf("%+v is removed while a stage is open", did)
	}
	o.wantResumable()

	s.close(&later)
	s.now = s.now.Add(48 * time.Hour)
	if did := s.prune(keep); did.Jobs != 2 {
		t.Errorf("%d jobs are removed after the last stage; want 2", did.Jobs)
	}
	Verify(t, s.db, nil)
}

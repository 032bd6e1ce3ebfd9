package confddata

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/wire/cluster"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantRefusal(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want %v with %q", err, code, text)
	}
}

type procedure[In, Out any] = func(context.Context, *In) (*Out, error)

// try calls a procedure as root, and returns only its error.
func try[In, Out any](t *testing.T, p procedure[In, Out], in *In) error {
	_, err := p(root(t), in)
	return err
}

// ask calls a procedure as root. It must succeed.
func ask[In, Out any](t *testing.T, p procedure[In, Out], in *In) *Out {
	t.Helper()
	out, err := p(root(t), in)
	must(t, err)
	return out
}

// faultyLedger returns a ledger whose store can fail. web1 is its candidate.
func faultyLedger(t *testing.T) (*ledger, *faulttest.Faults) {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	l := &ledger{Keeper: New(co, access.New(co, nil)), log: new(syncBuffer)}
	co.Log = slog.New(slog.NewTextHandler(l.log, nil))
	t.Cleanup(co.Background.Wait)
	must(t, l.Load(t.Context()))
	l.enrol("web1")
	l.candidate(t, "web1")
	return l, faults
}

func (l *ledger) wantRecorded(t *testing.T, detail string) {
	t.Helper()
	if got := l.records(t, l.Storage.LogSize()-1)[0].Detail; !strings.HasSuffix(got, detail) {
		t.Errorf("the last record says %q; want %q", got, detail)
	}
}

func TestFaultOfTheStoreChangesAndRevealsNothing(t *testing.T) {
	t.Parallel()
	l, faults := faultyLedger(t)
	faults.Sweep(t, "ShowKey", func() error { return try(t, l.ShowKey, &apipb.ClusterShowKeyRequest{}) })
	faults.Sweep(t, "Export", func() error { return try(t, l.Export, &apipb.ClusterExportRequest{}) })
	faults.Sweep(t, "RotateKey", func() error { return try(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{}) })
	restarted := New(l.Core, l.access)
	faults.Sweep(t, "(*Keeper).Load", func() error { return restarted.Load(t.Context()) })
	if v := restarted.current(); v == nil || v.serial != 2 || !bytes.Equal(v.key, l.current().key) {
		t.Errorf("the store has %+v; want version 2 with the key in force", v)
	}
}

func TestAutomaticChangesAreTriedAgainAfterAFault(t *testing.T) {
	t.Parallel()
	l, faults := faultyLedger(t)
	before := l.current()
	l.enrol("web1", "web2")
	must(t, l.Dir.Remove(statedir.TLSCert))
	must(t, l.Keys.Renew(before.made))
	faults.FailAll("confddata.(*Keeper)")
	l.signAgain(t.Context())
	l.sync(t.Context())
	log := l.log.String()
	if l.current() != before || !strings.Contains(log, "cannot sign the cluster") || !strings.Contains(log, "cannot update") {
		t.Errorf("a version that is not stored is in force, or the log lacks a warning:\n%s", log)
	}
	faults.Mend()
	if l.signAgain(t.Context()); !l.verified(t).Leaf.Equal(l.Keys.Server.Load().Leaf) {
		t.Error("the old certificate still signs")
	}
	l.sync(t.Context())
	l.wantRecorded(t, "the inventory changed; new: web2")
}

func TestRecordsSayWhatChanged(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	l.wantRecorded(t, "candidates: web1; a key was made")
	l.enrol("web1", "web2", "web3")
	drain := &apipb.ClusterSetNodeRequest{Node: "web2", Role: new("drained"), Primary: new("192.0.2.77")}
	out := ask(t, l.SetNode, drain)
	l.wantRecorded(t, `node web2, primary "192.0.2.77", role "drained"`)
	if n, _ := l.current().doc.Node("web2"); n.Role != "drained" || !strings.Contains(out.Note, "there is no master") {
		t.Errorf("the role is %q and the note %q", n.Role, out.Note)
	}
	done(t, l.SetNode, &apipb.ClusterSetNodeRequest{Node: "web2", Primary: new(cluster.Auto)})
	if n, _ := l.current().doc.Node("web2"); n.Primary != "192.0.2.2" {
		t.Errorf("with auto the address is %q; want the machine's own at once", n.Primary)
	}
	l.Fleet.Forget("web3")
	l.enrol("web4", "web1")
	l.sync(t.Context())
	l.wantRecorded(t, "; new: web4; other address: web1; gone: web3")
	done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{Key: []byte("given")})
	if l.wantRecorded(t, "a key that was given"); string(l.current().key) != "given" {
		t.Errorf("the key is %q", l.current().key)
	}
	key := l.current().key
	done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{Key: []byte{}})
	if l.wantRecorded(t, "a new key"); bytes.Equal(l.current().key, key) {
		t.Error("the key has stayed")
	}
	done(t, l.SetCandidates, &apipb.ClusterSetCandidatesRequest{Nodes: []string{"web1"}, Remove: true})
	l.wantRecorded(t, "no candidates any more: web1")
}

func TestInstancesAreShownAsTheyWereGiven(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	done(t, l.AddInstance, &apipb.ClusterInstanceRequest{Name: "db", Primary: new("web1")})
	done(t, l.AddInstance, &apipb.ClusterInstanceRequest{
		Name: "www", Primary: new("web1"), SetDisks: true, Disks: []uint64{512},
		SetNics: true, Nics: []*apipb.ClusterNIC{{Ip: "203.0.113.1"}},
	})
	got := ask(t, l.Instances, &apipb.ClusterInstancesRequest{Name: "www"}).Instances
	if len(got) != 1 || len(got[0].Nics) != 1 || !slices.Equal(got[0].Disks, []uint64{512}) {
		t.Errorf("Instances(www) = %v", got)
	}
	wantRefusal(t, try(t, l.Instances, &apipb.ClusterInstancesRequest{Name: "none"}), call.NotFound, "none")
}

func TestRefusedChangesSayWhy(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	before, packed := l.current(), zipped(t, labData(t))
	wantRefusal(t, try(t, l.RemoveNode, &apipb.ClusterRemoveNodeRequest{Node: "web1"}), call.Conflict, "enrolled")
	long := make([]byte, cluster.MaxKey+1)
	wantRefusal(t, try(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{Key: long}), call.Invalid, "the key is too long")
	for want, data := range map[string][]byte{
		"compressed file is too large": make([]byte, cluster.MaxPacked+1),
		"not compressed":               labData(t),
		"unpack":                       packed[:len(packed)-4],
	} {
		wantRefusal(t, try(t, l.Import, &apipb.ClusterImportRequest{Data: data, Replace: true}), call.Invalid, want)
	}
	_, _, err := l.apply(t.Context(), change{make: func(*version) (*cluster.Document, error) {
		return cluster.Parse([]byte("{}"))
	}})
	wantRefusal(t, err, call.Invalid, "")
	if l.current() != before {
		t.Error("a refused change made a version")
	}
}

func TestOnlyAMasterOrCandidateBeginsACluster(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	err := try(t, l.SetNode, &apipb.ClusterSetNodeRequest{Node: "web1", Role: new("drained")})
	wantRefusal(t, err, call.NotFound, "there is no cluster yet")
}

func TestCandidatesAreLimitedInTotal(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	more := manyNames(cluster.MaxCandidates)
	l.enrol(more...)
	err := try(t, l.SetCandidates, &apipb.ClusterSetCandidatesRequest{Nodes: more})
	wantRefusal(t, err, call.TooMany, fmt.Sprintf("would have %d candidates", len(more)+1))
}

func TestSignedVersionMustHoldItsDocument(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	cert := l.Keys.Server.Load()
	for want, doc := range map[string][]byte{"the document has the wrong serial 42": labData(t), "": []byte("{}")} {
		h, row := l.verified(t).Header, store.ClusterVersion{Serial: 1, Data: zipped(t, doc)}
		h.SetData(doc, row.Data)
		row.Header = signedBy(t, cert, h)
		if _, _, err := l.open(row, l.current().key); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("open = %v; want an error with %q", err, want)
		}
	}
	v := l.current()
	_, _, err := l.open(store.ClusterVersion{Serial: 1, Header: v.header}, v.key)
	if !errors.Is(err, cluster.ErrSnapshot) {
		t.Errorf("without its data, open = %v", err)
	}
	l.Config.Name = "another"
	if _, _, err := l.open(store.ClusterVersion{Serial: 1, Header: v.header, Data: v.data}, v.key); err == nil {
		t.Error("a version that another overlord signed is taken")
	}
}

func TestAddressesOfAbsentMachinesOutliveARestart(t *testing.T) {
	t.Parallel()
	l, _ := faultyLedger(t)
	must(t, l.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return tx.PutMinion(t.Context(), store.Minion{Name: "web1", Address: "192.0.2.99:7"})
	}))
	must(t, l.Load(t.Context()))
	l.sync(t.Context())
	if n, _ := l.current().doc.Node("web1"); n.Primary != "192.0.2.99" {
		t.Errorf("web1 has the address %q; want that of its last session", n.Primary)
	}
}

package confddata

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/cluster"
)

// Every change is one version, one higher, signed, on the log with the digest of
// what was signed, and there after a restart. The key is nowhere but in its table.
func TestClusterVersions(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	l := openAt(t, dir)
	l.enrol("web1", "web2")
	start := l.Storage.LogSize()
	if v := l.current(); v != nil {
		t.Fatalf("a fresh overlord has version %d", v.serial)
	}
	steps := []func() uint64{
		func() uint64 { return l.candidate(t, "web1") },
		func() uint64 { return done(t, l.SetMaster, &apipb.ClusterSetMasterRequest{Node: "web1"}) },
		func() uint64 {
			return done(t, l.SetNode, &apipb.ClusterSetNodeRequest{Node: "web2", Role: new("drained")})
		},
		func() uint64 {
			return done(t, l.AddInstance, &apipb.ClusterInstanceRequest{Name: "www", Primary: new("web2"), SetNics: true, Nics: []*apipb.ClusterNIC{{Ip: "203.0.113.1"}}})
		},
		func() uint64 {
			return done(t, l.SetInstance, &apipb.ClusterInstanceRequest{Name: "www", State: new("down")})
		},
		func() uint64 {
			return done(t, l.RemoveInstance, &apipb.ClusterRemoveInstanceRequest{Name: "www"})
		},
		func() uint64 { return done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{}) },
	}
	for i, step := range steps {
		if n := step(); n != uint64(i+1) || l.current().serial != n {
			t.Fatalf("step %d: serial %d, and %d is in force", i, n, l.current().serial)
		}
		h := l.verified(t)
		all := l.records(t, start)
		last := all[len(all)-1]
		if len(all) != i+1 || last.Actor != "local/root" || !bytes.Equal(last.Digest, h.Digest[:]) || !strings.HasPrefix(last.Detail, fmt.Sprintf("serial %d: ", i+1)) {
			t.Errorf("step %d: %d records, the last is %v", i, len(all), last)
		}
	}
	if again := done(t, l.SetMaster, &apipb.ClusterSetMasterRequest{Node: "web1"}); again != 7 || l.Storage.LogSize() != start+7 {
		t.Errorf("nothing to change: serial %d, %d records", again, l.Storage.LogSize()-start)
	}
	before := l.current()
	shown, err := l.ShowKey(root(t), &apipb.ClusterShowKeyRequest{})
	if err != nil || !bytes.Equal(shown.Key, before.key) || len(before.key) != 65 || before.key[64] != '\n' {
		t.Fatalf("key %q, %v", before.key, err)
	}
	exported, err := l.Export(root(t), &apipb.ClusterExportRequest{})
	if err != nil || !bytes.Equal(exported.Data, before.data) {
		t.Fatalf("export: %v", err)
	}
	secret := string(before.key[:64])
	for _, r := range l.records(t, 0) {
		if strings.Contains(r.String(), secret) {
			t.Errorf("the key is on the log: %v", r)
		}
	}
	if strings.Contains(l.log.String(), secret) || strings.Contains(string(before.doc.Bytes()), secret) {
		t.Error("the key is in the overlord's log, or in the document")
	}
	if r := l.records(t, start+7); len(r) != 2 || r[0].Action != "cluster.key.show" || r[1].Action != "cluster.export" {
		t.Errorf("records of what was shown: %v", r)
	}
	l.shut()
	l = openAt(t, dir)
	defer l.shut()
	after := l.current()
	if after == nil || !bytes.Equal(after.header, before.header) || !bytes.Equal(after.data, before.data) || !bytes.Equal(after.key, before.key) || !slices.Equal(after.candidates, before.candidates) {
		t.Errorf("after a restart %+v; before %+v", after, before)
	}
	if report, err := l.Storage.DB.Verify(t.Context(), nil, nil); err != nil || report.Problem != nil {
		t.Errorf("verify: %v, %v", report, err)
	}
}

// The inventory makes no cluster, and no version when nothing changed.
func TestClusterSync(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.sync(t.Context())
	if l.current() != nil {
		t.Fatal("nobody asked for a cluster, and there is one")
	}
	l.candidate(t, "web1")
	v := l.current()
	l.sync(t.Context())
	if l.current() != v {
		t.Error("nothing changed, and there is a version")
	}
	l.enrol("web1", "web2", "web3")
	l.Fleet.Enrolled("web4") // never connected: it has no address
	l.sync(t.Context())
	if n := len(l.current().doc.Nodes()); n != 3 || l.verified(t).Serial != 2 {
		t.Errorf("%d nodes in version %d", n, l.current().serial)
	}
	done(t, l.SetMaster, &apipb.ClusterSetMasterRequest{Node: "web2"})
	for _, m := range []string{"web1", "web2"} {
		l.Fleet.Forget(m)
	}
	l.sync(t.Context())
	if d := l.current().doc; len(d.Nodes()) != 2 || d.Master() != "web2" || !slices.Equal(l.current().candidates, []string{"web2"}) {
		t.Errorf("nodes %v, candidates %v", d.Nodes(), l.current().candidates)
	}
}

// What changes within a second of the first change is one version.
func TestClusterSyncGathers(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.candidate(t, "web1")
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); l.Run(ctx) }()
	defer func() { stop(); <-done }()
	l.enrol("web1", "web2")
	l.InventoryChanged()
	for i := range 20 {
		l.enrol("web1", "web2", fmt.Sprintf("more%d", i))
		l.InventoryChanged()
	}
	wait.Until(t, "all are nodes", func() bool { return len(l.current().doc.Nodes()) == 22 })
	if n := l.current().serial; n != 2 {
		t.Errorf("serial %d", n)
	}
}

// Only the newest versions are kept.
func TestClusterVersionsKept(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.candidate(t, "web1")
	for range store.KeptVersions + 3 {
		done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{})
	}
	if n := l.count(t, "SELECT count(*) FROM cluster_versions"); n != store.KeptVersions {
		t.Errorf("%d versions are kept; want %d", n, store.KeptVersions)
	}
}

// Each method has its own permission, and what is denied is on the log and changes
// nothing. A line that allows everything allows the key to nobody.
func TestClusterPermissions(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.candidate(t, "web1")
	calls := map[string]func(context.Context) error{
		"cluster.set master": func(ctx context.Context) error {
			_, err := l.SetMaster(ctx, &apipb.ClusterSetMasterRequest{Node: "web1"})
			return err
		},
		"cluster.set candidates": func(ctx context.Context) error {
			_, err := l.SetCandidates(ctx, &apipb.ClusterSetCandidatesRequest{Nodes: []string{"web1"}})
			return err
		},
		"cluster.set node": func(ctx context.Context) error {
			_, err := l.SetNode(ctx, &apipb.ClusterSetNodeRequest{Node: "web1", Primary: new("auto")})
			return err
		},
		"cluster.set node removed": func(ctx context.Context) error {
			_, err := l.RemoveNode(ctx, &apipb.ClusterRemoveNodeRequest{Node: "nobody"})
			return err
		},
		"cluster.set instance added": func(ctx context.Context) error {
			_, err := l.AddInstance(ctx, &apipb.ClusterInstanceRequest{Name: "i", Primary: new("web1")})
			return err
		},
		"cluster.set instance": func(ctx context.Context) error {
			_, err := l.SetInstance(ctx, &apipb.ClusterInstanceRequest{Name: "i"})
			return err
		},
		"cluster.set instance removed": func(ctx context.Context) error {
			_, err := l.RemoveInstance(ctx, &apipb.ClusterRemoveInstanceRequest{Name: "i"})
			return err
		},
		"cluster.import": func(ctx context.Context) error {
			_, err := l.Import(ctx, &apipb.ClusterImportRequest{})
			return err
		},
		"cluster.export": func(ctx context.Context) error {
			_, err := l.Export(ctx, &apipb.ClusterExportRequest{})
			return err
		},
		"cluster.key.show": func(ctx context.Context) error {
			_, err := l.ShowKey(ctx, &apipb.ClusterShowKeyRequest{})
			return err
		},
		"cluster.key.rotate": func(ctx context.Context) error {
			_, err := l.RotateKey(ctx, &apipb.ClusterRotateKeyRequest{})
			return err
		},
	}
	coretest.WriteFile(t, l.Core, statedir.Policy, `
- {operators: "all", methods: "*", targets: "*"}
- {operators: "cluster", methods: "cluster.*", targets: "*"}
- {operators: "keys", methods: "cluster.key.*", targets: "*"}
- {operators: "some", methods: "cluster.*", targets: "web1"}
`)
	err := l.access.LoadPolicy()
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range calls {
		method, _, _ := strings.Cut(name, " ")
		for operator, allowed := range map[string]bool{
			"all": !strings.Contains(method, ".key."), "cluster": !strings.Contains(method, ".key."), "keys": strings.Contains(method, ".key."),
			"some": false, "eve": false, caller.Root: true,
		} {
			before, version := l.Storage.LogSize(), l.current()
			err := f(as(t.Context(), operator))
			if denied := call.CodeOf(err) == call.Denied; denied == allowed {
				t.Errorf("%s by %s: %v", name, operator, err)
			}
			if allowed {
				continue
			}
			r := l.records(t, before)
			if len(r) != 1 || r[0].Action != "denied" || !strings.Contains(r[0].String(), method) || l.current() != version {
				t.Errorf("%s by %s: records %v, version %p after %p", name, operator, r, l.current(), version)
			}
		}
	}
	// An import brings a key only for who may change it.
	_, err = l.Import(as(t.Context(), "all"), &apipb.ClusterImportRequest{Key: []byte("k")})
	if call.CodeOf(err) != call.Denied {
		t.Errorf("an import with a key: %v", err)
	}
}

// A candidate that proves a higher serial is followed by a version above it, once.
func TestClusterRaise(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	if err := l.raiseSerial(t.Context(), 7, "nothing"); err != nil || l.current() != nil {
		t.Fatalf("without a cluster: %v", err)
	}
	l.candidate(t, "web1")
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if err := l.raiseSerial(t.Context(), 41, "web1 shows version 41"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if h := l.verified(t); h.Serial != 42 {
		t.Errorf("serial %d above 41", h.Serial)
	}
	r := l.records(t, l.Storage.LogSize()-1)
	if r[0].Action != "cluster.raise" || r[0].Actor != "overlord/overlord" || r[0].Detail != "serial 42: above 41: web1 shows version 41" {
		t.Errorf("record %v", r[0])
	}
	if err := l.raiseSerial(t.Context(), 41, "again"); err != nil || l.current().serial != 42 {
		t.Errorf("again: %v, serial %d", err, l.current().serial)
	}
	if err := l.raiseSerial(t.Context(), cluster.MaxSerial, "no more"); err == nil || l.current().serial != 42 {
		t.Errorf("beyond all serials: %v", err)
	}
}

// Changes at the same time are one after the other, and none is lost.
func TestClusterChangesAtOnce(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.candidate(t, "web1")
	const n = 12
	var all sync.WaitGroup
	serials := make(chan uint64, n)
	for i := range n {
		all.Go(func() {
			out, err := l.AddInstance(root(t), &apipb.ClusterInstanceRequest{Name: fmt.Sprintf("i%d", i), Primary: new("web1")})
			if err != nil {
				t.Error(err)
				return
			}
			serials <- out.Serial
		})
	}
	all.Wait()
	close(serials)
	seen := make(map[uint64]bool)
	for s := range serials {
		seen[s] = true
	}
	if i, _ := l.current().doc.Count(); i != n || len(seen) != n || l.verified(t).Serial != n+1 {
		t.Errorf("%d instances, %d serials, serial %d", i, len(seen), l.current().serial)
	}
}

// With a fresh certificate the same version is signed again, so that candidates
// that come later find a signer that is valid.
func TestClusterSignedAgain(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	l := openAt(t, dir)
	l.enrol("web1")
	l.candidate(t, "web1")
	before := l.verified(t)
	l.signAgain(t.Context())
	if h := l.verified(t); h.Leaf.SerialNumber.Cmp(before.Leaf.SerialNumber) != 0 {
		t.Error("signed again without need")
	}
	for _, f := range []string{statedir.TLSKey, statedir.TLSCert} {
		if err := os.Remove(filepath.Join(dir, f)); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Keys.Renew(time.Now()); err != nil {
		t.Fatal(err)
	}
	size := l.Storage.LogSize()
	l.signAgain(t.Context())
	after := l.verified(t)
	if !after.Same(&before.Header) || !sameCert(after.Leaf, l.Keys.Server.Load().Leaf) || sameCert(after.Leaf, before.Leaf) || l.Storage.LogSize() != size {
		t.Errorf("signed again: %+v; before %+v", after, before)
	}
	header := l.current().header
	l.shut()
	l = openAt(t, dir)
	defer l.shut()
	if !bytes.Equal(l.current().header, header) {
		t.Error("the fresh signature is not stored")
	}
}

func sameCert(a, b *x509.Certificate) bool { return sha256.Sum256(a.Raw) == sha256.Sum256(b.Raw) }

// Who leaves while another change is made waits no longer, and shows are not
// delayed by it.
func TestClusterChangeThatWaits(t *testing.T) {
	t.Parallel()
	l := newLedger(t, "web1")
	l.candidate(t, "web1")
	if err := l.lock(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, leave := context.WithCancel(root(t))
	leave()
	if _, err := l.RotateKey(ctx, &apipb.ClusterRotateKeyRequest{}); err == nil {
		t.Error("a change was made while another is")
	}
	l.signAgain(ctx)
	if out, err := l.Show(root(t), &apipb.ClusterShowRequest{}); err != nil || out.Serial != 1 {
		t.Errorf("show: %v, %v", out, err)
	}
	l.unlock()
	if n := done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{}); n != 2 {
		t.Errorf("serial %d", n)
	}
}

// Package storetest is the suite that every engine under package store passes.
package storetest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/job"
)

// Place is a database that can be opened again and again.
type Place interface {
	Open(t testing.TB, opt store.Options) *store.DB // the suite closes it
}

// Keeper is a checkpoint kept outside the database, in memory.
type Keeper struct {
	mu   sync.Mutex
	note []byte
	kept int
}

// Keep is an Options.OnCheckpoint.
func (k *Keeper) Keep(note []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.note, k.kept = bytes.Clone(note), k.kept+1
	return nil
}

// Kept is how many checkpoints were kept.
func (k *Keeper) Kept() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.kept
}

// Note returns what was kept last.
func (k *Keeper) Note() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.note
}

// Outside is for Options.Outside.
func Outside(note []byte) func() ([]byte, error) {
	return func() ([]byte, error) { return note, nil }
}

// Options returns what a store needs, with a fresh log key and the keeper.
func Options(t testing.TB, k *Keeper) store.Options {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return store.Options{Overlord: "dc1", LogKey: key, OnCheckpoint: k.Keep}
}

// Run runs the suite; fresh makes an empty place for each test.
func Run(t *testing.T, fresh func(t *testing.T) Place) {
	for _, tt := range []struct {
		name string
		test func(t *testing.T, p Place)
	}{
		{"jobs", testJobs},
		{"cancelled jobs", testCancelJob},
		{"searches", testSearch},
		{"results", testResults},
		{"many results in one write", testManyResults},
		{"a late result is no outcome", testLateOutcome},
		{"tables", testTables},
		{"cluster data", testCluster},
		{"absent rows", testAbsent},
		{"an error is nobody else's", testIsolation},
		{"what was written is there after opening again", testReopen},
		{"outputs of old jobs make room", testRoom},
		{"one operator does not push out the outputs of others", testOutputShares},
		{"nodes and nonces", testNodes},
		{"ends of certificates", testCertEnds},
		{"events", testEvents},
		{"events with long ways", testEventsLongWay},
		{"events close and go", testEventsGo},
		{"queues of alerts", testAlertQueues},
		{"open alerts and destinations", testOpenAlerts},
		{"many at once", testMany},
		{"verification beside writes", testVerifyBesideWrites},
		{"verification beside pruning", testVerifyBesidePruning},
		{"the stages of an order store its names once", testStagesStoreNamesOnce},
		{"an open stage keeps the names of its order", testOpenStageKeepsItsNames},
		{"old jobs go", testPruneJobs},
		{"the content of old records goes", testPruneRecords},
		{"records go when they are too many", testPruneRecordSize},
		{"a clock that is wrong removes nothing", testPruneClock},
		{"old certificates go", testPruneCerts},
		{"the size grows with results", testSizeGrowsWithResults},
		{"pruned at any moment", testPruneAnyMoment},
	} {
		t.Run(tt.name, func(t *testing.T) { tt.test(t, fresh(t)) })
	}
}

// Update runs one write and fails the test if it fails.
func Update(t testing.TB, db *store.DB, fn func(tx *store.Tx) error) {
	t.Helper()
	if err := db.Update(t.Context(), fn); err != nil {
		t.Fatal(err)
	}
}

// Verify checks the whole log and fails the test if it is not good.
func Verify(t testing.TB, db *store.DB, outside []byte) *audit.Report {
	t.Helper()
	r, err := db.Verify(t.Context(), outside, nil)
	if err != nil {
		t.Fatal(err)
	}
	if r.Problem != nil {
		t.Fatalf("Verify found at record %d: %s", r.Problem.Index, r.Problem.What)
	}
	return r
}

func open(t *testing.T, p Place, opt store.Options) *store.DB {
	t.Helper()
	db := p.Open(t, opt)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

// Job returns a job of an order that names web1 and web2.
func Job(at time.Time) store.Job {
	id := call.NewJobID(at)
	return store.Job{
		ID: id, Operator: "alice", Method: "test.ping", Order: id[:], Signature: []byte("sig"), OperatorCert: []byte("cert"),
		Args: []byte("{}"), Salt: []byte("0123456789abcdef"), Target: "web*", Names: "web[01-02]", Unknown: "db7",
		Created: at, Expires: at.Add(time.Hour), Counts: call.Counts{Targeted: 3, Unreachable: 1}, Timeout: time.Minute, Wait: true, Bare: true, Delegated: []byte("reach"),
	}
}

// AddJob stores a job with its order's record.
func AddJob(t testing.TB, db *store.DB, j *store.Job) {
	t.Helper()
	Update(t, db, func(tx *store.Tx) error {
		var err error
		if j.Record, err = tx.Audit(&auditpb.Record{Actor: "operator/" + j.Operator, Action: "order", Subject: j.ID.String()}); err != nil {
			return err
		}
		return tx.AddJob(t.Context(), *j)
	})
}

func stamp() time.Time { return time.UnixMilli(1_790_000_000_000) }

func diff(t *testing.T, what string, got, want any) {
	t.Helper()
	if reflect.DeepEqual(want, got) { // cmp takes a minute for a megabyte under the race detector
		return
	}
	if d := cmp.Diff(want, got, addresses); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}

func testJobs(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	first, second := Job(stamp()), Job(stamp().Add(time.Second))
	AddJob(t, db, &first)
	AddJob(t, db, &second)
	got, err := db.Job(t.Context(), first.ID)
	if err != nil {
		t.Fatal(err)
	}
	diff(t, "Job", got, first)
	err = db.Update(t.Context(), func(tx *store.Tx) error { return tx.AddJob(t.Context(), first) })
	if call.CodeOf(err) != call.Repeated {
		t.Errorf("AddJob of a job that is there = %v; want repeated", err)
	}
	third := Job(stamp().Add(2 * time.Second))
	third.Operator, third.Args, third.Wait, third.Timeout, third.Bare = "bob", []byte(`{"a":1}`), false, 0, false
	third.Target = strings.Repeat("web1,", 400)
	AddJob(t, db, &third)
	for _, tt := range []struct {
		name  string
		query store.JobQuery
		want  []store.Job
	}{
		{"all", store.JobQuery{Limit: 10}, []store.Job{third, second, first}},
		{"a page", store.JobQuery{Limit: 1, Before: third.ID}, []store.Job{second}},
		{"of one operator", store.JobQuery{Limit: 10, Operator: "alice"}, []store.Job{second, first}},
		{"open", store.JobQuery{Limit: 2, Open: true}, []store.Job{third, second}},
		{"open ones of one operator, from the second on", store.JobQuery{Limit: 10, Open: true, Operator: "alice", Before: second.ID}, []store.Job{first}},
		{"of nobody", store.JobQuery{Limit: 10, Operator: "carol"}, nil},
	} {
		check(t, "Jobs: "+tt.name, brief(tt.want))(db.Jobs(t.Context(), tt.query))
	}

	counts := call.Counts{Targeted: 3, Answered: 2, Unreachable: 1}
	Update(t, db, func(tx *store.Tx) error { return tx.SetUnsent(t.Context(), first.ID, "web[1-2]") })
	change := func(names string) {
		Update(t, db, func(tx *store.Tx) error { return tx.ChangeUnsent(t.Context(), first.ID, names) })
	}
	change("web2")
	check(t, "Unsent", "web2")(db.Unsent(t.Context(), first.ID))
	Update(t, db, func(tx *store.Tx) error {
		return tx.CloseJob(t.Context(), first.ID, stamp().Add(time.Minute), counts, "cancelled")
	})
	change("web1")
	check(t, "Unsent of a closed job", "")(db.Unsent(t.Context(), first.ID))
	first.Closed, first.Counts, first.Reason, first.Args, first.Salt = stamp().Add(time.Minute), counts, "cancelled", nil, nil
	if got, err = db.Job(t.Context(), first.ID); err != nil {
		t.Fatal(err)
	}
	diff(t, "Job after CloseJob", got, first)
	check(t, "OpenJobs", []store.Job{second, third})(db.OpenJobs(t.Context()))
}

// brief returns jobs as Jobs does.
func brief(jobs []store.Job) []store.Job {
	out := slices.Clone(jobs)
	for i := range out {
		out[i].Signature, out[i].OperatorCert, out[i].Args, out[i].Salt = nil, nil, nil, nil
		out[i].Delegated = nil
		out[i].Names, out[i].Unknown = "", ""
		out[i].Target = out[i].Target[:min(len(out[i].Target), 1000)]
	}
	return out
}

func testCancelJob(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	j := Job(stamp())
	AddJob(t, db, &j)
	cancel := func(at time.Time) (open bool) {
		t.Helper()
		Update(t, db, func(tx *store.Tx) (err error) {
			open, err = tx.CancelJob(t.Context(), j.ID, at)
			return err
		})
		return open
	}
	if !cancel(stamp().Add(time.Second)) || !cancel(stamp().Add(time.Minute)) {
		t.Error("CancelJob of an open job says that it is closed")
	}
	j.Cancelled = stamp().Add(time.Second)
	check(t, "Job after CancelJob", j)(db.Job(t.Context(), j.ID))
	check(t, "OpenJobs after CancelJob", []store.Job{j})(db.OpenJobs(t.Context()))
	Update(t, db, func(tx *store.Tx) error {
		return tx.CloseJob(t.Context(), j.ID, stamp().Add(time.Hour), j.Counts, "")
	})
	if cancel(stamp().Add(2 * time.Hour)) {
		t.Error("CancelJob of a closed job says that it is open")
	}
	j.Closed, j.Args, j.Salt = stamp().Add(time.Hour), nil, nil
	check(t, "Job after CloseJob", j)(db.Job(t.Context(), j.ID))
	before, _ := db.Checkpoint()
	Update(t, db, func(tx *store.Tx) error {
		return tx.CloseJob(t.Context(), j.ID, stamp().Add(3*time.Hour), call.Counts{}, "again")
	})
	check(t, "Job after a second CloseJob", j)(db.Job(t.Context(), j.ID))
	if after, _ := db.Checkpoint(); after.Size != before.Size {
		t.Errorf("a second CloseJob appends %d records", after.Size-before.Size)
	}
	Verify(t, db, nil)
}

func groups() []job.Group {
	return []job.Group{
		{Number: 0, Folded: "web[01-02]", Count: 2, Status: call.Answered, Output: []byte(`"pong"`), Took: []time.Duration{time.Millisecond, 1500 * time.Microsecond}},
		{Number: 1, Folded: "db7", Count: 1, Status: call.Unreachable, Code: call.UnknownName, Detail: "nobody knows it"},
		{Number: 2, Folded: "big", Count: 1, Status: call.Answered, Output: bytes.Repeat([]byte("x"), 1<<20), Cut: 12, Sum: [32]byte{1}},
	}
}

func testResults(t *testing.T, p Place) {
	k := new(Keeper)
	db := open(t, p, Options(t, k))
	j := Job(stamp())
	AddJob(t, db, &j)
	want := groups()
	Update(t, db, func(tx *store.Tx) error { return tx.AddResults(t.Context(), j.ID, want) })
	asStored(want)
	diff(t, "Results", results(t, db, j.ID, 0), want)
	diff(t, "Results from 2 on", results(t, db, j.ID, 2), want[2:])
	check(t, "CountResults", 3)(db.CountResults(t.Context(), j.ID))
	if r := Verify(t, db, nil); r.Size != 4 || r.Results != 3 {
		t.Errorf("Verify checked %d records and %d results; want 4 and 3", r.Size, r.Results)
	}
	err := db.Update(t.Context(), func(tx *store.Tx) error {
		return tx.AddResults(t.Context(), j.ID, []job.Group{{Number: store.MaxGroups}})
	})
	if call.CodeOf(err) != call.TooMany {
		t.Errorf("AddResults of group %d = %v; want too many", store.MaxGroups, err)
	}
}

// asStored gives groups that were the first results of the first job what the store gives them.
func asStored(groups []job.Group) {
	for i := range groups {
		groups[i].Sum = [32]byte{}
		groups[i].Record = int64(i + 1)
	}
}

func results(t *testing.T, db *store.DB, jobID call.JobID, first int) []job.Group {
	t.Helper()
	var got []job.Group
	for g, err := range db.Results(t.Context(), jobID, first) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, g)
	}
	return got
}

// So many rows that an engine may have another way for them.
func testManyResults(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	j := Job(stamp())
	AddJob(t, db, &j)
	var want []job.Group
	for len(want) < 300 {
		want = append(want, groups()[:2]...)
	}
	for i := range want {
		want[i].Number = i
	}
	add := func(tx *store.Tx) error { return tx.AddResults(t.Context(), j.ID, want) }
	Update(t, db, add)
	if err := db.Update(t.Context(), add); err == nil {
		t.Error("the same results were added twice")
	}
	asStored(want)
	diff(t, "Results", results(t, db, j.ID, 0), want)
	if r := Verify(t, db, nil); r.Results != 300 {
		t.Errorf("Verify checked %d results; want 300", r.Results)
	}
}

func testTables(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	ctx := t.Context()
	m := store.Minion{Name: "web1", Fingerprint: "sha256:aa", FirstSeen: stamp(), LastSeen: stamp(), AgentVersion: "1", Address: "10.0.0.1:1", FactsDigest: []byte{}}
	c := enrol.Cert{Serial: "0a", Identity: pki.Identity{Role: "minion", Name: "web1"}, Fingerprint: "sha256:aa", DER: []byte("der"), NotBefore: stamp(), NotAfter: stamp().Add(time.Hour), GrantedBy: "token/1"}
	r := enrol.Pending{Identity: pki.Identity{Role: "minion", Name: "web2"}, Fingerprint: "sha256:bb", CSR: []byte("csr"), Source: netip.MustParseAddr("10.0.0.2"), First: stamp(), Last: stamp(), Conflict: "taken"}
	k := enrol.Token{ID: "1", Hash: [32]byte{1}, Name: "web*", Role: "minion", Uses: 2, Expires: stamp(), Replace: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/8")}, CreatedBy: "operator/alice", Created: stamp()}
	g := store.Group{Name: "web", Members: "web[01-02]"}
	l := store.Revocations{Number: 3, Signed: []byte("list"), Issued: stamp()}
	put := func(tx *store.Tx) error {
		return errors.Join(tx.PutMinion(ctx, m), tx.PutCert(ctx, c), tx.PutPending(ctx, r), tx.PutToken(ctx, k),
			tx.PutGroup(ctx, g), metatest.Set(ctx, tx, "x", "y"))
	}
	Update(t, db, put)
	m.Address, c.Reason, c.Revoked, r.Rejected, k.Used, g.Members = "10.0.0.9:1", "lost", stamp(), true, 1, "web1"
	Update(t, db, put) // changes what is there
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.PutRevocations(ctx, store.Revocations{Number: 2, Signed: []byte("old")}), tx.PutRevocations(ctx, l))
	})
	err := db.Update(ctx, func(tx *store.Tx) error { return tx.PutRevocations(ctx, store.Revocations{Number: 3}) })
	if call.CodeOf(err) != call.Conflict {
		t.Errorf("PutRevocations of an old number = %v; want conflict", err)
	}
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.PutFacts(ctx, "web1", stamp(), []byte("digest"), []byte("{}")), tx.SetDialAddress(ctx, "web1", "web1:51234"), tx.SeeMinion(ctx, "web1", stamp().Add(time.Hour), "2", "10.0.0.3:1"))
	})
	m.FactsAt, m.FactsDigest, m.Facts, m.DialAddress = stamp(), []byte("digest"), []byte("{}"), "web1:51234"
	m.LastSeen, m.AgentVersion, m.Address = stamp().Add(time.Hour), "2", "10.0.0.3:1"
	short := m
	short.Facts = nil
	check(t, "Minion", m)(db.Minion(ctx, "web1"))
	check(t, "Minions", []store.Minion{m})(db.Minions(ctx, true))
	check(t, "MinionsNamed", []store.Minion{m})(db.MinionsNamed(ctx, []string{"a", m.Name}, true))
	many := make([]string, 600)
	for i := range many {
		many[i] = fmt.Sprint("a", i)
	}
	check(t, "MinionsNamed in another range", []store.Minion(nil))(db.MinionsNamed(ctx, many, false))
	check(t, "MinionsNamed by range", []store.Minion{short})(db.MinionsNamed(ctx, append(many, m.Name), false))
	check(t, "Minions without facts", []store.Minion{short})(db.Minions(ctx, false))
	check(t, "Cert", c)(db.Cert(ctx, "0a"))
	check(t, "CertsOf", []enrol.Cert{c})(db.CertsOf(ctx, "minion", "web1"))
	check(t, "CertsAt of one that was revoked", []enrol.Cert(nil))(db.CertsAt(ctx, stamp()))
	brief := c
	brief.DER = nil
	for _, role := range []string{"", "minion", "operator"} {
		var got []enrol.Cert
		for x, err := range db.EachCert(ctx, role) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, x)
		}
		want := []enrol.Cert{brief}
		if role == "operator" {
			want = nil
		}
		diff(t, "EachCert of role "+role, got, want)
	}
	check(t, "PendingOf", r)(db.PendingOf(ctx, "minion", "web2", "sha256:bb"))
	check(t, "Pendings", []enrol.Pending{r})(db.Pendings(ctx))
	check(t, "Token", k)(db.Token(ctx, "1"))
	check(t, "Tokens", []enrol.Token{k})(db.Tokens(ctx))
	check(t, "Group", g)(db.Group(ctx, "web"))
	check(t, "GroupsNamed", []store.Group{g})(db.GroupsNamed(ctx, strings.Fields("a b c d e f g h i web")))
	check(t, "Groups", []store.Group{g})(db.Groups(ctx))
	check(t, "Revocations", l)(db.Revocations(ctx))
	check(t, "Meta", "y")(metatest.Get(ctx, db, "x"))
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.DeleteMinion(ctx, "web1"), tx.DeleteCert(ctx, "0a"), tx.DeletePending(ctx, "minion", "web2", "sha256:bb"), tx.DeleteToken(ctx, "1"), tx.DeleteGroup(ctx, "web"))
	})
	check(t, "Minions when none is left", []store.Minion(nil))(db.Minions(ctx, true))
}

func check[T any](t *testing.T, what string, want T) func(got T, err error) {
	return func(got T, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", what, err)
			return
		}
		diff(t, what, got, want)
	}
}

func testAbsent(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	ctx := t.Context()
	id := call.NewJobID(stamp())
	read := func(_ any, err error) error { return err }
	write := func(fn func(tx *store.Tx) error) error { return db.Update(ctx, fn) }
	for name, err := range map[string]error{
		"Job":            read(db.Job(ctx, id)),
		"Minion":         read(db.Minion(ctx, "x")),
		"Cert":           read(db.Cert(ctx, "x")),
		"PendingOf":      read(db.PendingOf(ctx, "x", "x", "x")),
		"Token":          read(db.Token(ctx, "x")),
		"Group":          read(db.Group(ctx, "x")),
		"Revocations":    read(db.Revocations(ctx)),
		"Meta":           read(metatest.Get(ctx, db, "x")),
		"Record":         read(db.Record(ctx, 0)),
		"ClusterVersion": read(db.ClusterVersion(ctx)),
		"ClusterKey":     read(db.ClusterKey(ctx)),
		"CountResults":   read(db.CountResults(ctx, id)),
		"Node":           read(db.Node(ctx, "x")),
		"NodeOf":         read(db.NodeOf(ctx, "x")),
		"Nonce":          read(db.Nonce(ctx, []byte("x"))),
		"NonceOf":        read(db.NonceOf(ctx, "x")),
		"CancelJob": write(func(tx *store.Tx) error {
			_, err := tx.CancelJob(ctx, id, stamp())
			return err
		}),
		"CloseJob":       write(func(tx *store.Tx) error { return tx.CloseJob(ctx, id, stamp(), call.Counts{}, "") }),
		"AddResults":     write(func(tx *store.Tx) error { return tx.AddResults(ctx, id, groups()) }),
		"PutFacts":       write(func(tx *store.Tx) error { return tx.PutFacts(ctx, "x", stamp(), nil, nil) }),
		"SetDialAddress": write(func(tx *store.Tx) error { return tx.SetDialAddress(ctx, "x", "y") }),
		"DeleteGroup":    write(func(tx *store.Tx) error { return tx.DeleteGroup(ctx, "x") }),
	} {
		if !errors.Is(err, store.ErrNotFound) {
			t.Errorf("%s of what is not there = %v; want ErrNotFound", name, err)
		}
	}
	for _, err := range db.Results(ctx, id, 0) {
		if !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Results of what is not there = %v; want ErrNotFound", err)
		}
	}
}

func testIsolation(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	ctx := t.Context()
	own := errors.New("own error")
	var wg sync.WaitGroup
	errs := make([]error, 100)
	for i := range errs {
		wg.Go(func() {
			errs[i] = db.Update(ctx, func(tx *store.Tx) error {
				if _, err := tx.Audit(&auditpb.Record{Action: "test", Subject: fmt.Sprint(i)}); err != nil {
					return err
				}
				if err := tx.PutGroup(ctx, store.Group{Name: fmt.Sprintf("g%02d", i)}); err != nil {
					return err
				}
				if i%3 == 0 {
					return own
				}
				return nil
			})
		})
	}
	wg.Wait()
	for i, err := range errs {
		if i%3 == 0 != errors.Is(err, own) {
			t.Errorf("write %d = %v", i, err)
		}
	}
	got, err := db.Groups(ctx)
	if err != nil || len(got) != 66 {
		t.Errorf("%d groups are stored, %v; want 66", len(got), err)
	}
	if r := Verify(t, db, nil); r.Size != 66 {
		t.Errorf("%d records; want 66", r.Size)
	}
}

func testReopen(t *testing.T, p Place) {
	k := new(Keeper)
	opt := Options(t, k)
	db := p.Open(t, opt)
	id := db.LogID()
	began := time.Now()
	jobs := make([]store.Job, 300) // more than one stored node of the tree
	for i := range jobs {
		jobs[i] = Job(stamp())
		AddJob(t, db, &jobs[i])
	}
	head, note := db.Checkpoint()
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if most := int(time.Since(began)/(3*time.Second)) + 3; k.Kept() > most { // at the start, the first, and the one at the end
		t.Errorf("%d checkpoints are kept outside in %v; want at most %d", k.Kept(), time.Since(began), most)
	}
	if !bytes.Equal(k.Note(), note) {
		t.Errorf("outside is kept %q; want the newest, %q", k.Note(), note)
	}
	if err := db.Update(t.Context(), func(*store.Tx) error { return nil }); call.CodeOf(err) != call.Unavailable {
		t.Errorf("Update of a closed store = %v; want unavailable", err)
	}
	opt.Outside = Outside(k.Note())
	db = open(t, p, opt)
	if db.LogID() != id || db.AuditProblem() != "" || db.Problem() != "" {
		t.Errorf("opened again: log %q, problems %q, %q; want %q and none", db.LogID(), db.AuditProblem(), db.Problem(), id)
	}
	if again, _ := db.Checkpoint(); again != head {
		t.Errorf("opened again: %v; want %v", again, head)
	}
	j := Job(stamp())
	AddJob(t, db, &j)
	if r := Verify(t, db, k.Note()); r.Size != 301 {
		t.Errorf("%d records; want 301", r.Size)
	}
	for _, old := range []int64{0, 1, 255, 256, 300, 301} {
		checkHead(t, db, old, jobs)
	}
}

// checkHead checks that what a minion gets continues a log of old records.
func checkHead(t *testing.T, db *store.DB, old int64, jobs []store.Job) {
	t.Helper()
	var tree audit.Tree
	for row, err := range db.LogRows(t.Context(), 0, old) {
		if err != nil {
			t.Fatal(err)
		}
		tree.Append(nil, row.Hash)
	}
	c, note := db.Checkpoint()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := audit.NewSigner(c.LogID, "any", key) // HeadFor does not ask whose it is
	if err != nil {
		t.Fatal(err)
	}
	remembered, err := signer.Sign(audit.Checkpoint{LogID: c.LogID, Size: old, Root: tree.Root()})
	if err != nil {
		t.Fatal(err)
	}
	head, err := db.HeadFor(t.Context(), remembered)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(head.GetCheckpoint(), note) {
		t.Errorf("HeadFor(%d) has another checkpoint", old)
	}
	if err := audit.CheckConsistency(head.GetProof(), old, tree.Root(), c.Size, c.Root); err != nil {
		t.Errorf("HeadFor(%d): %v", old, err)
	}
}

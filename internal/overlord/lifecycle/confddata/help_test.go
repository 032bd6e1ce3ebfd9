package confddata

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/cluster"
)

// ledger is an overlord that does not serve, whose inventory the test makes.
type ledger struct {
	*Keeper
	shut func()
	log  *syncBuffer
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// openAt opens an overlord's state.
func openAt(t testing.TB, dir string) *ledger {
	t.Helper()
	log := new(syncBuffer)
	co, shut := coretest.OpenAt(t, dir, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	m, err := methods.New(co)
	l := &ledger{New(co, access.New(co, m)), shut, log}
	if err := errors.Join(err, l.Load(t.Context())); err != nil {
		t.Fatal(err)
	}
	return l
}

func newLedger(t testing.TB, machines ...string) *ledger {
	t.Helper()
	l := openAt(t, filepath.Join(t.TempDir(), "state"))
	t.Cleanup(l.shut)
	l.enrol(machines...)
	return l
}

// enrol makes machines known, with addresses as if they had been connected.
func (l *ledger) enrol(machines ...string) {
	i := &l.reader
	i.mu.Lock()
	defer i.mu.Unlock()
	for n, m := range machines {
		l.Fleet.Enrolled(m)
		i.from[m] = machineAddress{address: fmt.Sprintf("192.0.%d.%d", 2+(n+1)>>8, (n+1)&255)}
	}
}

func as(ctx context.Context, name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(ctx, caller.Caller{Identity: id, Local: name == caller.Root})
}

func root(t testing.TB) context.Context { return as(t.Context(), caller.Root) }

// done makes a change that must succeed, and gives the serial.
func done[R any](t testing.TB, f func(context.Context, *R) (*apipb.ClusterChanged, error), r *R) uint64 {
	t.Helper()
	out, err := f(root(t), r)
	if err != nil {
		t.Fatal(err)
	}
	return out.Serial
}

func (l *ledger) candidate(t testing.TB, names ...string) uint64 {
	t.Helper()
	return done(t, l.SetCandidates, &apipb.ClusterSetCandidatesRequest{Nodes: names})
}

// records returns the audit records from an index on.
func (l *ledger) records(t testing.TB, from int64) (out []*auditpb.Record) {
	t.Helper()
	for row, err := range l.Storage.DB.LogRows(t.Context(), from, l.Storage.LogSize()) {
		if err != nil {
			t.Fatal(err)
		}
		var r auditpb.Record
		if err := proto.Unmarshal(row.Leaf, &r); err != nil {
			t.Fatal(err)
		}
		out = append(out, &r)
	}
	return out
}

// verified returns what the header of the version in force says.
func (l *ledger) verified(t testing.TB) *cluster.Signed {
	t.Helper()
	v := l.current()
	h, err := cluster.Verify(l.Trust, v.header, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	doc, err := h.Unpack(v.data)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(doc, v.doc.Bytes()) || h.Serial != v.serial || h.Serial != v.doc.Serial() || h.Cluster != v.doc.UUID() || h.KeyDigest != cluster.KeyDigest(v.key) || !slices.Equal(h.Candidates, v.candidates) {
		t.Fatalf("the header of version %d says %+v", v.serial, h)
	}
	return h
}

// count asks the database of an overlord that runs for a number.
func (l *ledger) count(t testing.TB, query string, args ...any) (n int) {
	t.Helper()
	db := sqlOf(t, l.Dir.Path())
	defer db.Close()
	if err := db.QueryRow(query, args...).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

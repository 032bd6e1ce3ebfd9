package storage_test

import (
	"bytes"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/metatest"
)

// remove closes the store and removes files.
func (s *site) remove(names ...string) {
	s.t.Helper()
	s.stop()
	for _, name := range names {
		must(s.t, s.dir.Remove(name))
	}
}

// rollBack adds a record, closes the store, and puts files back as they were before that record.
func (s *site) rollBack(names ...string) {
	s.t.Helper()
	s.stop()
	saved := make(map[string][]byte)
	for _, name := range names {
		saved[name] = s.read(name)
	}
	must(s.t, s.start())
	s.addRecord()
	s.stop()
	for name, b := range saved {
		must(s.t, s.dir.WriteFile(name, b))
	}
}

func (s *site) markAsBackup() {
	s.update(func(tx storage.EnrolTx) error { return metatest.Set(tx.Ctx, tx.Tx, "restored", "Monday") })
}

// markFollows reports whether the mark gets the checkpoint of a new record.
func (s *site) markFollows() bool {
	s.addRecord()
	_, note := s.DB.Checkpoint()
	return bytes.HasPrefix(s.read(statedir.Mark), note)
}

func TestRestoredStoreStartsOnHold(t *testing.T) {
	t.Parallel()
	const lost = "it has 1 audit records, and had 2 before"
	for _, tt := range []struct {
		name    string
		restore func(s *site)
		why     string
		records int // A log with a problem takes no record of the restore.
	}{
		{"backup", (*site).markAsBackup, "it is the backup of Monday", 1},
		{"older than its mark", func(s *site) { s.rollBack(statedir.Store, statedir.Checkpoint) }, lost, 1},
		{"older than its checkpoint", func(s *site) { s.rollBack(statedir.Store, statedir.Mark) }, lost, 0},
		{"copied", func(s *site) { s.remove(statedir.Mark) }, "it was put into a new state directory", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			s.addRecord()
			tt.restore(s)
			s.faults.FailAll("SaveRestore")
			wantError(t, s.start(), "save the restore hold")
			s.faults.Mend()
			for range 2 { // A restart neither ends the hold nor begins another.
				must(t, s.start())
				if why := s.Restore().Why; why != tt.why || call.CodeOf(s.CheckNotHeld()) != call.Unavailable {
					t.Errorf("held: %v, because %q; want %q", s.Held(), why, tt.why)
				}
				if n := len(s.audited(audit.ActionRestored)); n != tt.records {
					t.Errorf("%d records of the restore; want %d", n, tt.records)
				}
			}
		})
	}
}

func TestRestartIsNoRestore(t *testing.T) {
	t.Parallel()
	s, at := newSite(t), time.UnixMilli(1_790_000_000_000)
	s.addRecord()
	lagging := s.read(statedir.Mark) // A power cut may leave an older mark.
	must(t, s.Record(t.Context(), &auditpb.Record{Action: "test", TimeMs: at.UnixMilli()}))
	s.sweep(func() error {
		s.stop()
		return errors.Join(s.dir.WriteFile(statedir.Mark, lagging), s.start())
	})
	if err := s.CheckNotHeld(); err != nil || !s.Recorded.Equal(at) {
		t.Errorf("after a restart: %v, and the newest record is of %v; want %v", err, s.Recorded, at)
	}

	s.stop()
	must(t, s.dir.WriteFile(statedir.Mark, []byte("damaged")))
	if must(t, s.start()); s.Held() || !s.markFollows() {
		t.Errorf("after a damaged mark: held because %q; want a new mark", s.Restore().Why)
	}

	// A release that knows no mark has left its address.
	s.remove(statedir.Mark)
	must(t, errors.Join(s.dir.WriteFile(statedir.Address, nil), s.dir.Root().Mkdir(statedir.Mark, 0o700)))
	if must(t, s.start()); s.Held() {
		t.Errorf("without a mark: held because %q", s.Restore().Why)
	}
	s.wantLogged("store.mark: is a directory")
}

func TestJoinedHostNeedsTheStatementAboutTheLogKey(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addRecord()
	statement := s.LogKeyStatement()
	wantError(t, s.CertifyLogKey(s.keys.Issuing.Load()), "certify the log key")
	s.remove(statedir.Mark)
	var err error
	s.keys, err = keyring.LoadShared(s.dir, s.cfg)
	must(t, err)
	if err := s.start(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open without %s = %v", statedir.LogCert, err)
	}
	must(t, s.dir.WriteFile(statedir.LogCert, statement))
	if must(t, s.start()); len(statement) == 0 || !bytes.Equal(s.LogKeyStatement(), statement) || s.Held() {
		t.Errorf("statement %x, held because %q; want %x and no hold", s.LogKeyStatement(), s.Restore().Why, statement)
	}
}

// An empty store would let every revoked operator in.
func TestLostStoreIsReplacedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addRecord()
	s.remove(statedir.Store)
	wantError(t, s.start(), "this overlord previously had one with 1 audit records")
	must(t, s.dir.WriteFile(statedir.StoreLost, nil))
	must(t, s.start())
	if _, err := s.dir.ReadFile(statedir.StoreLost); !s.Held() || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("held: %v, and the request: %v; want a hold, and the request used up", s.Held(), err)
	}
}

func TestHoldLastsUntilItsEndIsStored(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	s.Hold(ctx, "first proof")
	s.Hold(ctx, "second proof")
	if s.Restore().Why != "first proof" || s.markFollows() {
		t.Errorf("held because %q; want the first proof, and the mark kept as evidence", s.Restore().Why)
	}
	s.ChangeRestore(func(r *store.Restore) { r.Banned = map[string]string{"minion/web1": "stolen"} })
	s.sweep(func() error { return s.SaveRestore(ctx) })
	s.faults.FailAll("SaveRestore")
	if err := s.SaveRestore(ctx); err != nil {
		t.Errorf("SaveRestore without a change = %v; want no write", err)
	}
	s.sweep(func() error {
		if !s.Held() {
			t.Error("a failed write has ended the hold")
		}
		return s.EndHold(ctx, func(tx *store.Tx) error { return metatest.Set(ctx, tx, "finished", "yes") })
	})
	if !s.markFollows() {
		t.Error("the mark does not follow after the hold")
	}
	must(t, s.start())
	if r := s.Restore(); r.Held() || r.Ended.IsZero() || len(r.Banned) != 1 {
		t.Errorf("after a restart: %+v; want the hold ended and the ban kept", r)
	}
}

func TestDamagedLogTakesNoOrderUntilItIsRecovered(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	s.addRecord()
	s.remove(statedir.Checkpoint, statedir.Mark)
	must(t, s.dir.WriteFile(statedir.Address, nil))
	must(t, s.start())
	s.wantLogged("orders and enrolment are refused")
	if _, err := s.dir.ReadFile(statedir.Mark); err == nil || !strings.Contains(s.AuditProblem(), "is missing") {
		t.Errorf("problem %q, mark: %v; want no mark made of a damaged log", s.AuditProblem(), err)
	}
	err := s.BeginJob(ctx, s.planJob(nil), &auditpb.Record{Action: "order"}, nil, nil)
	wantError(t, err, "the audit log takes no records")

	s.faults.FailAll("(*DB).Recover")
	_, err = s.Recover(ctx, operator("root"), true, nil)
	wantError(t, err, faulttest.Text)
	s.faults.Mend()
	_, err = s.Recover(ctx, operator("root"), true, nil)
	if must(t, err); s.AuditProblem() != "" || !s.markFollows() {
		t.Errorf("problem %q after the recovery; want none, and a mark", s.AuditProblem())
	}
}

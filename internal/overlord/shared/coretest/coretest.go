// Package coretest gives tests of one part of the overlord a real Core.
package coretest

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/templatetest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/job"
)

// Open returns the Core of a top overlord, with real keys and an SQLite store, and closes it at the end
// of the test. Nothing listens.
func Open(t testing.TB) *core.Core {
	t.Helper()
	co, _ := OpenWithFaults(t)
	return co
}

// OpenWithFaults is Open for a test that makes the store fail.
func OpenWithFaults(t testing.TB) (*core.Core, *faulttest.Faults) {
	t.Helper()
	faults := new(faulttest.Faults)
	co, shut := open(t, filepath.Join(t.TempDir(), "state"), slog.New(slog.DiscardHandler), faults)
	t.Cleanup(shut)
	return co, faults
}

// OpenAt is Open for a state directory that the test closes itself.
func OpenAt(t testing.TB, state string, log *slog.Logger) (co *core.Core, shut func()) {
	t.Helper()
	return open(t, state, log, new(faulttest.Faults))
}

func open(t testing.TB, state string, log *slog.Logger, faults *faulttest.Faults) (co *core.Core, shut func()) {
	t.Helper()
	cfg, err := settings.Config{State: state, Root: t.TempDir(), Name: "overlord"}.WithDefaults()
	must(t, err)
	dir, err := pki.OpenDir(state)
	must(t, err)
	co = core.New(cfg, dir, log)
	co.Life = t.Context()
	co.AllParts = core.PartList{{Roster: NoRoster{}}}
	co.Keys, err = keyring.Load(dir, cfg, time.Now())
	must(t, err)
	co.Trust, err = pki.NewTrust(co.Keys.RootCert)
	must(t, err)
	ctx := store.WithInjector(templatetest.Use(t.Context(), t), faults)
	co.Storage, err = storage.Open(ctx, cfg, dir, co.Keys, co.Log, nil, co.Tasks.NoteChange)
	must(t, err)
	co.Directory = directory.NewKeeper(&co.Config, &co.Fleet, co.Storage, co.Parent == nil, co.Tasks.NoteChange)
	must(t, co.OpenClock(t.Context()))
	return co, func() { must(t, errors.Join(co.Storage.Close(), dir.Close())) }
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WriteFile writes a file of the state directory.
func WriteFile(t testing.TB, co *core.Core, name, text string) {
	t.Helper()
	must(t, co.Dir.WriteFile(name, []byte(text)))
}

// SetGroup makes a fixed group.
func SetGroup(t testing.TB, co *core.Core, name string, members ...string) {
	t.Helper()
	_, err := co.Storage.SetGroup(t.Context(), caller.Caller{}, name, members, apipb.SetGroupRequest_REPLACE)
	must(t, err)
}

// AddMachine makes a machine known, with facts unless they are empty.
func AddMachine(t testing.TB, co *core.Core, name, facts string) {
	t.Helper()
	co.Fleet.Enrolled(name)
	if facts != "" {
		must(t, co.Storage.PutFacts(t.Context(), name, []byte(facts)))
	}
}

// PutCert stores a certificate that ended so long ago. With a reason, it was revoked so long ago.
func PutCert(t testing.TB, co *core.Core, id, serial string, ended, revoked time.Duration, reason string) {
	t.Helper()
	who, err := pki.ParseIdentity(id)
	must(t, err)
	now := time.UnixMilli(time.Now().UnixMilli())
	c := enrol.Cert{Identity: who, Serial: serial, Fingerprint: "sha256:" + serial, NotBefore: now.Add(-ended - pki.MinionLife), NotAfter: now.Add(-ended), Reason: reason}
	if reason != "" {
		c.Revoked = now.Add(-revoked)
	}
	must(t, co.Storage.UpdateCerts(t.Context(), func(tx storage.EnrolTx) error {
		if who.Role == pki.Overlord {
			return errors.Join(tx.PutSub(who.Name), tx.PutCert(c))
		}
		return tx.PutCert(c)
	}))
}

// RollBack makes the store look like an older copy: a machine shows a checkpoint that is ahead of the log.
func RollBack(t testing.TB, co *core.Core) {
	t.Helper()
	signer, err := audit.NewSigner(co.Storage.LogID(), co.Config.Name, co.Keys.LogKey)
	must(t, err)
	note, err := signer.Sign(audit.Checkpoint{LogID: co.Storage.LogID(), Size: co.Storage.LogSize() + 1000})
	must(t, err)
	_, err = co.Storage.Head(t.Context(), "m2", [][]byte{note})
	must(t, err)
}

// NoRoster is the guard of a fleet without a roster.
type NoRoster struct{}

// AdmitOrder admits every order.
func (NoRoster) AdmitOrder(context.Context, *job.Plan) error { return nil }

// AdmitSchedule admits every schedule.
func (NoRoster) AdmitSchedule(*roster.Evidence, time.Time, time.Time) error { return nil }

// ListProtected returns no machine.
func (NoRoster) ListProtected(context.Context) []string { return nil }

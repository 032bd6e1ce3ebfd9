package overlordtest_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion"
	"dominion/internal/overlord"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/upgradegate"
	"dominion/internal/store/snapshot"
	"dominion/internal/store/sqlite"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

const (
	markAsLastRelease = "UPDATE meta SET value = '8' WHERE name = 'format';"
	downgradeM01      = "UPDATE minions SET agent_version = '0.6.0' WHERE name = 'm01';"
)

// editStore runs SQL on the file of a stopped overlord.
func editStore(t *testing.T, f *fleettest.Fleet, statements string) {
	t.Helper()
	db, err := sqlite.File(filepath.Join(f.State, statedir.Store)).OpenExisting(sqlite.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(t.Context(), statements); err != nil {
		t.Fatal(err)
	}
}

// wantGated starts an overlord, which must exit with a refusal that contains text.
func wantGated(t *testing.T, cfg settings.Config, text string) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	err := overlord.Run(ctx, cfg, slog.New(slog.DiscardHandler))
	if _, isRefused := errors.AsType[*upgradegate.Refusal](err); !isRefused || !strings.Contains(err.Error(), text) {
		t.Fatalf("Run = %v; want a refusal with %q", err, text)
	}
}

func listMachine(t *testing.T, f *fleettest.Fleet, name string) *apipb.Minion {
	t.Helper()
	res, err := f.Conn.Fleet.Minions(t.Context(), &apipb.MinionsRequest{Target: name})
	if err != nil || len(res.Minions) != 1 {
		t.Fatalf("list %s: %v, %v", name, res, err)
	}
	return res.Minions[0]
}

// enrolAndStop leaves a machine on record, and offline.
func enrolAndStop(t *testing.T, f *fleettest.Fleet, name string) {
	t.Helper()
	m := f.Enrol(name, minion.Config{})
	f.Until("the store has the machine", func() bool { return f.Connected() == 1 && listMachine(t, f, name).LastSeenMs > 0 })
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	f.Await(0)
}

func hasUnsupportedNotice(t *testing.T, f *fleettest.Fleet, name string) bool {
	t.Helper()
	st, err := f.Conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range st.Notices {
		if n.Level == apipb.NoticeWarning && strings.Contains(n.Text, "before 0.7.0: "+name) {
			return true
		}
	}
	return false
}

func TestOlderStoreWithAnOldAgentStaysUnchanged(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	enrolAndStop(t, f, "m01")
	f.Down()
	editStore(t, f, markAsLastRelease+downgradeM01)
	cfg := *f.Settings()
	before, err := os.ReadFile(cfg.StoreAddress())
	if err != nil {
		t.Fatal(err)
	}

	wantGated(t, cfg, "m01 (0.6.0, ")
	if _, err := storage.CheckUpgrade(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "m01 (0.6.0, ") {
		t.Errorf("CheckUpgrade = %v; want the same refusal", err)
	}
	if after, _ := os.ReadFile(cfg.StoreAddress()); !bytes.Equal(before, after) {
		t.Error("the store has changed")
	}

	if err := snapshot.AcceptUpgrade(t.Context(), cfg.StoreAddress()); err != nil {
		t.Fatal(err)
	}
	f.Up()
	if !hasUnsupportedNotice(t, f, "m01") {
		t.Error("status does not warn of m01")
	}
}

func TestGateIsPassedOnceAndIgnoresRevokedMachines(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	enrolAndStop(t, f, "m01")
	enrolAndStop(t, f, "m02")
	f.Down()
	editStore(t, f, markAsLastRelease+downgradeM01+"UPDATE certs SET revoked_ms = 1 WHERE name = 'm01';")
	f.Up()

	f.Down()
	editStore(t, f, "UPDATE minions SET agent_version = '0.6.0';")
	f.Up()
	if !hasUnsupportedNotice(t, f, "m02") {
		t.Error("status does not warn of m02")
	}
}

func TestUnsupportedAgentIsDeniedAndShownOfflineUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	old := overlordtest.DialRaw(t, f, "m01", "")
	old.Send(session.TypeHello, 0, sessiontest.AddFeatures(&fleetpb.Hello{AgentVersion: "0.6.0"}))
	var goaway fleetpb.Goaway
	old.Until(session.TypeGoaway, &goaway, nil)
	if call.Code(goaway.Code) != call.Denied || !strings.Contains(goaway.Reason, "dominion install m01") {
		t.Fatalf("the agent gets %v; want denied, with the cure", &goaway)
	}

	f.Until("the version is stored", func() bool { return listMachine(t, f, "m01").AgentVersion == "0.6.0" })
	for _, when := range []string{"at once", "after a restart"} {
		m := listMachine(t, f, "m01")
		if m.Connected || !strings.Contains(m.String(), "version 0.6.0 is refused") {
			t.Errorf("%s: the machine is listed as %v", when, m)
		}
		if !hasUnsupportedNotice(t, f, "m01") {
			t.Errorf("%s: status does not warn", when)
		}
		f.Down()
		f.Up()
	}

	new(overlordtest.FakeMinion).Connect(t, f, "m01")
	if hasUnsupportedNotice(t, f, "m01") {
		t.Error("status still warns of a machine that is connected")
	}
}

func TestAgentWithoutFeaturesIsDeniedWhateverItsVersion(t *testing.T) {
	t.Parallel()
	old := overlordtest.DialRaw(t, fleettest.Start(t, fleettest.Config()), "m01", "")
	old.Send(session.TypeHello, 0, &fleetpb.Hello{AgentVersion: "devel"})
	var goaway fleetpb.Goaway
	old.Until(session.TypeGoaway, &goaway, nil)
	if call.Code(goaway.Code) != call.Denied {
		t.Fatalf("the agent gets %v; want denied", &goaway)
	}
}

//go:build system

package overlordtest_test

import (
	"path"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

func TestStandbyPassesTheGateAtItsStartAndNeverAtATakeover(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	store := server.Database()
	location, _, _ := strings.Cut(store, "?")
	database := path.Base(location)
	isMarked := func() bool {
		return strings.TrimSpace(server.SQL(database, "SELECT value FROM meta WHERE name = 'format'")) != "8"
	}
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store, Autosign: fleettest.Config().Autosign})
	enrolAndStop(t, f, "m01")
	cfg := another(t, f, store)

	server.SQL(database, markAsLastRelease+downgradeM01)
	wantGated(t, cfg, "m01 (0.6.0, ")

	server.SQL(database, "UPDATE minions SET agent_version = '0.7.0'")
	_, end := standBy(t, cfg)
	defer end()
	if isMarked() {
		t.Error("a host that stands by has written to the store")
	}

	server.SQL(database, downgradeM01)
	f.Down()
	wait.Until(t, "the other host has taken over", func() bool {
		_, err := statusOf(t, cfg.State)
		return err == nil
	})
	if !isMarked() {
		t.Error("the active host has not marked the store")
	}
}

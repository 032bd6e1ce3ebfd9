package jobs

import (
	"testing"

	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
)

func opened(t *testing.T) *Manager {
	t.Helper()
	co := coretest.Open(t)
	ac := access.New(co, nil)
	return New(co, ac, nil, nil, nil, files.New(co, nil), cleanups.New(co, ac, eventstore.New(co, nil)))
}

// What a store put back from a back-up does not know is not said to be stored.
func TestResultsOfAnOlderStoreAreKept(t *testing.T) {
	t.Parallel()
	o := opened(t)
	if err := o.LoadOpen(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !o.mayDiscardResult(nil, "m1") {
		t.Error("of a job that is not open any more")
	}
	coretest.RollBack(t, o.Core)
	if o.mayDiscardResult(nil, "m1") {
		t.Error("with a log that was rolled back")
	}
}

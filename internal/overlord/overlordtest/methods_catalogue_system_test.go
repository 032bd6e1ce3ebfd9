//go:build system

package overlordtest_test

import (
	"encoding/json"
	"sync/atomic"
	"testing"

	"dominion/api/fleetpb"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/wire/session"
	"dominion/module"
)

// A machine that was too slow to answer has what another one that offers the same
// told, and is asked again if there is none.
func TestOffersOfSlowMachines(t *testing.T) {
	night.Only(t) // It waits for 10 s. The tests in offers_test.go show the same by a simulated clock.
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	none := func() *fleetpb.Result { return nil }
	common, rare := offerOf(t, "raid.check", module.Read), offerOf(t, "raid.repair", module.Change)
	(&offering{offer: common, answer: none}).connect(t, f, "m0", offerDigest(common))
	(&offering{offer: common}).connect(t, f, "m1", offerDigest(common))
	var asked atomic.Int32
	late := &offering{offer: rare, asked: &asked}
	late.answer = func() *fleetpb.Result {
		if asked.Load() == 1 {
			return nil
		}
		b, _ := json.Marshal(session.OfferResult{Offer: rare})
		return &fleetpb.Result{Output: b}
	}
	late.connect(t, f, "m2", offerDigest(rare))
	f.Until("all are counted", func() bool { return offered(t, f, "raid.check") == "2" && offered(t, f, "raid.repair") == "1" })
}

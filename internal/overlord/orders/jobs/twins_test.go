package jobs

import (
	"testing"
)

func TestStopIsNotConfirmedForAnOfflineTwin(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.connect("m1")
		id := g.start(order{to: "m1"}).Run.Plan.ID
		_, leave := g.Fleet.AddTwin("m1", "key", "cloned")
		leave()
		g.allow("m2")
		g.Review()
		g.wantUnconfirmed(id, "m1")

		g.Fleet.CloneRenamed("m1")
		g.must(g.Retell(t.Context()))
		g.wantUnconfirmed(id, "")
	})
}

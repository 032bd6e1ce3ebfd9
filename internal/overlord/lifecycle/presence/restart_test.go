package presence

import (
	"testing"
	"time"
)

func TestRefusalOfMostMachinesOutlastsARestart(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.must(s.raiseFleetRefusal(t.Context(), "all refuse"))
	s.wantEvents("before the restart", "critical overlord")

	s.began = time.Now().Add(time.Second)
	s.wantChecked("no machine is back", "")

	s.IsSettled.Store(true)
	s.wantChecked("nobody refuses any more", "ok overlord")
}

package simtest

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
)

func TestDeletingCopyNeverFollowsANewerOne(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.makeDir("site")
		s.write("site/index", "old")
		s.write("fix", "new")
		to := s.makeDir("srv/site")

		older := s.root.do("copy site m01:" + to + " --delete --at +20s --async").word()
		s.bubble.Pass(time.Second)
		newer := s.root.do("copy fix m01:" + to + "/fix --async").word()
		s.root.try("job watch", older).exits(3).tells("the newer job " + newer + " has just copied")
		if !fleettest.Exists(to + "/fix") {
			t.Error("the older copy has deleted the newer one's file")
		}
	})
}

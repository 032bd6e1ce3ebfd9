//go:build system

package systemtest_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetNameWithTwoRequestsIsLeftAloneOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up()
	other := *s
	other.dir = t.TempDir()
	s.minion("web2")
	other.minion("web2")
	s.until("both ask", func() bool { return strings.Count(s.root.do("cert pending").out.String(), "sha256:") >= 2 })
	s.root.try("cert sign *").tells("not signed: web2 (")
}

package simtest

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/overlord/shared/statedir"
)

func TestStatusNamesSitesWithoutAPolicy(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		const text = "no policy, so nobody can send orders"
		mid, low := startTreeWithPolicy(top)
		top.root.do("status").prints("mid, mid/low: " + text)

		noError(t, os.WriteFile(filepath.Join(mid.config.State, statedir.Policy), []byte(pingOnlyPolicy), 0o600))
		mid.restart()
		top.root.sees("status", " mid/low: "+text).lacks("mid, ")

		low.Down()
		top.root.try("status").lacks("no policy")
	})
}

func TestFuncNeedsItsOwnDelegateAndFollowsABuiltMap(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.start(1)
		east := top.sub("east")
		east.enrol("far1")

		top.root.do("call * test.ping").prints("far1")
		top.root.do("func * call test ping").prints("m01").lacks("far1")
		top.root.do("func * ping").prints("m01").lacks("far1")

		top.root.do("map build")
		east.enrol("far2")
		top.root.do("func * call test ping").lacks("far1")
		top.root.do("func * call --delegate test ping").prints("far1").lacks("far2")
	})
}

func TestWrittenDelegateTakesFuncBelowSites(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Delegate = true
		top.start(1)
		top.sub("east").enrol("far1")
		top.root.do("map build")
		top.root.do("func * call test ping").prints("m01", "far1")
	})
}

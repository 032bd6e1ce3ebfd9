package simtest

import (
	"testing"
)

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

package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressCountsPackagesAndBreaksSilence(t *testing.T) {
	var screen strings.Builder
	synctest.Test(t, func(t *testing.T) {
		p := newProgress(&screen, 4)
		go p.reportWhileQuiet(t.Context())

		time.Sleep(15 * time.Second)
		p.noteEvent(event{Package: "dominion/untested", Action: skip})
		p.noteEvent(event{Package: "dominion/same", Output: "ok  \tdominion/same\t(cached)\n"})
		p.noteEvent(event{Package: "dominion/same", Action: pass})
		p.noteEvent(event{Package: "dominion/good", Test: "TestX", Action: pass})
		p.noteEvent(event{Package: "dominion/good", Action: pass, Elapsed: 2})

		time.Sleep(30 * time.Second)
		p.noteEvent(event{Package: "dominion/bad", Action: fail, Elapsed: 30})
	})

	const want = `✓  good [3/4] (2.0s)
…  building and running for 35s: 3 of 4 packages done, 1 tests passed
✖  bad [4/4] (30.0s)
`
	if got := screen.String(); got != want {
		t.Errorf("the screen shows\n%swant\n%s", got, want)
	}
}

package simtest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
)

// ledger is a command that records its runs.
type ledger struct {
	*fleettest.Script
	t *testing.T
}

func (s *site) ledger(name string) *ledger { return &ledger{s.bubble.NewScript(name), s.t} }

// heldLedger returns a command that runs until Release.
func (s *site) heldLedger(name string) *ledger { return &ledger{s.bubble.NewHeldScript(name), s.t} }

// slowLedger returns a command that takes some time.
func (s *site) slowLedger(name string, takes time.Duration) *ledger {
	return &ledger{s.bubble.NewSlowScript(name, takes), s.t}
}

// once wants each of n machines to have run the command once.
func (l *ledger) once(n int) {
	l.t.Helper()
	if len(l.Runs()) != n || len(slices.Compact(l.Runs())) != n {
		l.t.Errorf("%q ran on %q; want it once on each of %d machines", l.Line, l.Runs(), n)
	}
}

// heldSteps is a list whose first step waits for the test, and so does its last, which has always.
type heldSteps struct {
	job                 string
	first, second, last *ledger
}

func (s *site) beginHeldSteps(machine string, flags ...string) heldSteps {
	h := heldSteps{first: s.heldLedger("first"), second: s.ledger("second"), last: s.heldLedger("last")}
	text := fmt.Sprintf("- {timeout: 1h, run: '%s'}\n- run: %s\n- {timeout: 1h, always: true, run: '%s'}\n",
		h.first.Line, h.second.Line, h.last.Line)
	h.job = s.root.do("steps --async "+s.write(machine+".yaml", text)+" "+machine, flags...).word()
	s.Until("the first step runs", func() bool { return len(h.first.Runs()) == 1 })
	return h
}

func (h heldSteps) awaitCleanup(s *site) {
	s.t.Helper()
	s.Until("the last step runs", func() bool { return len(h.last.Runs()) == 1 })
	h.second.once(0)
	h.last.Release()
}

// patchFile is a file of steps: drain, a patch that waits for the test, check, and undrain with always.
type patchFile struct {
	s                            *site
	path                         string
	drain, patch, check, undrain *ledger
}

func (s *site) writePatchFile(name string) patchFile {
	p := patchFile{
		s: s, drain: s.ledger(name + ".drain"), patch: s.heldLedger(name + ".patch"),
		check: s.ledger(name + ".check"), undrain: s.ledger(name + ".undrain"),
	}
	const format = "- run: %s\n- {timeout: 1h, run: '%s'}\n- run: %s\n- {id: undrain, always: true, run: '%s'}\n"
	text := fmt.Sprintf(format, p.drain.Line, p.patch.Line, p.check.Line, p.undrain.Line)
	p.path = s.write(name+".yaml", text)
	return p
}

func (p patchFile) awaitPatching(machines int) {
	p.s.t.Helper()
	p.s.Until("the patch runs", func() bool { return len(p.patch.Runs()) == machines })
}

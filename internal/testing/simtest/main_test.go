package simtest

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)       // The heap is small, so the collector would take a fifth of the CPU time.
	debug.SetMemoryLimit(3 << 30) // The heap grows with -count, since cobra keeps a little of each command.
	m.Run()
}

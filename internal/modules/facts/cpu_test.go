package facts

import (
	"testing"

	"github.com/shirou/gopsutil/v4/cpu"
)

func TestCPUIsAsGopsutilReportsIt(t *testing.T) {
	want, err := cpu.InfoWithContext(t.Context())
	if err != nil || len(want) == 0 {
		t.Fatalf("gopsutil found %d CPUs: %v", len(want), err)
	}
	var f Facts
	if err := f.cpu(t.Context()); err != nil || f.CPU != (CPU{Model: want[0].ModelName, Count: len(want)}) {
		t.Errorf("got %+v, %v; want %d of %q", f.CPU, err, len(want), want[0].ModelName)
	}
}

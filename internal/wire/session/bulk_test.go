package session

import (
	"fmt"
	"io"
	"os"
	"testing"
)

// countReadsAndWrites returns how many of these system calls the process has made.
func countReadsAndWrites(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skipf("SKIPPED: this system does not count system calls: %v", err)
	}
	var ignored, reads, writes int
	const format = "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d"
	must(fmt.Sscanf(string(text), format, &ignored, &ignored, &reads, &writes))(t)
	return reads + writes
}

// With a call for each TLS record, a MiB takes 64 writes and at least as many reads.
func TestLongStreamTakesFewSystemCalls(t *testing.T) {
	const mebibytes, most = 16, 90
	h, streams := accepting(1)
	f := pair(t, &Options{Handler: h}, &Options{}, false)
	out := must(f.minion.Open(t.Context(), 1, "stdout"))(t)
	in := receive(t, streams, "stream")
	data := pattern(mebibytes << 20)

	before := countReadsAndWrites(t)
	go func() { _, _ = out.Write(data) }()
	must(io.ReadFull(in, make([]byte, len(data))))(t)
	calls := (countReadsAndWrites(t) - before) / mebibytes
	t.Logf("%d reads and writes for each MiB", calls)
	if calls > most {
		t.Errorf("that is more than %d", most)
	}
}

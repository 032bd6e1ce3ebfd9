package session

import (
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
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

// With a call for each TLS record, a MiB takes 64 writes and at least as many reads. The best round counts, because a
// busy machine looks like a slow link, which gets small writes.
func TestLongStreamTakesFewSystemCalls(t *testing.T) {
	const rounds, mebibytes, most = 8, 4, 90
	h, streams := accepting(1)
	f := pair(t, &Options{Handler: h}, &Options{}, false)
	out := must(f.minion.Open(t.Context(), 1, "stdout"))(t)
	in := receive(t, streams, "stream")
	data := pattern(mebibytes << 20)

	var calls []int
	for range rounds {
		var writing sync.WaitGroup
		before := countReadsAndWrites(t)
		writing.Go(func() { _, _ = out.Write(data) })
		must(io.ReadFull(in, make([]byte, len(data))))(t)
		writing.Wait()
		calls = append(calls, (countReadsAndWrites(t)-before)/mebibytes)
	}
	t.Logf("reads and writes for each MiB: %v", calls)
	if slices.Min(calls) > most {
		t.Errorf("each round takes more than %d", most)
	}
}

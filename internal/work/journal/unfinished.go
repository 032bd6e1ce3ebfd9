package journal

import (
	"fmt"
	"os"
	"path/filepath"

	"dominion/call"
	"dominion/internal/sys/framelog"
)

// Unfinished returns the jobs with a start but no end in the journal of a directory, each with its method. It only
// reads, so the journal's agent may run meanwhile.
func Unfinished(path string) (map[call.JobID]string, error) {
	f, err := os.Open(filepath.Join(path, fileName))
	if err != nil {
		return nil, fmt.Errorf("read journal: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read journal: %w", err)
	}
	var h header
	head, err := framelog.ReadAt(f, nil, 0, min(info.Size(), headerSize))
	if err == nil {
		h, err = parseHeader(head)
	}
	started := make(map[call.JobID]string)
	if err == nil { // a bad last frame is a write in progress
		_, _, err = scan(f, info.Size(), h.id, func(r record, _, _ int64) {
			if r.kind == kindStarted {
				started[r.job] = r.method
			} else {
				delete(started, r.job)
			}
		})
	}
	if err != nil {
		return nil, fmt.Errorf("read journal %s: %w", path, err)
	}
	return started, nil
}

package files

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"dominion/internal/deploy/upgrade"
	"dominion/internal/work/callargs"
	"dominion/internal/work/steps"
)

const (
	lastRead     = 10 * time.Second // A transfer may end this long after its job.
	longestOrder = time.Hour        // An operator may still be uploading the other files of an order.
)

// SendsFiles reports whether the orders of a method may have files in the cache.
func SendsFiles(method string) bool {
	return slices.Contains([]string{callargs.MethodPut, upgrade.MethodUpgrade, callargs.MethodScript, steps.Method}, method)
}

// DropFilesOf removes the files of a job that closed at a time, and returns their number. Nothing remembers which they
// were, so all files go but those of open jobs, and those that were used both since then and lately.
func (sv *Service) DropFilesOf(ctx context.Context, closed time.Time) int {
	if ctx.Err() != nil || sv.Life.Err() != nil { // Jobs give up their pins when the overlord stops.
		return 0
	}
	before := closed.Add(lastRead)
	if idle := time.Now().Add(-longestOrder); idle.After(before) {
		before = idle
	}
	return sv.Blobs.DropUnused(before)
}

// DescribeCache names the cache for the answer of a redaction, unless it is empty.
func (sv *Service) DescribeCache() []string {
	if _, files := sv.Blobs.Used(); files == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the files in %s that running or recent jobs use; repeat this command an hour after "+
		"those jobs have finished",
		filepath.Join(sv.Dir.Path(), dirBlobs))}
}

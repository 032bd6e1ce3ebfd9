// Package tuning sets up the scheduler and the garbage collector of an overlord or a command.
package tuning

import (
	"fmt"
	"os"
	"strconv"

	"dominion/internal/sys/linux"
)

// UseBatchScheduling switches this process to SCHED_BATCH (see sched(7)), so that a waking thread does not preempt the
// running one. The daemon then reads many answers per wakeup; with an idle processor nothing changes. It
// affects the whole process, so the daemon's main calls it before it starts anything.
func UseBatchScheduling() error {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("set the SCHED_BATCH scheduling policy: %w", err)
	}
	for _, t := range tasks { // new threads inherit the policy
		tid, err := strconv.Atoi(t.Name())
		if err != nil {
			continue
		}
		if err := linux.ScheduleInBatches(tid); err != nil {
			return fmt.Errorf("set the SCHED_BATCH scheduling policy: %w", err)
		}
	}
	return nil
}
